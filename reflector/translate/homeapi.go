package translate

import (
	"net"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// apiHost is a name in every API server's certificate. In a twin it resolves to home's API server.
const apiHost = "kubernetes.default.svc"

// useHomeAPIServer points a twin at home's API server through host aliases, the kubelet's environment variables and the
// root CA. Values that the user set take precedence. It modifies spec in place.
func useHomeAPIServer(spec *corev1.PodSpec, local *corev1.Pod, env Env) {
	for i := range spec.Volumes {
		redirectRootCAVolume(&spec.Volumes[i].VolumeSource, local.UID)
	}
	eachContainer(spec, func(c *corev1.Container) { redirectRootCAEnv(c.Env, local.UID) })
	if spec.HostNetwork {
		return // leave the host's /etc/hosts alone
	}
	spec.HostAliases = append(spec.HostAliases,
		corev1.HostAlias{IP: env.HomeAPI.Addr().String(), Hostnames: apiServerHostnames(local.Namespace, env.DNS.domain())})
	eachContainer(spec, func(c *corev1.Container) { setAPIServerEnv(c, env) })
}

// setAPIServerEnv sets the environment variables that locate home's API server. They come first so that the container's
// own variables can refer to them.
func setAPIServerEnv(c *corev1.Container, env Env) {
	userEnv := c.Env
	c.Env = nil
	for _, v := range apiServerEnv(strconv.Itoa(int(env.HomeAPI.Port()))) {
		if !hasEnvVar(userEnv, c.EnvFrom, v.Name, env) {
			c.Env = append(c.Env, v)
		}
	}
	c.Env = append(c.Env, userEnv...)
}

// hasAPIServerAlias reports whether a twin has the host alias for home's API server.
func hasAPIServerAlias(twin *corev1.PodSpec) bool {
	return slices.ContainsFunc(twin.HostAliases, func(a corev1.HostAlias) bool { return slices.Contains(a.Hostnames, apiHost) })
}

// apiServerHostnames returns the names by which a pod in the namespace can address the API server. They need a host
// alias because the peer's DNS resolves them to its own API server.
func apiServerHostnames(namespace, domain string) []string {
	names := []string{apiHost, "kubernetes.default", apiHost + "." + domain}
	if namespace == metav1.NamespaceDefault {
		names = append(names, "kubernetes")
	}
	return names
}

// apiServerEnv returns the variables that the kubelet sets for the kubernetes Service. They hold a name where the
// kubelet uses an IP address, because the certificate is valid for the name.
func apiServerEnv(port string) []corev1.EnvVar {
	link := "tcp://" + net.JoinHostPort(apiHost, port)
	return []corev1.EnvVar{
		{Name: "KUBERNETES_SERVICE_HOST", Value: apiHost},
		{Name: "KUBERNETES_SERVICE_PORT", Value: port},
		{Name: "KUBERNETES_SERVICE_PORT_HTTPS", Value: port},
		{Name: "KUBERNETES_PORT", Value: link},
		{Name: "KUBERNETES_PORT_443_TCP", Value: link},
		{Name: "KUBERNETES_PORT_443_TCP_PROTO", Value: "tcp"},
		{Name: "KUBERNETES_PORT_443_TCP_PORT", Value: port},
		{Name: "KUBERNETES_PORT_443_TCP_ADDR", Value: apiHost},
	}
}

// hasEnvVar reports whether the user sets a variable, either in env or through envFrom.
func hasEnvVar(userEnv []corev1.EnvVar, envFrom []corev1.EnvFromSource, name string, env Env) bool {
	if slices.ContainsFunc(userEnv, func(e corev1.EnvVar) bool { return e.Name == name }) {
		return true
	}
	return env.HasKey != nil && slices.ContainsFunc(envFrom, func(from corev1.EnvFromSource) bool {
		key, ok := strings.CutPrefix(name, from.Prefix)
		if !ok {
			return false
		}

		inConfigMap := from.ConfigMapRef != nil && env.HasKey(false, from.ConfigMapRef.Name, key)
		return inConfigMap || (from.SecretRef != nil && env.HasKey(true, from.SecretRef.Name, key))
	})
}

// NeedsTokenSecret reports whether a pod uses ServiceAccount tokens or the root CA, which its twin reads from a
// TokenSecret.
func NeedsTokenSecret(spec *corev1.PodSpec) bool {
	if slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool { return mountsRootCA(&v.VolumeSource) }) {
		return true
	}
	needed := len(Tokens(spec)) > 0
	eachContainer(spec, func(c *corev1.Container) { needed = needed || slices.ContainsFunc(c.Env, readsRootCA) })
	return needed
}

func mountsRootCA(v *corev1.VolumeSource) bool {
	return (v.ConfigMap != nil && v.ConfigMap.Name == rootCAConfigMap) ||
		(v.Projected != nil && slices.ContainsFunc(v.Projected.Sources, projectsRootCA))
}

func projectsRootCA(s corev1.VolumeProjection) bool {
	return s.ConfigMap != nil && s.ConfigMap.Name == rootCAConfigMap
}

func readsRootCA(e corev1.EnvVar) bool {
	return e.ValueFrom != nil && e.ValueFrom.ConfigMapKeyRef != nil && e.ValueFrom.ConfigMapKeyRef.Name == rootCAConfigMap
}

// redirectRootCAVolume makes a volume that mounts kube-root-ca.crt read home's CA from the pod's token Secret.
func redirectRootCAVolume(volume *corev1.VolumeSource, uid types.UID) {
	if configMap := volume.ConfigMap; configMap != nil && configMap.Name == rootCAConfigMap {
		*volume = corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{
			SecretName: TokenSecretName(uid), Items: rootCAItems(configMap.Items), DefaultMode: configMap.DefaultMode,
			Optional: configMap.Optional,
		}}
	}

	if volume.Projected == nil {
		return
	}

	for i := range volume.Projected.Sources {
		if source := &volume.Projected.Sources[i]; projectsRootCA(*source) {
			*source = fromTokenSecret(uid, rootCAItems(source.ConfigMap.Items)...)
		}
	}
	volume.Projected.Sources = dropShadowedPaths(volume.Projected.Sources)
}

// rootCAItems returns the items to mount from the token Secret. It is never empty, since that would mount the tokens
// too.
func rootCAItems(items []corev1.KeyToPath) []corev1.KeyToPath {
	if len(items) == 0 {
		return []corev1.KeyToPath{{Key: caKey, Path: caKey}}
	}
	return items
}

// redirectRootCAEnv is like redirectRootCAVolume for environment variables. It modifies them in place.
func redirectRootCAEnv(variables []corev1.EnvVar, uid types.UID) {
	for i := range variables {
		if !readsRootCA(variables[i]) {
			continue
		}
		ref := variables[i].ValueFrom.ConfigMapKeyRef
		variables[i].ValueFrom = &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{
			LocalObjectReference: corev1.LocalObjectReference{Name: TokenSecretName(uid)}, Key: ref.Key, Optional: ref.Optional,
		}}
	}
}
