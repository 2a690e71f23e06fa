package view

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// referencesKey is the annotation in which trimLocalPod keeps the digests of a cached pod's Secrets and ConfigMaps.
// The API server rejects a key with a space, so no user can set this annotation on a pod.
const referencesKey = " references"

// trimLocalPod trims a pod that is not a twin, and returns its size in the cache. In addition to what trimPod keeps,
// it keeps the labels and the digests of the pod's Secrets and ConfigMaps, because openPodIPs needs them. A pod
// whose volumes keep it at home gets v1alpha1.LabelKeptAtHome in the cache.
func trimLocalPod(p *corev1.Pod) int {
	podLabels := p.Labels
	if hasVolumeAtHome(p) {
		podLabels = labels.Merge(podLabels, labels.Set{v1alpha1.LabelKeptAtHome: "true"})
	}

	digests := p.Annotations[referencesKey]
	for _, r := range translate.ListReferences(&p.Spec) {
		kind := residency.ConfigMap
		if r.Secret {
			kind = residency.Secret
		}
		digests += residency.Digest(kind, p.Namespace, r.Name) + " "
	}

	size := trimPod(p)
	if size == 0 {
		return 0
	}

	p.Labels = podLabels
	p.Annotations = map[string]string{referencesKey: digests}
	for key, value := range podLabels {
		size += len(key) + len(value)
	}
	return size + len(digests)
}

// hasVolumeAtHome reports whether the volumes of a pod on a real node keep it at home. The webhook's label is not enough,
// because a pod can be older than its policy. A PVC that is mounted here has its data here. An ephemeral volume depends on
// its StorageClass, which only the webhook knows, so it counts unless the webhook has steered the pod.
func hasVolumeAtHome(p *corev1.Pod) bool {
	steered := p.Annotations[v1alpha1.AnnotationPolicy] != "" || p.Annotations[v1alpha1.AnnotationPlacement] != ""
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil || (v.Ephemeral != nil && !steered)
	})
}

// openPodIPs returns the addresses of this node's pods that the peer may reach because of borrow.openPods.
func openPodIPs(p *v1alpha1.Peering, in input) (out []netip.Addr) {
	if len(p.Status.OpenPodNamespaces) == 0 {
		return nil
	}

	namespaces := map[string]*v1alpha1.OpenPodNamespace{}
	for i := range p.Status.OpenPodNamespaces {
		namespaces[p.Status.OpenPodNamespaces[i].Name] = &p.Status.OpenPodNamespaces[i]
	}

	for addr, pod := range podsByIP(slices.Concat(in.pods, in.localPods)) {
		if ns := namespaces[pod.Namespace]; ns != nil && isOpenPod(pod, ns) {
			out = append(out, addr)
		}
	}
	return out
}

func isOpenPod(pod *corev1.Pod, ns *v1alpha1.OpenPodNamespace) bool {
	digests, isLocal := pod.Annotations[referencesKey]
	if _, kept := pod.Labels[v1alpha1.LabelKeptAtHome]; kept || !isLocal ||
		slices.ContainsFunc(strings.Fields(digests), func(d string) bool { return slices.Contains(ns.DisabledDigests, d) }) {
		return false
	}

	for _, rule := range ns.Rules {
		if selector, err := labels.Parse(rule.Selector); err != nil || selector.Matches(labels.Set(pod.Labels)) {
			return err == nil && rule.Open
		}
	}
	return true
}
