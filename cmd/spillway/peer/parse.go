package peer

import (
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkNodeName validates the name of a virtual node. It is limited to 63 characters because it is used as a label
// value.
func checkNodeName(name string) error {
	if len(validation.IsDNS1123Subdomain(name)) > 0 || len(name) > validation.DNS1123LabelMaxLength {
		return console.Usagef("Use at most 63 lower-case letters, digits, hyphens and dots.",
			"--node-name %q cannot be the name of a node", name)
	}
	return nil
}

// checkIngressClass validates the name of an IngressClass, which must also be a valid label value. Empty means none.
func checkIngressClass(name string) error {
	if name != "" && (len(validation.IsDNS1123Subdomain(name)) > 0 || len(name) > validation.DNS1123LabelMaxLength) {
		return console.Usagef("Use a name that kubectl get ingressclasses shows in the provider, or \"\" for none.",
			"--ingress-class %q cannot be the name of an IngressClass", name)
	}
	return nil
}

// checkPriorityClass validates the name of a tenant's PriorityClass. Empty means the default.
func checkPriorityClass(name string) error {
	const flag = "--share-priority-class"
	switch {
	case name == "":
		return nil
	case strings.HasPrefix(name, "system-"):
		return console.Usagef("Use one with a value below 0: kubectl get priorityclasses shows them.",
			"%s %s would put this cluster's pods before the provider's own", flag, name)
	case len(validation.IsDNS1123Subdomain(name)) > 0 || len(name) > validation.DNS1123LabelMaxLength:
		return console.Usagef("Use a name that kubectl get priorityclasses shows in the provider, or \"\" for the default.",
			"%s %q cannot be the name of a PriorityClass", flag, name)
	}

	return nil
}

// parseGrace parses a duration like 10m into whole seconds. Empty text yields 0, which means no limit.
func parseGrace(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	d, err := console.ParseDuration(text)
	if err != nil || d < time.Second || d%time.Second != 0 {
		return 0, console.Usagef("Use a positive duration in whole seconds, for example 90s or 10m, or \"\" for no limit.",
			"--share-max-grace %q is not a valid grace period", text)
	}
	return int64(d / time.Second), nil
}

// parsePercent parses 80 or 80%.
func parsePercent(text string) (int32, error) {
	n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(text), "%"), 10, 32)
	if err != nil || n < 1 || n > 100 {
		return 0, console.Usagef("Give a whole number from 1 to 100, for example --share 80 or --share 80%.",
			"--share %q is not a percentage", text)
	}
	return int32(n), nil
}

// parsePairs parses key=value,key=value. Empty text yields an empty map.
func parsePairs(flag, text string) (map[string]string, error) {
	pairs := map[string]string{}
	for _, pair := range strings.Split(text, ",") {
		if strings.TrimSpace(pair) == "" {
			continue
		}

		key, value, found := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		value = strings.TrimSpace(value)
		if !found || len(validation.IsQualifiedName(key)) > 0 {
			return nil, console.Usagef("Write key=value pairs with commas between them.", "%s: %q is not a key=value pair", flag, pair)
		}
		if _, duplicate := pairs[key]; duplicate {
			return nil, console.Usagef("Name each key once.", "%s: %q is given twice", flag, key)
		}
		pairs[key] = value
	}

	return pairs, nil
}

// parseLabels parses labels in the form key=value,key=value.
func parseLabels(flag, text string) (map[string]string, error) {
	labels, err := parsePairs(flag, text)
	if err != nil {
		return nil, err
	}

	for key, value := range labels {
		if len(validation.IsValidLabelValue(value)) > 0 {
			return nil, console.Usagef("Use at most 63 letters, digits, '-', '_' and '.', with a letter or digit at both ends.",
				"%s: %q is not a valid value for label %s", flag, value, key)
		}
	}
	return labels, nil
}

// parseResources parses quantities in the form cpu=8,memory=16Gi.
func parseResources(flag, text string) (corev1.ResourceList, error) {
	pairs, err := parsePairs(flag, text)
	if err != nil {
		return nil, err
	}

	var unknown, instead []string
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		if right := peerings.CheckResourceName(corev1.ResourceName(name)); right != "" {
			unknown = append(unknown, name)
			instead = append(instead, right+" instead of "+name)
		}
	}

	if len(unknown) > 0 {
		return nil, console.Usagef("Use "+strings.Join(instead, ", and ")+".", "%s: no node has a resource named %s", flag, strings.Join(unknown, " or "))
	}

	list := corev1.ResourceList{}
	for name, value := range pairs {
		amount, err := resource.ParseQuantity(value)
		if err != nil || amount.Sign() < 0 {
			return nil, console.Usagef("Use Kubernetes quantities, for example cpu=8,memory=16Gi.",
				"%s: %q is not a valid quantity for %s", flag, value, name)
		}
		list[corev1.ResourceName(name)] = amount
	}

	return list, nil
}

// parsePodSecurity parses a level of the Pod Security Standards.
func parsePodSecurity(text string) (v1alpha1.PodSecurityLevel, error) {
	level := v1alpha1.PodSecurityLevel(text)
	switch level {
	case v1alpha1.PodSecurityPrivileged, v1alpha1.PodSecurityBaseline, v1alpha1.PodSecurityRestricted:
		return level, nil
	}
	return "", console.Usagef("Use privileged, baseline or restricted.", "--pod-security %q is not a Pod Security level", text)
}

// isHTTPS reports whether server can be the URL of an API server.
func isHTTPS(server string) bool {
	parsed, err := url.Parse(server)
	return err == nil && parsed.Scheme == "https" && parsed.Host != ""
}

// checkServer validates a flag whose value is the URL of an API server.
func checkServer(flag, server string) error {
	if !isHTTPS(server) {
		return console.Usagef("Give an address like https://203.0.113.7:6443.", "%s %q is not an https address", flag, server)
	}
	return nil
}

// parseCIDRs parses the values of --accept-cidrs.
func parseCIDRs(texts []string) ([]string, error) {
	var cidrs []string
	for _, text := range texts {
		cidr, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil || cidr != cidr.Masked() {
			return nil, console.Usagef("Give pod CIDRs of the other cluster, like 10.101.0.0/16.", "--accept-cidrs: %q is not a CIDR", text)
		}
		cidrs = append(cidrs, cidr.String())
	}
	return cidrs, nil
}
