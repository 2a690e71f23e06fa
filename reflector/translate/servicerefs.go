package translate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// ServiceRef is a pod's reference to a Service in another namespace.
type ServiceRef struct {
	Service, Namespace string
	Where              string // location of the reference, for display: "variable VAULT_ADDR"
}

// String returns the DNS name of the Service, without the cluster domain.
func (c ServiceRef) String() string { return c.Service + "." + c.Namespace + ".svc" }

// ServiceRefs returns, without duplicates, the Services of other namespaces that a pod mentions in its environment
// variables, commands and ConfigMaps. data holds the contents of the ConfigMaps by name, and exists reports whether a
// Service exists. Services that the program discovers in other ways are not detected.
func ServiceRefs(namespace string, spec *corev1.PodSpec, data map[string]map[string]string,
	exists func(service, namespace string) bool) []ServiceRef {
	var out []ServiceRef
	scan := func(text, where string) {
		for _, host := range hostnames(text) {
			service, serviceNamespace := parseServiceHost(host, exists)
			named := func(c ServiceRef) bool { return c.Service == service && c.Namespace == serviceNamespace }
			if service != "" && serviceNamespace != namespace && !slices.ContainsFunc(out, named) {
				out = append(out, ServiceRef{service, serviceNamespace, where})
			}
		}
	}

	eachContainer(spec, func(c *corev1.Container) {
		for _, v := range c.Env {
			scan(v.Value, "variable "+v.Name)
		}
		for _, text := range slices.Concat(c.Command, c.Args) {
			scan(text, "command of container "+c.Name)
		}
	})

	configMaps, _ := References(spec)
	for _, name := range configMaps {
		for _, key := range slices.Sorted(maps.Keys(data[name])) {
			scan(data[name][key], fmt.Sprintf("ConfigMap %s, key %s", name, key))
		}
	}
	return out
}

// hostnames returns the substrings of text that could be DNS names with more than one label.
func hostnames(text string) []string {
	tokens := strings.FieldsFunc(text, func(r rune) bool { return r != '.' && (r > 0x7f || !isNameChar(byte(r))) })
	return slices.DeleteFunc(tokens, func(token string) bool { return !strings.Contains(strings.Trim(token, "."), ".") })
}

// parseServiceHost parses SERVICE.NAMESPACE and [POD.]SERVICE.NAMESPACE.svc[.DOMAIN]. Any host name could match the
// first form, so it returns empty strings unless the Service exists.
func parseServiceHost(host string, exists func(service, namespace string) bool) (service, namespace string) {
	labels := strings.Split(strings.ToLower(strings.Trim(host, ".")), ".")
	for first := range min(2, len(labels)-1) {
		rest := labels[first:]
		if (len(rest) == 2 && first == 0) || (len(rest) > 2 && rest[2] == "svc") {
			if exists(rest[0], rest[1]) {
				return rest[0], rest[1]
			}
		}
	}
	return "", ""
}
