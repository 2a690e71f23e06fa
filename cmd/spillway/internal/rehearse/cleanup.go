package rehearse

import (
	"context"
	"errors"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// cleanupTimeout allows for an abort, and for detaching and deleting disks.
const cleanupTimeout = 5 * time.Minute

// cleanUp deletes the objects and disks of the rehearsal, even if ctx is done.
func (r *rehearsal) cleanUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, step := range []func(context.Context) error{r.endTransfers, r.deleteWorkload, r.waitUntilGone, r.deleteNamespace} {
		if err := step(ctx); err != nil {
			return console.Problemf("Delete what is left of "+r.objects.name+": "+
				r.home.Flags.Kubectl("get volumetransfers,deployments,pods,pvc,pv -n", r.objects.namespace),
				"the cleanup is incomplete: %s", console.NewJSONError(err).Message)
		}
	}
	return nil
}

// endTransfers aborts a transfer that is not committed, and releases one that is. It waits until the PVC has its final
// volume, because deleting it earlier would leave retained disks behind.
func (r *rehearsal) endTransfers(ctx context.Context) error {
	for _, back := range []bool{false, true} {
		name := r.objects.transferName(back)
		err := r.poll(ctx, func() (string, error) {
			_, err := r.home.VolumeTransfers.Patch(ctx, name, types.MergePatchType, []byte(releasePatch), metav1.PatchOptions{})
			if err == nil {
				err = r.home.VolumeTransfers.Delete(ctx, name, metav1.DeleteOptions{})
			}
			return "", ignoreNotFound(err)
		})
		if err == nil {
			err = r.waitForTransfer(ctx, name, func(phase v1alpha1.TransferPhase) bool { return !phase.IsInProgress() })
		}
		if err != nil {
			return err
		}
	}

	return nil
}

func (r *rehearsal) deleteWorkload(ctx context.Context) error {
	o := r.objects
	core := r.home.Kube.CoreV1()
	options := metav1.DeleteOptions{}
	if len(r.volumes) == 0 {
		_ = r.adoptVolume(ctx) // at worst, the volume keeps the reclaim policy of its class
	}

	return r.poll(ctx, func() (string, error) {
		return "", errors.Join(
			ignoreNotFound(core.Pods(o.namespace).Delete(ctx, o.readerName(), options)),
			ignoreNotFound(r.home.Kube.AppsV1().Deployments(o.namespace).Delete(ctx, o.name, options)),
			ignoreNotFound(core.PersistentVolumeClaims(o.namespace).Delete(ctx, o.name, options)))
	})
}

// waitUntilGone waits until the transfers are released or aborted, and the drivers have deleted the disks.
func (r *rehearsal) waitUntilGone(ctx context.Context) error {
	for _, back := range []bool{false, true} {
		if err := r.waitForTransfer(ctx, r.objects.transferName(back), func(v1alpha1.TransferPhase) bool { return false }); err != nil {
			return err
		}
	}

	return r.poll(ctx, func() (string, error) {
		for _, name := range r.volumes {
			if _, err := r.home.Kube.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{}); err == nil {
				return "PersistentVolume " + name + " is not deleted yet", nil
			} else if ignoreNotFound(err) != nil {
				return "", err
			}
		}
		return "", nil
	})
}

func (r *rehearsal) deleteNamespace(ctx context.Context) error {
	if r.opts.namespace != "" {
		return nil
	}
	return r.poll(ctx, func() (string, error) {
		return "", ignoreNotFound(r.home.Kube.CoreV1().Namespaces().Delete(ctx, r.objects.namespace, metav1.DeleteOptions{}))
	})
}
