//go:build linux

package install

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const volumeManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: %s}
spec: {storageClassName: spillway, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

// mountVolume creates a pod that mounts the workload's PVC, waits for the pod's twin, and returns the UID of the PVC
// that the twin mounts. The provider has no storage, so the twin stays Pending.
func (u *upgradeLab) mountVolume(wl *workload, name string) (twinPVC types.UID) {
	u.t.Helper()
	home := u.clusters[homeName]
	provider := u.clusters[wl.provider].Kube.CoreV1()
	u.check(home.Apply(u.t.Context(), fmt.Appendf(nil, volumeManifest, wl.namespace)))
	pod := offloadedPod("mounts-" + name)
	pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: wl.provider}
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
	}}}

	_, err := home.Kube.CoreV1().Pods(wl.namespace).Create(u.t.Context(), pod, metav1.CreateOptions{})
	u.check(err)
	framework.Eventually(u.t, waitTimeout, "pod "+pod.Name+" has a twin with a PVC", func(ctx context.Context) error {
		ns, err := u.tenantNamespace(ctx, wl.provider, wl.namespace)
		if err != nil {
			return err
		}

		twin, err := provider.Pods(ns.Name).Get(ctx, pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}

		pvc, err := provider.PersistentVolumeClaims(ns.Name).Get(ctx,
			twin.Spec.Volumes[0].PersistentVolumeClaim.ClaimName, metav1.GetOptions{})
		if err == nil {
			twinPVC = pvc.UID
		}
		return err
	})
	return twinPVC
}
