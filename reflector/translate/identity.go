package translate

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// apiAccessPrefix is the name prefix of the volume that the ServiceAccount admission plugin adds to pods.
const apiAccessPrefix = "kube-api-access-"

// rootCAConfigMap is the ConfigMap that Kubernetes publishes in every namespace.
const rootCAConfigMap = "kube-root-ca.crt"

// dropIdentity removes everything that would give the twin an identity in the peer: the ServiceAccount, and projected
// tokens and certificates.
func dropIdentity(spec *corev1.PodSpec) {
	no := false
	spec.ServiceAccountName = ""
	spec.DeprecatedServiceAccount = ""
	spec.AutomountServiceAccountToken = &no

	var dropped []string
	spec.Volumes = slices.DeleteFunc(spec.Volumes, func(v corev1.Volume) bool {
		if v.Projected == nil || !dropIdentitySources(v.Projected, v.Name) {
			return false
		}
		dropped = append(dropped, v.Name)
		return true
	})
	if len(dropped) > 0 {
		eachContainer(spec, func(c *corev1.Container) { dropMounts(c, dropped) })
	}
}

// dropIdentitySources removes tokens and certificates from a projected volume. It reports whether the whole volume
// should be dropped, because it became empty or was the default token volume.
func dropIdentitySources(volume *corev1.ProjectedVolumeSource, name string) bool {
	before := len(volume.Sources)
	token := false
	volume.Sources = slices.DeleteFunc(volume.Sources, func(s corev1.VolumeProjection) bool {
		token = token || s.ServiceAccountToken != nil
		return s.ServiceAccountToken != nil || s.PodCertificate != nil
	})
	emptied := before > 0 && len(volume.Sources) == 0
	return emptied || (token && strings.HasPrefix(name, apiAccessPrefix))
}

func dropMounts(c *corev1.Container, volumes []string) {
	c.VolumeMounts = slices.DeleteFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool {
		return slices.Contains(volumes, m.Name)
	})
}

// twinFieldPath maps a downward API path to the field of the twin that holds the local pod's value. It returns path
// itself if both pods have the same value, or if the twin's is the correct one, as for podIP and hostIP.
func twinFieldPath(path string) string {
	switch path {
	case "metadata.namespace":
		return "metadata.annotations['" + v1alpha1.AnnotationOriginNamespace + "']"
	case "metadata.uid":
		return "metadata.annotations['" + v1alpha1.AnnotationOriginUID + "']"
	case "spec.nodeName":
		return "metadata.labels['" + v1alpha1.LabelNode + "']"
	}
	return path
}

// translateDownwardAPIEnv makes downward API variables yield the local pod's values. It modifies env in place.
func translateDownwardAPIEnv(env []corev1.EnvVar, local *corev1.Pod) {
	for i := range env {
		if env[i].ValueFrom == nil || env[i].ValueFrom.FieldRef == nil {
			continue
		}

		ref := env[i].ValueFrom.FieldRef
		if ref.FieldPath == "spec.serviceAccountName" {
			env[i].ValueFrom = nil
			env[i].Value = local.Spec.ServiceAccountName
			continue
		}
		ref.FieldPath = twinFieldPath(ref.FieldPath)
	}
}

// translateDownwardAPIVolumes makes downward API volumes yield the local pod's values. It modifies volumes in place.
func translateDownwardAPIVolumes(volumes []corev1.Volume) {
	for i := range volumes {
		if source := volumes[i].DownwardAPI; source != nil {
			translateDownwardAPIFiles(source.Items)
		}
		if volumes[i].Projected == nil {
			continue
		}

		for _, source := range volumes[i].Projected.Sources {
			if source.DownwardAPI != nil {
				translateDownwardAPIFiles(source.DownwardAPI.Items)
			}
		}
	}
}

// translatePVCVolumes replaces PVC names with those of their twins. Ephemeral volumes get the peer's StorageClass, and
// a data source in the pod's namespace becomes one in the twin's. It modifies volumes in place.
func translatePVCVolumes(volumes []corev1.Volume, local *corev1.Pod, env Env) {
	for i := range volumes {
		if pvc := volumes[i].PersistentVolumeClaim; pvc != nil && env.ClaimName != nil {
			pvc.ClaimName = env.ClaimName(pvc.ClaimName)
		}

		source := volumes[i].Ephemeral
		if source == nil || source.VolumeClaimTemplate == nil {
			continue
		}

		template := source.VolumeClaimTemplate
		mapEphemeralClass(ephemeralPVCName(&local.ObjectMeta, volumes[i].Name), template, env)
		if ref := template.Spec.DataSourceRef; ref != nil && ref.Namespace != nil && *ref.Namespace == local.Namespace {
			ref.Namespace = nil
		}
		renameCloneSource(&template.Spec, env)
	}
}

func translateDownwardAPIFiles(files []corev1.DownwardAPIVolumeFile) {
	for i := range files {
		if files[i].FieldRef != nil {
			files[i].FieldRef.FieldPath = twinFieldPath(files[i].FieldRef.FieldPath)
		}
	}
}

// maxHostnameLength is the Linux kernel's limit.
const maxHostnameLength = 64

// fitHostname gives a twin with setHostnameAsFQDN the FQDN that its pod has at home. A peer that may ignore
// hostnameOverride gets it only if the FQDN with the tenant namespace is too long for the containers to start. It modifies
// spec in place.
func fitHostname(spec *corev1.PodSpec, local *corev1.Pod, env Env) {
	if spec.SetHostnameAsFQDN == nil || !*spec.SetHostnameAsFQDN || spec.Subdomain == "" {
		return
	}

	host := cmp.Or(spec.Hostname, local.Name)
	domain := env.DNS.domain()
	fqdn := func(namespace string) string { return host + "." + spec.Subdomain + "." + namespace + ".svc." + domain }
	override := (env.HostnameOverride && env.RemoteNamespace != local.Namespace) || len(fqdn(env.RemoteNamespace)) > maxHostnameLength
	if localFQDN := fqdn(local.Namespace); override && len(localFQDN) <= maxHostnameLength && !spec.HostNetwork {
		spec.SetHostnameAsFQDN = nil
		spec.HostnameOverride = &localFQDN
	}
}
