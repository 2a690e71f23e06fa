package translate

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Reference is a ConfigMap or Secret that a pod refers to in its own namespace.
type Reference struct {
	Secret   bool // false for a ConfigMap
	Name     string
	Optional bool // the pod can start without it
}

// References returns the names of the ConfigMaps and Secrets that a pod refers to, including optional ones, sorted and
// without duplicates. It accepts the spec of a local pod or of a twin. It omits kube-root-ca.crt, which every namespace
// in the peer already has.
func References(pod *corev1.PodSpec) (configMaps, secrets []string) {
	for _, r := range ListReferences(pod) {
		if r.Secret {
			secrets = append(secrets, r.Name)
		} else {
			configMaps = append(configMaps, r.Name)
		}
	}
	return configMaps, secrets
}

// ListReferences is like References but returns one list: ConfigMaps first, then Secrets, each sorted by name. A
// reference is optional only if all its uses are.
func ListReferences(pod *corev1.PodSpec) []Reference {
	var out []Reference
	referenceVisitor(func(secret bool, name *string, optional *bool) {
		out = append(out, Reference{Secret: secret, Name: *name, Optional: isTrue(optional)})
	}).visitPod(pod)
	slices.SortFunc(out, func(a, b Reference) int {
		return cmp.Or(boolToInt(a.Secret)-boolToInt(b.Secret), cmp.Compare(a.Name, b.Name), boolToInt(a.Optional)-boolToInt(b.Optional))
	})
	return slices.CompactFunc(out, func(a, b Reference) bool { return a.Secret == b.Secret && a.Name == b.Name })
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// referenceVisitor is called for each reference to a ConfigMap or Secret. It may modify the name.
type referenceVisitor func(secret bool, name *string, optional *bool)

func (r referenceVisitor) visitPod(pod *corev1.PodSpec) {
	optional := true
	for i := range pod.ImagePullSecrets {
		r.visitSecret(&pod.ImagePullSecrets[i], &optional)
	}
	eachContainer(pod, r.visitContainer)
	for i := range pod.Volumes {
		r.visitVolume(&pod.Volumes[i].VolumeSource)
	}
}

func (r referenceVisitor) visit(secret bool, name *string, optional *bool) {
	if *name != "" && (secret || *name != rootCAConfigMap) {
		r(secret, name, optional)
	}
}

func (r referenceVisitor) visitConfigMap(ref *corev1.LocalObjectReference, optional *bool) {
	r.visit(false, &ref.Name, optional)
}

func (r referenceVisitor) visitSecret(ref *corev1.LocalObjectReference, optional *bool) {
	if ref != nil {
		r.visit(true, &ref.Name, optional)
	}
}

func (r referenceVisitor) visitContainer(c *corev1.Container) {
	for i := range c.EnvFrom {
		if ref := c.EnvFrom[i].ConfigMapRef; ref != nil {
			r.visitConfigMap(&ref.LocalObjectReference, ref.Optional)
		}
		if ref := c.EnvFrom[i].SecretRef; ref != nil {
			r.visitSecret(&ref.LocalObjectReference, ref.Optional)
		}
	}

	for i := range c.Env {
		from := c.Env[i].ValueFrom
		if from == nil {
			continue
		}
		if ref := from.ConfigMapKeyRef; ref != nil {
			r.visitConfigMap(&ref.LocalObjectReference, ref.Optional)
		}
		if ref := from.SecretKeyRef; ref != nil {
			r.visitSecret(&ref.LocalObjectReference, ref.Optional)
		}
	}
}

func (r referenceVisitor) visitVolume(source *corev1.VolumeSource) {
	if source.ConfigMap != nil {
		r.visitConfigMap(&source.ConfigMap.LocalObjectReference, source.ConfigMap.Optional)
	}

	if source.Projected != nil {
		for i := range source.Projected.Sources {
			if s := source.Projected.Sources[i].ConfigMap; s != nil {
				r.visitConfigMap(&s.LocalObjectReference, s.Optional)
			}
			if s := source.Projected.Sources[i].Secret; s != nil {
				r.visitSecret(&s.LocalObjectReference, s.Optional)
			}
		}
	}
	r.visitVolumeSecret(source)
}

// visitVolumeSecret visits the Secret, if any, that a volume source refers to directly.
func (r referenceVisitor) visitVolumeSecret(source *corev1.VolumeSource) {
	switch {
	case source.Secret != nil:
		r.visit(true, &source.Secret.SecretName, source.Secret.Optional)
	case source.CSI != nil:
		r.visitSecret(source.CSI.NodePublishSecretRef, nil)
	case source.AzureFile != nil:
		r.visit(true, &source.AzureFile.SecretName, nil)
	case source.CephFS != nil:
		r.visitSecret(source.CephFS.SecretRef, nil)
	case source.Cinder != nil:
		r.visitSecret(source.Cinder.SecretRef, nil)
	case source.FlexVolume != nil:
		r.visitSecret(source.FlexVolume.SecretRef, nil)
	case source.ISCSI != nil:
		r.visitSecret(source.ISCSI.SecretRef, nil)
	case source.RBD != nil:
		r.visitSecret(source.RBD.SecretRef, nil)
	case source.ScaleIO != nil:
		r.visitSecret(source.ScaleIO.SecretRef, nil)
	case source.StorageOS != nil:
		r.visitSecret(source.StorageOS.SecretRef, nil)
	}
}
