package translate

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// exemptAPIServerFromProxy adds the API server's name to a container's NO_PROXY. At home, KUBERNETES_SERVICE_HOST is
// an IP address that the pod's NO_PROXY covers. In a twin it is a name, so requests would go to the proxy. A container
// without NO_PROXY is left alone, because a new variable would override one that its image sets.
func exemptAPIServerFromProxy(c *corev1.Container, env Env) {
	if !slices.Contains(c.Env, corev1.EnvVar{Name: "KUBERNETES_SERVICE_HOST", Value: apiHost}) {
		return
	}

	for _, name := range [...]string{"NO_PROXY", "no_proxy"} {
		last := -1
		for i := range c.Env {
			if c.Env[i].Name == name {
				last = i
			}
		}

		switch {
		case last < 0 && hasEnvVar(nil, c.EnvFrom, name, env): // the kubelet expands variables from envFrom
			c.Env = append(c.Env, corev1.EnvVar{Name: name, Value: "$(" + name + ")," + apiHost})
		case last < 0, c.Env[last].Value == "*":
		case c.Env[last].ValueFrom != nil:
			c.Env[last].Name = "SPILLWAY_HOME_" + name
			c.Env = slices.Insert(c.Env, last+1, corev1.EnvVar{Name: name, Value: "$(" + c.Env[last].Name + ")," + apiHost})
		case c.Env[last].Value != "":
			c.Env[last].Value += "," + apiHost
		}
	}
}
