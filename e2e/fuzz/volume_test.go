//go:build linux

package fuzz

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The names of generated ConfigMaps and Secrets start with these prefixes, and no other string does.
const (
	configMapPrefix = "fuzzcm"
	secretPrefix    = "fuzzsecret"
)

func (g *generator) configMap() corev1.LocalObjectReference {
	if g.chance(3) {
		return corev1.LocalObjectReference{Name: "kube-root-ca.crt"}
	}
	return corev1.LocalObjectReference{Name: g.sharedName(configMapPrefix)}
}

func (g *generator) secret() corev1.LocalObjectReference {
	return corev1.LocalObjectReference{Name: g.sharedName(secretPrefix)}
}

func (g *generator) secretPointer() *corev1.LocalObjectReference { return maybe(g, 70, g.secret) }

// volume returns a volume of any type. A few are named like those that ServiceAccount admission adds.
func (g *generator) volume() corev1.Volume {
	v := corev1.Volume{Name: g.name("vol")}
	switch n := g.IntN(10); {
	case n < 3:
		v.VolumeSource = corev1.VolumeSource{Projected: g.projected()}
		if g.chance(20) {
			v.Name = g.name("kube-api-access")
		}
	case n < 8:
		v.VolumeSource = g.builtinVolume()
	default:
		v.VolumeSource = g.externalVolume()
	}

	return v
}

// builtinVolume returns a volume source that is not tied to a storage vendor.
func (g *generator) builtinVolume() corev1.VolumeSource {
	return oneOf(g,
		func(s *corev1.VolumeSource) {
			s.EmptyDir = &corev1.EmptyDirVolumeSource{Medium: pick(g, corev1.StorageMediumDefault,
				corev1.StorageMediumMemory, "HugePages-2Mi")}
			if g.bool() {
				limit := g.quantity(1, 100, "Mi")
				s.EmptyDir.SizeLimit = &limit
			}
		},
		func(s *corev1.VolumeSource) {
			s.HostPath = &corev1.HostPathVolumeSource{Path: "/" + g.path(), Type: maybe(g, 50, func() corev1.HostPathType {
				return pick(g, corev1.HostPathUnset, corev1.HostPathDirectory, corev1.HostPathSocket, corev1.HostPathFileOrCreate)
			})}
		},
		func(s *corev1.VolumeSource) {
			s.Secret = &corev1.SecretVolumeSource{SecretName: g.secret().Name, Items: g.items(),
				DefaultMode: maybe(g, 30, g.mode), Optional: maybe(g, 30, g.bool)}
		},
		func(s *corev1.VolumeSource) {
			s.ConfigMap = &corev1.ConfigMapVolumeSource{LocalObjectReference: g.configMap(), Items: g.items(),
				DefaultMode: maybe(g, 30, g.mode), Optional: maybe(g, 30, g.bool)}
		},
		func(s *corev1.VolumeSource) {
			s.DownwardAPI = &corev1.DownwardAPIVolumeSource{Items: some(g, 5, g.downwardFile), DefaultMode: maybe(g, 30, g.mode)}
		},
		func(s *corev1.VolumeSource) {
			s.PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: g.sharedName("claim"), ReadOnly: g.bool()}
		},
		func(s *corev1.VolumeSource) {
			s.Ephemeral = &corev1.EphemeralVolumeSource{VolumeClaimTemplate: g.claimTemplate()}
		},
		func(s *corev1.VolumeSource) {
			s.Image = &corev1.ImageVolumeSource{Reference: g.image(), PullPolicy: g.pullPolicy()}
		},
		func(s *corev1.VolumeSource) {
			s.CSI = &corev1.CSIVolumeSource{Driver: "csi.example.com", ReadOnly: maybe(g, 50, g.bool), FSType: maybe(g, 50, g.fsType),
				VolumeAttributes: map[string]string{"size": g.text()}, NodePublishSecretRef: g.secretPointer()}
		},
	)
}

// items returns the keys of a ConfigMap or Secret to mount as files.
func (g *generator) items() []corev1.KeyToPath {
	return some(g, 3, func() corev1.KeyToPath {
		return corev1.KeyToPath{Key: g.sharedName("key"), Path: g.path(), Mode: maybe(g, 30, g.mode)}
	})
}

// downwardFile returns a downward API file with a field of the pod, or a resource of its container "main".
func (g *generator) downwardFile() corev1.DownwardAPIVolumeFile {
	file := corev1.DownwardAPIVolumeFile{Path: g.path(), Mode: maybe(g, 30, g.mode)}
	if g.chance(30) {
		file.ResourceFieldRef = g.resourceField()
		file.ResourceFieldRef.ContainerName = "main"
		return file
	}
	file.FieldRef = g.field("metadata.name", "metadata.namespace", "metadata.uid", "metadata.labels", "metadata.annotations",
		"metadata.labels['app']", "metadata.annotations['example.com/note']")
	return file
}

func (g *generator) field(paths ...string) *corev1.ObjectFieldSelector {
	return &corev1.ObjectFieldSelector{FieldPath: pick(g, paths...), APIVersion: pick(g, "", "v1")}
}

// projected returns a projected volume, often with tokens or certificates.
func (g *generator) projected() *corev1.ProjectedVolumeSource {
	return &corev1.ProjectedVolumeSource{Sources: some(g, 4, g.projection), DefaultMode: maybe(g, 30, g.mode)}
}

func (g *generator) projection() corev1.VolumeProjection {
	return oneOf(g,
		func(p *corev1.VolumeProjection) {
			p.Secret = &corev1.SecretProjection{LocalObjectReference: g.secret(), Items: g.items(), Optional: maybe(g, 30, g.bool)}
		},
		func(p *corev1.VolumeProjection) {
			p.ConfigMap = &corev1.ConfigMapProjection{LocalObjectReference: g.configMap(), Items: g.items(), Optional: maybe(g, 30, g.bool)}
		},
		func(p *corev1.VolumeProjection) {
			p.DownwardAPI = &corev1.DownwardAPIProjection{Items: some(g, 4, g.downwardFile)}
		},
		func(p *corev1.VolumeProjection) {
			p.ServiceAccountToken = &corev1.ServiceAccountTokenProjection{Path: pick(g, g.path(), "token", "ca.crt"),
				Audience:          pick(g, "", "vault", "https://example.com"),
				ExpirationSeconds: maybe(g, 70, func() int64 { return int64(g.between(600, 86400)) })}
		},
		func(p *corev1.VolumeProjection) { p.ClusterTrustBundle = g.trustBundle() },
		func(p *corev1.VolumeProjection) {
			p.PodCertificate = &corev1.PodCertificateProjection{SignerName: "example.com/signer",
				KeyType:              pick(g, "ED25519", "RSA3072", "ECDSAP256"),
				MaxExpirationSeconds: maybe(g, 50, func() int32 { return int32(g.between(3600, 86400)) }),
				UserAnnotations:      map[string]string{"example.com/purpose": "test"}}
			p.PodCertificate.CredentialBundlePath = g.path()
			if g.bool() {
				p.PodCertificate.CredentialBundlePath = ""
				p.PodCertificate.KeyPath = g.path()
				p.PodCertificate.CertificateChainPath = g.path()
			}
		},
	)
}

func (g *generator) trustBundle() *corev1.ClusterTrustBundleProjection {
	b := &corev1.ClusterTrustBundleProjection{Path: g.path(), Optional: maybe(g, 50, g.bool)}
	name := "bundle"
	if g.bool() {
		b.Name = &name
		return b
	}

	signer := "example.com/signer"
	b.SignerName = &signer
	if g.bool() {
		b.LabelSelector = g.selector()
	}
	return b
}

// claimTemplate returns the PVC template of a generic ephemeral volume.
func (g *generator) claimTemplate() *corev1.PersistentVolumeClaimTemplate {
	t := &corev1.PersistentVolumeClaimTemplate{}
	if g.bool() {
		t.ObjectMeta = metav1.ObjectMeta{Labels: g.labels(), Annotations: map[string]string{"example.com/note": g.text()}}
	}

	t.Spec = corev1.PersistentVolumeClaimSpec{
		AccessModes: []corev1.PersistentVolumeAccessMode{pick(g, corev1.ReadWriteOnce, corev1.ReadOnlyMany,
			corev1.ReadWriteMany, corev1.ReadWriteOncePod)},
		Resources:        corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: g.quantity(1, 9, "Gi")}},
		VolumeName:       pick(g, "", g.sharedName("pv")),
		StorageClassName: maybe(g, 50, func() string { return pick(g, "", "fast") }),
		VolumeMode: maybe(g, 50, func() corev1.PersistentVolumeMode {
			return pick(g, corev1.PersistentVolumeBlock, corev1.PersistentVolumeFilesystem)
		}),
		VolumeAttributesClassName: maybe(g, 30, func() string { return "gold" }),
	}

	if g.chance(30) {
		t.Spec.Selector = g.selector()
	}
	if g.chance(30) {
		t.Spec.Resources.Limits = corev1.ResourceList{corev1.ResourceStorage: g.quantity(9, 20, "Gi")}
	}

	group := "snapshot.storage.k8s.io"
	switch g.IntN(4) {
	case 0:
		t.Spec.DataSource = &corev1.TypedLocalObjectReference{APIGroup: &group, Kind: "VolumeSnapshot", Name: g.sharedName("snap")}
	case 1:
		t.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: &group, Kind: "VolumeSnapshot", Name: g.sharedName("snap"),
			Namespace: maybe(g, 50, func() string { return homeNamespace })}
	}
	return t
}

func (g *generator) fsType() string { return pick(g, "ext4", "xfs") }
