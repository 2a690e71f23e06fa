//go:build linux

package fuzz

import (
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// nodeName is the virtual node of the twins' local pods.
	nodeName = "spillway-west"

	// tokenPath is where home's admission mounts the ServiceAccount token.
	tokenPath = "/var/run/secrets/kubernetes.io/serviceaccount"
)

// env returns the translation environment for pod i. Every second twin has access to home's API server and its tokens,
// and every third uses home's DNS names.
func env(i uint64) translate.Env {
	e := translate.Env{Origin: "0a1b2c3d-fuzz", NodeName: nodeName, RemoteNamespace: tenantNamespace}
	if i%2 == 1 {
		e.HomeAPI = netip.MustParseAddrPort("192.0.2.1:6443")
	}
	if i%3 == 1 {
		e.DNS = translate.DNS{Nameservers: []netip.Addr{netip.MustParseAddr(homeNameserver)}, Domain: "cluster.local"}
	}
	return e
}

// deniedFields returns the fields that fields.md lists as dropped from twins.
func deniedFields(t *testing.T) map[string]bool {
	t.Helper()
	text, err := os.ReadFile("../../reflector/translate/fields.md")
	if err != nil {
		t.Fatal(err)
	}

	denied := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if cells := strings.Split(line, "|"); len(cells) >= 5 && strings.TrimSpace(cells[2]) == "dropped" {
			denied[strings.TrimSpace(cells[1])] = true
		}
	}

	if len(denied) < 20 {
		t.Fatalf("fields.md lists only %d dropped fields: has its format changed?", len(denied))
	}
	return denied
}

// violations returns a message for each rule that the twin of local violates.
func violations(local, twin *corev1.Pod, denied map[string]bool) []string {
	var messages []string
	addf := func(format string, args ...any) { messages = append(messages, fmt.Sprintf(format, args...)) }

	hasDenied := func(key string, value reflect.Value) bool {
		if denied[key] {
			addf("%s is dropped, but the twin has %v", key, value)
		}
		return true
	}
	walkValue(reflect.ValueOf(twin.ObjectMeta), hasDenied)
	walkValue(reflect.ValueOf(twin.Spec), hasDenied)
	if s := twin.Spec; s.ServiceAccountName != "" || s.AutomountServiceAccountToken == nil || *s.AutomountServiceAccountToken {
		addf("the twin has a ServiceAccount of the peer: %q", s.ServiceAccountName)
	}
	if len(twin.Spec.EphemeralContainers) > 0 || !reflect.DeepEqual(twin.Status, corev1.PodStatus{}) {
		addf("the twin has fields that cannot be set on creation")
	}
	if twin.Namespace != tenantNamespace {
		addf("the twin is in namespace %q", twin.Namespace)
	}
	_, twinSecrets := translate.References(&twin.Spec)
	for _, c := range slices.Concat(twin.Spec.InitContainers, twin.Spec.Containers) {
		for _, m := range c.VolumeMounts {
			if m.MountPath == tokenPath && hasToken(local, m.Name) && !slices.Contains(twinSecrets, translate.TokenSecretName(local.UID)) {
				addf("container %s still mounts home's token volume", c.Name)
			}
		}
	}
	return append(messages, referenceViolations(local, twin)...)
}

// hasToken reports whether the named volume projects a ServiceAccount token. The name is not enough: the generator also
// gives such names to other volumes.
func hasToken(pod *corev1.Pod, volume string) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Name == volume && v.Projected != nil && slices.ContainsFunc(v.Projected.Sources,
			func(s corev1.VolumeProjection) bool { return s.ServiceAccountToken != nil })
	})
}

// referenceViolations checks the rules about ConfigMaps, Secrets and namespaces. It finds names by their prefix in any
// string of the spec, so it catches references that translate.References overlooks.
func referenceViolations(local, twin *corev1.Pod) []string {
	var messages []string
	localMaps, localSecrets := translate.References(&local.Spec)
	twinMaps, twinSecrets := translate.References(&twin.Spec)
	for _, pair := range [][2][]string{{twinMaps, localMaps}, {twinSecrets, localSecrets}} {
		for _, name := range pair[0] {
			if !slices.Contains(pair[1], name) && name != translate.TokenSecretName(local.UID) {
				messages = append(messages, fmt.Sprintf("the twin needs %s, which the pod does not", name))
			}
		}
	}

	walkStrings(reflect.ValueOf(withoutHomeSearch(twin)), func(text string) {
		switch {
		case strings.HasPrefix(text, configMapPrefix) && !slices.Contains(twinMaps, text),
			strings.HasPrefix(text, secretPrefix) && !slices.Contains(twinSecrets, text):
			messages = append(messages, fmt.Sprintf("the twin refers to %s, which References does not return", text))
		case strings.Contains(text, homeNamespace):
			messages = append(messages, fmt.Sprintf("the twin's spec names home's namespace: %q", text))
		}
	})

	for key, value := range twin.Annotations {
		if key != v1alpha1.AnnotationOriginNamespace && strings.Contains(value, homeNamespace) {
			messages = append(messages, fmt.Sprintf("annotation %s names home's namespace", key))
		}
	}
	return messages
}

// withoutHomeSearch returns the twin's spec without the legitimate uses of home's namespace: the first search domain of
// a twin that uses home's DNS names, and the override of a host name that would be too long in the peer.
func withoutHomeSearch(twin *corev1.Pod) corev1.PodSpec {
	spec := twin.Spec
	if name := spec.HostnameOverride; name != nil && strings.HasSuffix(*name, "."+homeNamespace+".svc.cluster.local") {
		spec.HostnameOverride = nil
	}

	dns := spec.DNSConfig
	if spec.DNSPolicy == corev1.DNSNone && dns != nil && len(dns.Searches) > 0 && dns.Nameservers[0] == homeNameserver &&
		dns.Searches[0] == homeNamespace+".svc.cluster.local" {
		spec.DNSConfig = dns.DeepCopy()
		spec.DNSConfig.Searches = spec.DNSConfig.Searches[1:]
	}
	return spec
}

// homeNameserver is the nameserver that resolves home's DNS names.
const homeNameserver = "169.254.83.53"

// walkStrings calls f for every string in v, including map keys.
func walkStrings(v reflect.Value, f func(string)) {
	switch v.Kind() {
	case reflect.String:
		f(v.String())
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			walkStrings(v.Elem(), f)
		}
	case reflect.Slice:
		for i := range v.Len() {
			walkStrings(v.Index(i), f)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			walkStrings(key, f)
			walkStrings(v.MapIndex(key), f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			walkStrings(v.Field(i), f)
		}
	}
}

// TestRules checks the rules on pods that have not passed through an API server, so it also covers fields that are
// dropped unless a feature gate is enabled.
func TestRules(t *testing.T) {
	denied := deniedFields(t)
	o := optionsFromFlags(t)
	for i := range o.pods {
		local := newPod(o.seed, i)
		before := local.DeepCopy()
		twin := translate.Twin(local, env(i))
		if !reflect.DeepEqual(before, local) {
			t.Fatalf("pod %d: Twin changed its input", i)
		}
		if messages := violations(local, twin, denied); len(messages) > 0 {
			t.Fatalf("pod %d: %s", i, strings.Join(messages, "\n"))
		}
	}
}
