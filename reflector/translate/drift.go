package translate

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Subresources of pods that Drift patches.
const (
	SubresourceResize              = "resize"
	SubresourceEphemeralContainers = "ephemeralcontainers"
)

// Subresources returns every subresource that Drift patches, including "" for the pod itself.
func Subresources() []string {
	return []string{"", SubresourceEphemeralContainers, SubresourceResize}
}

// patchMap is a JSON object within a patch. Marshalling sorts its keys.
type patchMap map[string]any

// Drift returns the next patch that brings the mutable fields of twin in line with local, or nil if they match. It is a
// strategic merge patch without a resourceVersion; send it as v1alpha1.FieldManager. Each call returns a patch for one
// subresource, in the order "" (the pod itself), SubresourceEphemeralContainers, SubresourceResize. Call Drift again
// with the patched twin.
//
// Drift compares only what home owns, so additions by the provider's API server, admission or administrators are
// ignored. It covers:
//   - images (see v1alpha1.AnnotationImages)
//   - a new or shorter activeDeadlineSeconds
//   - added not-ready and unreachable tolerations
//   - a negative terminationGracePeriodSeconds that became 1
//   - labels and annotations
//   - the CPU and memory requests and limits that local sets
//   - added ephemeral containers
//   - the removal of v1alpha1.GateReservation
//
// A label or annotation that local lacks is removed only if the twin's managedFields show that Spillway wrote it.
// Without managedFields nothing is removed; TrimTwin keeps the entries that are needed.
//
// Changes that the provider declined (v1alpha1.AnnotationDeclined) are not sent again until the value at home changes.
// An existing twin keeps the Env.Terms that it was created with, except Protection. There is no patch once either pod
// is terminal or being deleted.
//
// The caller must have checked that twin belongs to local (v1alpha1.AnnotationOriginUID).
func Drift(local, twin *corev1.Pod, env Env) (patch []byte, subresource string, err error) {
	if podstatus.IsTerminal(local) || podstatus.IsTerminal(twin) || local.DeletionTimestamp != nil || twin.DeletionTimestamp != nil {
		return nil, "", nil
	}

	next, subresource := nextPatch(local, twin, env)
	if next == nil {
		return nil, "", nil
	}

	patch, err = json.Marshal(next)
	if err != nil {
		return nil, "", fmt.Errorf("encode patch of twin %s/%s: %w", twin.Namespace, twin.Name, err)
	}
	return patch, subresource, nil
}

func nextPatch(local, twin *corev1.Pod, env Env) (patch patchMap, subresource string) {
	enabled := func(subresource string) bool { return !slices.Contains(env.Skip, subresource) }
	declined := parseDeclined(twin)
	if pod := subtractPatch(podDrift(local, twin, env), declined.Pod); pod != nil && enabled("") {
		return pod, ""
	}
	if added := ephemeralDrift(local, twin, env); added != nil && enabled(SubresourceEphemeralContainers) {
		return patchMap{"spec": patchMap{"ephemeralContainers": added}}, SubresourceEphemeralContainers
	}
	if spec := subtractPatch(resizeDrift(&local.Spec, &twin.Spec), declined.Resize); spec != nil && enabled(SubresourceResize) {
		return patchMap{"spec": spec}, SubresourceResize
	}

	return nil, ""
}

// setKey sets key to value, allocating the map if it is nil.
func setKey(in patchMap, key string, value any) patchMap {
	if in == nil {
		in = patchMap{}
	}
	in[key] = value
	return in
}

// podDrift returns the patch for the pod itself, or nil.
func podDrift(local, twin *corev1.Pod, env Env) patchMap {
	labels, annotations := metadataDrift(local, twin)
	if len(twin.ManagedFields) > 0 {
		labels, annotations = removeStaleKeys(local, twin, labels, annotations)
	}
	annotations = protectionDrift(local, twin, env, annotations)
	if twin.Labels[v1alpha1.LabelNode] != env.NodeName {
		labels = setKey(labels, v1alpha1.LabelNode, env.NodeName)
	}
	have, labeled := twin.Labels[v1alpha1.LabelIsolated]
	if isIsolated(local, env) {
		if have != v1alpha1.IsolatedIngress {
			labels = setKey(labels, v1alpha1.LabelIsolated, v1alpha1.IsolatedIngress)
		}
	} else if labeled {
		labels = setKey(labels, v1alpha1.LabelIsolated, nil)
	}
	if _, labeled := twin.Labels[v1alpha1.LabelNamespaceClosed]; env.NamespaceClosed && !labeled {
		labels = setKey(labels, v1alpha1.LabelNamespaceClosed, "true")
	} else if !env.NamespaceClosed && labeled {
		labels = setKey(labels, v1alpha1.LabelNamespaceClosed, nil)
	}
	if ready := readyAtHome(local); hasReadyAtHomeGate(twin) && twin.Annotations[v1alpha1.AnnotationReadyAtHome] != ready {
		annotations = setKey(annotations, v1alpha1.AnnotationReadyAtHome, ready)
	}
	spec := reservationDrift(local, twin, specDrift(&local.Spec, &twin.Spec))
	if images := imageDrift(local, twin, env, &spec); images != "" {
		annotations = setKey(annotations, v1alpha1.AnnotationImages, images)
	}

	var meta, patch patchMap
	if len(labels) > 0 {
		meta = setKey(meta, "labels", labels)
	}
	if len(annotations) > 0 {
		meta = setKey(meta, "annotations", annotations)
	}
	if meta != nil {
		patch = setKey(patch, "metadata", meta)
	}
	if spec != nil {
		patch = setKey(patch, "spec", spec)
	}
	return patch
}

// metadataDrift returns the labels and annotations of local that twin should have and lacks.
func metadataDrift(local, twin *corev1.Pod) (labels, annotations patchMap) {
	labels = mapDrift(local.Labels, twin.Labels, isReflectedLabel)
	annotations = mapDrift(local.Annotations, twin.Annotations, isSyncedAnnotation)
	if twin.Annotations[argoSyncOptions] == argoNoPrune {
		annotations = setKey(annotations, argoSyncOptions, argoKeep)
	}
	if twin.Labels[v1alpha1.LabelPool] != "" {
		maps.DeleteFunc(labels, isKueueKey)
		maps.DeleteFunc(annotations, isKueueKey)
	}
	return labels, annotations
}

// isSyncedAnnotation reports whether an annotation is reflected and may be updated. AppArmor annotations are immutable.
func isSyncedAnnotation(key string) bool {
	return isReflectedAnnotation(key) && !strings.HasPrefix(key, corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix)
}

// mapDrift returns the entries of want that are synced and are missing or different in have.
func mapDrift(want, have map[string]string, isSynced func(string) bool) patchMap {
	var patch patchMap
	for key, value := range want {
		if old, ok := have[key]; (!ok || old != value) && isSynced(key) {
			patch = setKey(patch, key, value)
		}
	}
	return patch
}

// removeStaleKeys adds removals to the patches for the keys that Spillway wrote on the twin and local no longer has. It
// also removes tool annotations, which twins created by older versions may have.
func removeStaleKeys(local, twin *corev1.Pod, labels, annotations patchMap) (patchMap, patchMap) {
	staleLabel := func(key string) bool {
		return isStale(local.Labels, key, isReflectedLabel) && !isOptOutLabel(key, twin.Labels[key])
	}
	staleAnnotation := func(key string) bool {
		return isStale(local.Annotations, key, isSyncedAnnotation) ||
			(isToolAnnotation(key) && key != argoCompareOptions && key != argoSyncOptions)
	}
	if !anyKey(twin.Labels, staleLabel) && !anyKey(twin.Annotations, staleAnnotation) {
		return labels, annotations
	}

	managed := parseManagedKeys(twin.ManagedFields)
	for key := range twin.Labels {
		if staleLabel(key) && managed.hasLabel(key) {
			labels = setKey(labels, key, nil)
		}
	}

	for key := range twin.Annotations {
		if staleAnnotation(key) && managed.hasAnnotation(key) {
			annotations = setKey(annotations, key, nil)
		}
	}
	return labels, annotations
}

func anyKey(m map[string]string, matches func(string) bool) bool {
	for key := range m {
		if matches(key) {
			return true
		}
	}
	return false
}

func isStale(want map[string]string, key string, isSynced func(string) bool) bool {
	_, ok := want[key]
	return !ok && isSynced(key)
}

// specDrift returns the patch for the spec, excluding images, or nil.
func specDrift(local, twin *corev1.PodSpec) patchMap {
	var spec patchMap
	wantDeadline := local.ActiveDeadlineSeconds
	haveDeadline := twin.ActiveDeadlineSeconds
	if wantDeadline != nil && (haveDeadline == nil || *wantDeadline < *haveDeadline) {
		spec = setKey(spec, "activeDeadlineSeconds", *wantDeadline)
	}

	want := local.TerminationGracePeriodSeconds
	have := twin.TerminationGracePeriodSeconds
	if want != nil && have != nil && *want == 1 && *have < 0 {
		spec = setKey(spec, "terminationGracePeriodSeconds", *want)
	}
	if list := tolerationDrift(local.Tolerations, twin.Tolerations); list != nil {
		spec = setKey(spec, "tolerations", list)
	}
	return spec
}

// imageDrift adds to the spec patch the images that changed at home since they were last written. It returns the new
// value of v1alpha1.AnnotationImages, or "" if no image changed.
func imageDrift(local, twin *corev1.Pod, env Env, spec *patchMap) string {
	inits := differingImages(local.Spec.InitContainers, twin.Spec.InitContainers)
	mains := differingImages(local.Spec.Containers, twin.Spec.Containers)
	if inits == nil && mains == nil {
		return ""
	}

	hashes := imageHashes(&local.Spec)
	current := strings.Split(hashes, "-")
	previous := strings.Split(twin.Annotations[v1alpha1.AnnotationImages], "-")
	changed := func(i int) bool { return len(current) != len(previous) || current[i] != previous[i] }
	var initPatch, mainPatch []patchMap
	for _, i := range inits {
		if changed(i) {
			initPatch = append(initPatch, imagePatch(&local.Spec.InitContainers[i], env))
		}
	}

	for _, i := range mains {
		if changed(len(local.Spec.InitContainers) + i) {
			mainPatch = append(mainPatch, imagePatch(&local.Spec.Containers[i], env))
		}
	}

	if initPatch == nil && mainPatch == nil {
		return ""
	}
	if initPatch != nil {
		*spec = setKey(*spec, "initContainers", initPatch)
	}
	if mainPatch != nil {
		*spec = setKey(*spec, "containers", mainPatch)
	}
	return hashes
}

func imagePatch(c *corev1.Container, env Env) patchMap {
	return patchMap{"name": c.Name, "image": env.image(c.Image)}
}

// differingImages returns the indexes in want of the containers that have a different image in have.
func differingImages(want, have []corev1.Container) []int {
	var list []int
	for i := range want {
		if c := findContainer(have, i, want[i].Name); c != nil && c.Image != want[i].Image {
			list = append(list, i)
		}
	}
	return list
}

// findContainer returns the named container, or nil. hint is its expected index, which is wrong if the provider's
// admission injected containers.
func findContainer(list []corev1.Container, hint int, name string) *corev1.Container {
	if hint < len(list) && list[hint].Name == name {
		return &list[hint]
	}
	if i := slices.IndexFunc(list, func(c corev1.Container) bool { return c.Name == name }); i >= 0 {
		return &list[i]
	}
	return nil
}

// tolerationDrift returns the twin's complete new list of tolerations, or nil if it already has every reflected
// toleration of local. The API allows adding tolerations and changing tolerationSeconds, but not removing them.
func tolerationDrift(local, twin []corev1.Toleration) []corev1.Toleration {
	var list []corev1.Toleration
	for _, wanted := range reflectedTolerations(slices.Clone(local)) {
		want := &wanted
		if slices.ContainsFunc(twin, func(t corev1.Toleration) bool { return sameToleration(&t, want) }) {
			continue
		}
		if list == nil {
			list = slices.Clone(twin)
		}

		j := slices.IndexFunc(list, func(t corev1.Toleration) bool { return t.MatchToleration(want) })
		if j >= 0 {
			list[j] = *want
		} else {
			list = append(list, *want)
		}
	}

	return list
}

func sameToleration(a, b *corev1.Toleration) bool {
	if (a.TolerationSeconds == nil) != (b.TolerationSeconds == nil) {
		return false
	}
	return a.MatchToleration(b) && (a.TolerationSeconds == nil || *a.TolerationSeconds == *b.TolerationSeconds)
}

// ephemeralDrift returns the newest ephemeral container that the twin lacks, translated, as a list of one, or nil.
// Ephemeral containers cannot be removed, so they are sent one at a time, newest first. Otherwise one that the provider
// rejects, such as a privileged one, would block all later ones.
func ephemeralDrift(local, twin *corev1.Pod, env Env) []corev1.EphemeralContainer {
	for i := range slices.Backward(local.Spec.EphemeralContainers) {
		want := &local.Spec.EphemeralContainers[i]
		exists := slices.ContainsFunc(twin.Spec.EphemeralContainers,
			func(c corev1.EphemeralContainer) bool { return c.Name == want.Name })
		if exists {
			continue
		}

		added := want.DeepCopy()
		c := (*corev1.Container)(&added.EphemeralContainerCommon)
		if hasAPIServerAlias(&twin.Spec) && CanDeliverTokens(env) {
			setAPIServerEnv(c, env)
		}

		c.Image = env.image(c.Image)
		exemptAPIServerFromProxy(c, env)
		translateDownwardAPIEnv(c.Env, local)
		if env.OtherName != nil {
			env.referenceRenamer().visitContainer(c)
		}

		c.VolumeMounts = slices.DeleteFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool {
			return !slices.ContainsFunc(twin.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
		})
		return []corev1.EphemeralContainer{*added}
	}

	return nil
}

// resizeDrift returns the spec patch for the resources that differ, or nil.
func resizeDrift(local, twin *corev1.PodSpec) patchMap {
	var spec patchMap
	if local.Resources != nil {
		have := twin.Resources
		if have == nil {
			have = &corev1.ResourceRequirements{}
		}
		if changed := resourcesDrift(local.Resources, have); changed != nil {
			spec = setKey(spec, "resources", changed)
		}
	}

	if list := containerResourcesDrift(local.Containers, twin.Containers); list != nil {
		spec = setKey(spec, "containers", list)
	}
	if list := containerResourcesDrift(local.InitContainers, twin.InitContainers); list != nil {
		spec = setKey(spec, "initContainers", list)
	}
	return spec
}

func containerResourcesDrift(local, twin []corev1.Container) []patchMap {
	var list []patchMap
	for i := range local {
		have := findContainer(twin, i, local[i].Name)
		if have == nil {
			continue
		}
		if changed := resourcesDrift(&local[i].Resources, &have.Resources); changed != nil {
			list = append(list, patchMap{"name": local[i].Name, "resources": changed})
		}
	}

	return list
}

func resourcesDrift(want, have *corev1.ResourceRequirements) patchMap {
	var changed patchMap
	if list := quantitiesDrift(want.Requests, have.Requests); list != nil {
		changed = setKey(changed, "requests", list)
	}
	if list := quantitiesDrift(want.Limits, have.Limits); list != nil {
		changed = setKey(changed, "limits", list)
	}
	return changed
}

// quantitiesDrift compares CPU and memory, the only resources that can be resized.
func quantitiesDrift(want, have corev1.ResourceList) patchMap {
	var changed patchMap
	for _, name := range [...]corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if q, ok := want[name]; ok && q.Cmp(have[name]) != 0 {
			changed = setKey(changed, string(name), q)
		}
	}
	return changed
}
