package rehearse

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// releasePatch sets spec.release of a VolumeTransfer.
const releasePatch = `{"spec":{"release":true}}`

// rehearsal holds the state of one run of the command.
type rehearsal struct {
	opts  options
	steps *console.Steps
	home  *cluster.Cluster

	class   *storagev1.StorageClass
	nodes   []corev1.Node // the peer's virtual nodes
	objects objects

	driver      string
	pvcUID      types.UID
	volumes     []string    // the PersistentVolumes that must be gone at the end
	pod         *corev1.Pod // the workload's pod that verified the data last
	files       []string    // what that pod found, and wrote
	retainedPVC string      // the PVC of the disk that the latest transfer retains
}

// run rehearses and cleans up. It annotates the StorageClass only if both succeed, because a driver that has lost track
// of a disk may show that only when it deletes it.
func (r *rehearsal) run(ctx context.Context) error {
	if err := r.prepare(ctx); err != nil {
		return err
	}

	r.steps.Headline("Rehearsing StorageClass %s with peer %s, in namespace %s.", r.class.Name, r.opts.peer, r.objects.namespace)
	r.steps.Changed = true
	err := r.rehearse(ctx)
	cleanupErr := r.steps.Run("scratch objects deleted", func() (string, error) { return "", r.cleanUp(ctx) })
	if err != nil && cleanupErr != nil {
		failure := console.NewJSONError(err)
		return &console.Problem{Message: failure.Message, Action: failure.Action + "\n" + cleanupErr.Error(), Cause: err}
	}
	if err != nil || cleanupErr != nil {
		return errors.Join(err, cleanupErr)
	}
	if err := r.steps.Run("StorageClass annotated", func() (string, error) { return "", r.annotate(ctx) }); err != nil {
		return err
	}

	r.steps.Headline("Migrations can now move the volumes of the driver %s.", r.driver)
	return nil
}

func (r *rehearsal) rehearse(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.opts.timeout)
	defer cancel()

	var filesAtHome []string
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"data written at home", func() error { return r.start(ctx) }},
		{"volume transferred to " + r.opts.peer, func() error {
			filesAtHome = r.files
			return r.transfer(ctx, false)
		}},
		{"data intact in " + r.opts.peer, func() error { return r.verifyNextPod(ctx, true) }},
		{"data intact on the retained disk", func() error { return r.verifyRetained(ctx, filesAtHome) }},
		{"retained disk released", func() error { return r.release(ctx, false) }},
		{"volume transferred home", func() error { return r.transfer(ctx, true) }},
		{"data intact on the new disk", func() error { return r.verifyNextPod(ctx, false) }},
		{"volume in " + r.opts.peer + " released", func() error { return r.release(ctx, true) }},
		{"data intact after mounting it again", func() error { return r.remount(ctx) }},
	} {
		if err := r.steps.Run(step.name, func() (string, error) { return "", step.do() }); err != nil {
			return err
		}
	}

	return nil
}

// start creates the workload, and waits until it has written its first file.
func (r *rehearsal) start(ctx context.Context) error {
	o := r.objects
	core := r.home.Kube.CoreV1()
	create := metav1.CreateOptions{}
	if r.opts.namespace == "" {
		if _, err := core.Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: o.meta(o.namespace, "")}, create); err != nil {
			return cluster.WrapError(r.home, "create a temporary namespace", err)
		}
	}

	pvc, err := core.PersistentVolumeClaims(o.namespace).Create(ctx, o.pvc(), create)
	if err != nil {
		return cluster.WrapError(r.home, "create the scratch PVC", err)
	}

	r.pvcUID = pvc.UID
	if _, err := r.home.Kube.AppsV1().Deployments(o.namespace).Create(ctx, o.deployment(), create); err != nil {
		return cluster.WrapError(r.home, "create the scratch Deployment", err)
	}
	if err := r.verifyNextPod(ctx, false); err != nil {
		return err
	}
	return cluster.WrapError(r.home, "set the reclaim policy of the scratch volume", r.adoptVolume(ctx))
}

// adoptVolume notes the volume of the scratch PVC and its driver, and has its disk deleted in the end, even if the
// StorageClass retains disks. It refuses a volume that an administrator created, whose disk is not scratch space.
func (r *rehearsal) adoptVolume(ctx context.Context) error {
	core := r.home.Kube.CoreV1()
	pvc, err := core.PersistentVolumeClaims(r.objects.namespace).Get(ctx, r.objects.name, metav1.GetOptions{})
	if err != nil || pvc.Spec.VolumeName == "" {
		return err
	}

	pv, err := core.PersistentVolumes().Get(ctx, pvc.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return err
	}

	provisioner := pv.Annotations["pv.kubernetes.io/provisioned-by"]
	if provisioner == "" || pv.CreationTimestamp.Before(&pvc.CreationTimestamp) {
		return console.Problemf(avoidExistingVolume,
			"the scratch PVC was bound to the existing PersistentVolume %s, and has written a file to it", pv.Name)
	}

	r.volumes = append(r.volumes, pv.Name)
	r.driver = provisioner
	if pv.Spec.CSI != nil {
		r.driver = pv.Spec.CSI.Driver
	}
	if pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete {
		return nil
	}

	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q},"spec":{"persistentVolumeReclaimPolicy":"Delete"}}`, pv.UID)
	_, err = core.PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

// transfer creates a VolumeTransfer, and waits until it has completed.
func (r *rehearsal) transfer(ctx context.Context, back bool) error {
	transfer, err := r.home.VolumeTransfers.Create(ctx, r.objects.transfer(back, r.pvcUID), metav1.CreateOptions{})
	if err != nil {
		return cluster.WrapError(r.home, "create a VolumeTransfer", err)
	}

	return r.poll(ctx, func() (string, error) {
		current, err := r.home.VolumeTransfers.Get(ctx, transfer.Name, metav1.GetOptions{})
		switch {
		case err != nil:
			return "", err
		case current.Status.Phase == v1alpha1.TransferAborted:
			return "", console.Problemf("Fix the cause, and rehearse again.", "the transfer was aborted: %s", current.Status.Message)
		case current.Status.Phase != v1alpha1.TransferCompleted:
			return describeTransfer(current), nil
		}

		for _, volume := range current.Status.Volumes {
			r.volumes = append(r.volumes, volume.RetainedVolume)
			r.retainedPVC = volume.SourcePVC
		}
		return "", nil
	})
}

func describeTransfer(transfer *v1alpha1.VolumeTransfer) string {
	if transfer.Status.Phase == "" {
		return "the controller has not started the transfer; the chart's volumeTransfers.enabled must be true"
	}
	return fmt.Sprintf("%s: %s", transfer.Status.Phase, transfer.Status.Message)
}

// release releases the source disk of a transfer. The controller then deletes the transfer, because it has no Migration.
func (r *rehearsal) release(ctx context.Context, back bool) error {
	name := r.objects.transferName(back)
	if _, err := r.home.VolumeTransfers.Patch(ctx, name, types.MergePatchType, []byte(releasePatch), metav1.PatchOptions{}); err != nil {
		return cluster.WrapError(r.home, "release VolumeTransfer "+name, err)
	}
	return r.waitForTransfer(ctx, name, func(phase v1alpha1.TransferPhase) bool { return phase == v1alpha1.TransferReleased })
}

// waitForTransfer waits until a transfer is gone, or its phase is done.
func (r *rehearsal) waitForTransfer(ctx context.Context, name string, done func(v1alpha1.TransferPhase) bool) error {
	return r.poll(ctx, func() (string, error) {
		transfer, err := r.home.VolumeTransfers.Get(ctx, name, metav1.GetOptions{})
		if err != nil || done(transfer.Status.Phase) {
			return "", ignoreNotFound(err)
		}
		return describeTransfer(transfer), nil
	})
}

// remount replaces the pod. A disk that the driver has given up may still work for the pod that has it mounted.
func (r *rehearsal) remount(ctx context.Context) error {
	if err := r.home.Kube.CoreV1().Pods(r.pod.Namespace).Delete(ctx, r.pod.Name, metav1.DeleteOptions{}); ignoreNotFound(err) != nil {
		return cluster.WrapError(r.home, "delete pod "+r.pod.Name, err)
	}
	return r.verifyNextPod(ctx, false)
}

func (r *rehearsal) annotate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	class, err := r.home.Kube.StorageV1().StorageClasses().Get(ctx, r.class.Name, metav1.GetOptions{}) // another rehearsal may have ended
	if err != nil {
		return cluster.WrapError(r.home, "get StorageClass "+r.class.Name, err)
	}

	peers := strings.FieldsFunc(class.Annotations[v1alpha1.AnnotationRehearsedPeers], func(r rune) bool { return r == ',' })
	peers = slices.Compact(slices.Sorted(slices.Values(append(peers, r.opts.peer+"/"+r.opts.remoteClass))))
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,"annotations":{%q:%q,%q:%q}}}`, r.class.UID, v1alpha1.AnnotationRehearsed, r.driver,
		v1alpha1.AnnotationRehearsedPeers, strings.Join(peers, ","))
	_, err = r.home.Kube.StorageV1().StorageClasses().Patch(ctx, r.class.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
	return cluster.WrapError(r.home, "annotate StorageClass "+r.class.Name, err)
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
