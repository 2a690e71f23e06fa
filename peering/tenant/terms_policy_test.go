package tenant

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// withAllTerms sets every term that a provider can impose on pods.
func withAllTerms(want *Tenant) {
	want.priorityClass = "spillway-tenant"
	want.enforced = true
	want.audiences = "https://issuer.example rke2"
	want.volumes = v1alpha1.TenantVolumesPortable
	want.share = v1alpha1.Share{
		NodeSelector: map[string]string{"pool": "lend", "zone": ""}, MaxGracePeriodSeconds: ptr.To[int64](60),
		TolerableTaints: []string{"guests", "dedicated=tenants"},
	}
}

// compliantPod returns a pod that meets withAllTerms, with change applied.
func compliantPod(change func(*corev1.PodSpec)) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop"}, Spec: corev1.PodSpec{
		PriorityClassName: "spillway-tenant", NodeSelector: map[string]string{"pool": "lend", "zone": "",
			"disk": "ssd"}, TerminationGracePeriodSeconds: ptr.To[int64](60),
		Containers: []corev1.Container{{Name: "web", Image: "web"}},
	}}
	change(&pod.Spec)
	return pod
}

func withTolerations(list ...corev1.Toleration) func(*corev1.PodSpec) {
	return func(spec *corev1.PodSpec) { spec.Tolerations = list }
}

func withVolumes(sources ...corev1.VolumeSource) func(*corev1.PodSpec) {
	return func(spec *corev1.PodSpec) {
		for _, source := range sources {
			spec.Volumes = append(spec.Volumes, corev1.Volume{Name: "data", VolumeSource: source})
		}
	}
}

// withToken mounts a projected token for an audience. An empty audience means the API server.
func withToken(audience string) func(*corev1.PodSpec) {
	return func(spec *corev1.PodSpec) {
		spec.Volumes = []corev1.Volume{{Name: "token", VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
			Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token",
				Audience: audience}}}}}}}
	}
}

func TestPolicies_Pods(t *testing.T) {
	const (
		wrongClass  = "have the PriorityClass spillway-tenant"
		wrongNodes  = "have the node selector pool=lend,zone="
		wrongNode   = "must not set nodeName"
		wrongTaint  = "may only tolerate taints that the provider allows"
		wrongVolume = "must not mount inline network volumes"
		wrongGrace  = "terminate within 60 seconds"
		wrongToken  = "no token for this cluster's API server"
	)

	anyValue := func(key string) corev1.Toleration {
		return corev1.Toleration{Key: key, Operator: corev1.TolerationOpExists}
	}
	policies := chartPolicies(t)
	for name, row := range map[string]struct {
		change func(*corev1.PodSpec)
		want   string // in a namespace with terms; empty if allowed
	}{
		"compliant":                 {func(*corev1.PodSpec) {}, ""},
		"another class":             {func(s *corev1.PodSpec) { s.PriorityClassName = "system-node-critical" }, wrongClass},
		"no class":                  {func(s *corev1.PodSpec) { s.PriorityClassName = "" }, wrongClass},
		"no node selector":          {func(s *corev1.PodSpec) { s.NodeSelector = nil }, wrongNodes},
		"half of the node selector": {func(s *corev1.PodSpec) { delete(s.NodeSelector, "zone") }, wrongNodes},
		"other nodes":               {func(s *corev1.PodSpec) { s.NodeSelector["pool"] = "own" }, wrongNodes},
		"a node":                    {func(s *corev1.PodSpec) { s.NodeName = "worker-1" }, wrongNode},
		"grace period too long":     {func(s *corev1.PodSpec) { s.TerminationGracePeriodSeconds = ptr.To[int64](61) }, wrongGrace},
		"the default grace period":  {func(s *corev1.PodSpec) { s.TerminationGracePeriodSeconds = nil }, ""},
		"an unreachable node": {withTolerations(anyValue(corev1.TaintNodeNotReady),
			anyValue(corev1.TaintNodeUnreachable)), ""},
		"a node without memory":           {withTolerations(anyValue(corev1.TaintNodeMemoryPressure)), ""},
		"a cordoned node":                 {withTolerations(anyValue(corev1.TaintNodeUnschedulable)), wrongTaint},
		"every taint":                     {withTolerations(anyValue("")), wrongTaint},
		"every value of an allowed taint": {withTolerations(anyValue("guests")), ""},
		"one value of an allowed taint":   {withTolerations(corev1.Toleration{Key: "guests", Value: "yes"}), ""},
		"an allowed value": {withTolerations(corev1.Toleration{Key: "dedicated",
			Operator: corev1.TolerationOpEqual, Value: "tenants"}), ""},
		"an allowed value, by default":       {withTolerations(corev1.Toleration{Key: "dedicated", Value: "tenants"}), ""},
		"another value":                      {withTolerations(corev1.Toleration{Key: "dedicated", Value: "database"}), wrongTaint},
		"every value if only one is allowed": {withTolerations(anyValue("dedicated")), wrongTaint},
		"a PVC and an emptyDir": {withVolumes(corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}},
			corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}), ""},
		"NFS": {withVolumes(corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}},
			corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{Server: "backup", Path: "/"}}), wrongVolume},
		"iSCSI":                      {withVolumes(corev1.VolumeSource{ISCSI: &corev1.ISCSIVolumeSource{}}), wrongVolume},
		"a token for the API server": {withToken(""), wrongToken},
		"the same, by its name":      {withToken("https://kubernetes.default.svc"), wrongToken},
		"an empty projected volume":  {withVolumes(corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{}}), ""},
		"a token of a sidecar":       {withToken("istio-ca"), ""},
		"one taint too many":         {withTolerations(anyValue("guests"), anyValue("node-role.kubernetes.io/control-plane")), wrongTaint},

		"the API server's issuer":          {withToken("https://issuer.example"), wrongToken},
		"the API server's second audience": {withToken("rke2"), wrongToken},
		"Autopilot's toleration": {withTolerations(corev1.Toleration{Key: corev1.LabelArchStable,
			Operator: corev1.TolerationOpEqual, Value: "amd64", Effect: corev1.TaintEffectNoSchedule}), ""},
		"every architecture": {withTolerations(anyValue("guests"), anyValue(corev1.LabelArchStable), anyValue("")),
			"but it tolerates kubernetes.io/arch, every taint"},
	} {
		t.Run(name, func(t *testing.T) {
			pod := compliantPod(row.change)
			for _, user := range []string{userTenant, "alice"} {
				got := validate(t, policies, policyRequest{username: user, object: pod, namespace: tenantNamespace("shop", withAllTerms)})
				if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
					t.Errorf("%s got %q, want %q", user, got, row.want)
				}
			}

			for what, namespace := range map[string]*corev1.Namespace{
				"of a tenant whose consumer does not know the terms": tenantNamespace("shop",
					func(want *Tenant) {
						withAllTerms(want)
						want.enforced = false
					}),
				"of no tenant": {ObjectMeta: metav1.ObjectMeta{Name: "shop"}},
			} {
				if got := validate(t, policies, policyRequest{username: userTenant, object: pod, namespace: namespace}); got != "" {
					t.Errorf("in a namespace %s got %q", what, got)
				}
			}
		})
	}
}

// Pods that predate the terms can still be updated, but cannot gain forbidden tolerations.
func TestPolicies_PodUpdates(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", withAllTerms)
	all := corev1.Toleration{Operator: corev1.TolerationOpExists}
	unready := corev1.Toleration{Key: corev1.TaintNodeNotReady,
		Operator: corev1.TolerationOpExists}
	database := corev1.Toleration{Key: "dedicated", Value: "database"}
	old := func(list ...corev1.Toleration) *corev1.Pod {
		return compliantPod(func(s *corev1.PodSpec) {
			*s = corev1.PodSpec{NodeName: "worker-1", TerminationGracePeriodSeconds: ptr.To[int64](3600), Tolerations: list}
		})
	}

	labelled := old(all)
	labelled.Labels = map[string]string{"a": "b"}
	for name, row := range map[string]struct {
		before, after *corev1.Pod
		want          string
	}{
		"a label changes":               {old(all), labelled, ""},
		"it tolerates an unready node":  {old(all), old(all, unready), ""},
		"it tolerates a dedicated node": {old(), old(database), "may only tolerate taints that the provider allows"},
	} {
		t.Run(name, func(t *testing.T) {
			got := validate(t, policies, policyRequest{username: userTenant, object: row.after, old: row.before, namespace: namespace})
			if (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// A twin that the consumer builds from the published terms passes admission.
func TestPolicies_AdmitTwins(t *testing.T) {
	want := Tenant{Peering: "home", consumer: "id-1"}
	withAllTerms(&want)
	terms := want.podTerms()
	env := translate.Env{Origin: "id-1", NodeName: "cloud", RemoteNamespace: "shop", Terms: translate.Terms{
		PriorityClass: terms.PriorityClassName, Nodes: terms.NodeSelector, Grace: *terms.MaxGracePeriodSeconds, Namespace: "uid",
	}}

	local := compliantPod(func(s *corev1.PodSpec) {
		*s = corev1.PodSpec{
			NodeName: "cloud", PriorityClassName: "high", NodeSelector: map[string]string{"pool": "own"},
			TerminationGracePeriodSeconds: ptr.To[int64](3600),
			Tolerations:                   []corev1.Toleration{{Operator: corev1.TolerationOpExists}}, Containers: s.Containers,
		}
	})

	got := validate(t, chartPolicies(t), policyRequest{username: userTenant, object: translate.Twin(local, env),
		namespace: tenantNamespace("shop", withAllTerms)})
	if got != "" {
		t.Errorf("the provider rejects a twin that was built for its terms: %s", got)
	}

	env.Terms = translate.Terms{}
	if validate(t, chartPolicies(t), policyRequest{username: userTenant, object: translate.Twin(local, env),
		namespace: tenantNamespace("shop", withAllTerms)}) == "" {
		t.Error("the provider admits a twin that was built without its terms")
	}
}
