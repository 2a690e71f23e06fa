package translate

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// PersistentVolumeClaim returns the twin of a PVC. The result shares no memory with local. The peer provisions the
// volume from the given StorageClass, or from its default if class is empty. The volume name, selector and data source
// are dropped because they refer to objects at home.
func PersistentVolumeClaim(local *corev1.PersistentVolumeClaim, class string, env Env) *corev1.PersistentVolumeClaim {
	from := local.Spec.DeepCopy()
	twin := &corev1.PersistentVolumeClaim{ObjectMeta: twinMeta(&local.ObjectMeta, env), Spec: corev1.PersistentVolumeClaimSpec{
		AccessModes: from.AccessModes, VolumeMode: from.VolumeMode,
		Resources: corev1.VolumeResourceRequirements{Requests: from.Resources.Requests},
	}}
	if class != "" {
		twin.Spec.StorageClassName = &class
	}

	for key := range twin.Annotations {
		if isVolumeControllerAnnotation(key) {
			delete(twin.Annotations, key)
		}
	}
	return twin
}

// RefreshPersistentVolumeClaim returns a copy of an existing twin for an update. The copy has this version's annotations
// for the provider's tools.
func RefreshPersistentVolumeClaim(twin *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaim {
	out := twin.DeepCopy()
	out.ManagedFields = nil
	if out.Annotations == nil {
		out.Annotations = map[string]string{}
	}
	setArgoIgnore(out.Annotations)
	return out
}

// isVolumeControllerAnnotation reports whether a cluster's own controllers set the annotation on a PVC, to record the
// selected node, the provisioner or the binding.
func isVolumeControllerAnnotation(key string) bool {
	domain, _, _ := strings.Cut(key, "/")
	return domain == "pv.kubernetes.io" || domain == "volume.kubernetes.io" || domain == "volume.beta.kubernetes.io"
}

// PersistentVolumeClaimEqual reports whether have already matches want, a result of PersistentVolumeClaim. It compares
// only mutable fields: the storage request, labels and annotations.
func PersistentVolumeClaimEqual(want, have *corev1.PersistentVolumeClaim) bool {
	wantSize := want.Spec.Resources.Requests[corev1.ResourceStorage]
	haveSize := have.Spec.Resources.Requests[corev1.ResourceStorage]
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && wantSize.Cmp(haveSize) == 0
}

// PersistentVolumeClaimReplace always returns false, because recreating a PVC would lose its data.
func PersistentVolumeClaimReplace(_, _ *corev1.PersistentVolumeClaim) bool { return false }

// KeepPersistentVolumeClaim prepares want for an update of have. It copies the fields that the peer owns: the spec
// except for the requests, the finalizers, the owners and the volume controllers' annotations.
func KeepPersistentVolumeClaim(want, have *corev1.PersistentVolumeClaim) {
	requests := want.Spec.Resources.Requests
	want.Spec = *have.Spec.DeepCopy()
	want.Spec.Resources.Requests = requests
	want.Finalizers = have.Finalizers
	want.OwnerReferences = have.OwnerReferences
	for key, value := range have.Annotations {
		if isVolumeControllerAnnotation(key) {
			want.Annotations[key] = value
		}
	}
}

// PersistentVolumeClaimConditions returns the desired conditions of local: the resize conditions of its twin, which is
// in the namespace remote, plus its own conditions of other types.
func PersistentVolumeClaimConditions(local, twin *corev1.PersistentVolumeClaim, remote string) []corev1.PersistentVolumeClaimCondition {
	resize := []corev1.PersistentVolumeClaimConditionType{
		corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending,
		corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError,
	}
	pending := slices.Clone(twin.Status.Conditions)

	var conditions []corev1.PersistentVolumeClaimCondition
	copyFromTwin := func(kind corev1.PersistentVolumeClaimConditionType) {
		sameType := func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == kind }
		if i := slices.IndexFunc(pending, sameType); i >= 0 {
			c := pending[i]
			c.Reason = truncateMessage(c.Reason)
			c.Message = LocalizeMessage(c.Message, remote, local.Namespace)
			conditions = append(conditions, c)
			pending = slices.DeleteFunc(pending, sameType)
		}
	}

	for _, c := range local.Status.Conditions { // keep the order, so that equal conditions cause no write
		if slices.Contains(resize, c.Type) {
			copyFromTwin(c.Type)
		} else {
			conditions = append(conditions, c)
		}
	}

	for _, kind := range resize {
		copyFromTwin(kind)
	}
	return conditions
}

// Claims returns the name of the PVC of each persistentVolumeClaim volume, including duplicates. Ephemeral volumes are
// omitted because each cluster creates their PVCs itself.
func Claims(pod *corev1.PodSpec) []string {
	var claims []string
	for i := range pod.Volumes {
		if source := pod.Volumes[i].PersistentVolumeClaim; source != nil && source.ClaimName != "" {
			claims = append(claims, source.ClaimName)
		}
	}
	return claims
}

// EphemeralClaims returns the names of the PVCs that the controller at home creates for a pod's ephemeral volumes.
func EphemeralClaims(pod *corev1.Pod) []string {
	var claims []string
	for i := range pod.Spec.Volumes {
		if pod.Spec.Volumes[i].Ephemeral != nil {
			claims = append(claims, ephemeralPVCName(&pod.ObjectMeta, pod.Spec.Volumes[i].Name))
		}
	}
	return claims
}

func ephemeralPVCName(pod *metav1.ObjectMeta, volume string) string { return pod.Name + "-" + volume }

// mapEphemeralClass replaces a StorageClass that exists only at home with its equivalent in the peer.
func mapEphemeralClass(pvcName string, template *corev1.PersistentVolumeClaimTemplate, env Env) {
	if env.EphemeralClass == nil {
		return
	}

	class, known := env.EphemeralClass(pvcName)
	switch {
	case !known:
	case class == "":
		template.Spec.StorageClassName = nil
	default:
		template.Spec.StorageClassName = &class
	}
}

// renameCloneSource points the data source of an ephemeral volume that clones a PVC at the twin of that PVC.
func renameCloneSource(spec *corev1.PersistentVolumeClaimSpec, env Env) {
	isPVC := func(group *string, kind string) bool {
		return env.ClaimName != nil && (group == nil || *group == "") && kind == "PersistentVolumeClaim"
	}
	if from := spec.DataSource; from != nil && isPVC(from.APIGroup, from.Kind) {
		from.Name = env.ClaimName(from.Name)
	}
	if from := spec.DataSourceRef; from != nil && from.Namespace == nil && isPVC(from.APIGroup, from.Kind) {
		from.Name = env.ClaimName(from.Name)
	}
}
