package translate

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestUnsupportedFields(t *testing.T) {
	const required = "requiredDuringSchedulingIgnoredDuringExecution"
	volume := func(name, source string) string {
		return "volumes: [{name: " + name + ", projected: {sources: [{" + source + ": {}}]}}]"
	}
	affinity := func(kind, term string) string {
		return "affinity: {" + kind + ": {" + required + ": [{" + term + "}]}}"
	}
	spread := func(key, when string) string {
		return "topologySpreadConstraints: [{topologyKey: " + key + ", whenUnsatisfiable: " + when + "}]"
	}
	for name, tc := range map[string]struct {
		spec, want string
		tokens     bool
		maxGrace   int64
	}{
		"pod certificate": {spec: volume("tls", "podCertificate"), tokens: true,
			want: "spec.volumes[tls].projected.sources.podCertificate"},
		"token that stays at home": {spec: volume("vault", "serviceAccountToken"),
			want: "spec.volumes[vault].projected.sources.serviceAccountToken"},
		"token that is delivered": {spec: volume("vault", "serviceAccountToken"), tokens: true},
		"default token":           {spec: volume("kube-api-access-x", "serviceAccountToken")},
		"trust bundle": {spec: volume("ca", "clusterTrustBundle"),
			want: "spec.volumes[ca].projected.sources.clusterTrustBundle"},
		"resource claims": {spec: "resourceClaims: [{name: gpu}]", want: "spec.resourceClaims"},
		"grace period over the limit": {spec: "terminationGracePeriodSeconds: 600", maxGrace: 60,
			want: "spec.terminationGracePeriodSeconds"},
		"grace period at the limit":  {spec: "terminationGracePeriodSeconds: 60", maxGrace: 60},
		"grace period, no limit":     {spec: "terminationGracePeriodSeconds: 600"},
		"default grace period":       {spec: "terminationGracePeriodSeconds: 30", maxGrace: 10},
		"eviction responders":        {spec: "evictionResponders: [{}]", want: "spec.evictionResponders"},
		"scheduling group":           {spec: "schedulingGroup: {}", want: "spec.schedulingGroup"},
		"choice of the virtual node": {spec: "nodeSelector: {pool: a}, schedulerName: other, priorityClassName: high, tolerations: [{key: a}]"},
		"hard spread over hosts": {spec: spread("kubernetes.io/hostname", "DoNotSchedule"),
			want: "spec.topologySpreadConstraints.whenUnsatisfiable"},
		"soft spread over hosts": {spec: spread("kubernetes.io/hostname", "ScheduleAnyway")},
		"hard spread over peers": {spec: spread(v1alpha1.LabelPeer, "DoNotSchedule")},
		"anti-affinity by host":  {spec: affinity("podAntiAffinity", "topologyKey: kubernetes.io/hostname, namespaces: [shop]")},
		"anti-affinity by zone": {
			spec: affinity("podAntiAffinity", "topologyKey: topology.kubernetes.io/zone"),
			want: "spec.affinity.podAntiAffinity." + required,
		},
		"affinity to another namespace": {
			spec: affinity("podAffinity", "topologyKey: kubernetes.io/hostname, namespaces: [db]"),
			want: "spec.affinity.podAffinity." + required,
		},
	} {
		t.Run(name, func(t *testing.T) {
			local := webPod()
			env := testEnv()
			local.Spec = *parseSpec(t, tc.spec)
			env.Terms.Grace = tc.maxGrace
			if tc.tokens {
				env.HomeAPI = netip.MustParseAddrPort("192.0.2.1:443")
			}
			if got := strings.Join(UnsupportedFields(local, env), " "); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
			if diff := gocmp.Diff(parseSpec(t, tc.spec), &local.Spec); diff != "" {
				t.Errorf("the pod was modified:\n%s", diff)
			}
		})
	}
}

func TestPrunedFields(t *testing.T) {
	for name, tc := range map[string]struct{ sent, stored, want string }{
		"user namespace and pod-level resources": {sent: `hostUsers: false, resources: {limits: {cpu: 1}}`,
			want: "spec.hostUsers spec.resources"},
		"restart rules": {
			sent: `containers: [{name: a, restartPolicyRules: [{action: RestartAllContainers}]}]`, stored: `containers: [{name: a}]`,
			want: "spec.containers.restartPolicyRules",
		},
		"image volume that defaults to emptyDir": {
			sent: `volumes: [{name: a, image: {reference: model}}]`, stored: `volumes: [{name: a, emptyDir: {}}]`,
			want: "spec.volumes.image",
		},
		"defaults, a sidecar and a rewritten image": {
			sent:   `containers: [{name: a, image: app, tty: true}]`,
			stored: `dnsPolicy: ClusterFirst, containers: [{name: mesh}, {name: a, image: mirror/app, tty: true}]`,
		},
		"empty lists and maps": {sent: `volumes: [], nodeSelector: {}`},
	} {
		t.Run(name, func(t *testing.T) {
			paths, err := PrunedFields(parseSpec(t, tc.sent), parseSpec(t, tc.stored))
			if got := strings.Join(paths, " "); err != nil || got != tc.want {
				t.Errorf("got %q, %v; want %q", got, err, tc.want)
			}
		})
	}
}

func TestEssentialFields(t *testing.T) {
	for spec, want := range map[string]string{
		`containers: [{name: a, resizePolicy: [{resourceName: cpu}], volumeMounts: [{name: v, recursiveReadOnly: IfPossible}]}]`: "",
		`hostUsers: true, resources: {}, securityContext: {supplementalGroupsPolicy: Merge}`:                                     "",
		`initContainers: [{name: sidecar, restartPolicy: Always}]`:                                                               "",

		`hostUsers: false`:                                                      "spec.hostUsers",
		`resources: {limits: {cpu: 1}}`:                                         "spec.resources",
		`resourceClaims: [{name: gpu}]`:                                         "spec.resourceClaims",
		`securityContext: {supplementalGroupsPolicy: Strict}`:                   "spec.securityContext.supplementalGroupsPolicy",
		`volumes: [{name: tmp, emptyDir: {}}, {name: model, image: {}}]`:        "spec.volumes[model].image",
		`initContainers: [{name: a, restartPolicy: Never}]`:                     "spec.initContainers[a].restartPolicy",
		`containers: [{name: a, restartPolicy: Always}]`:                        "spec.containers[a].restartPolicy",
		`containers: [{name: a, restartPolicyRules: [{action: Restart}]}]`:      "spec.containers[a].restartPolicyRules",
		`containers: [{name: a, volumeMounts: [{recursiveReadOnly: Enabled}]}]`: "spec.containers[a].volumeMounts.recursiveReadOnly",
		`containers: [{name: a, volumeMounts: [{bindMountOptions: [noexec]}]}]`: "spec.containers[a].volumeMounts.bindMountOptions",
	} {
		t.Run(spec, func(t *testing.T) {
			if got := strings.Join(sets.List(EssentialFields(parseSpec(t, spec))), " "); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// TestFields_AreDocumented requires docs/reference/differences.md to name each field that an Event or a refusal can
// name. TestFields requires fields.md to describe all others.
func TestFields_AreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/differences.md")
	if err != nil {
		t.Fatal(err)
	}

	paths := sets.New[string]()
	fill := validFiller(1)
	for range randomPods / 10 {
		var local corev1.Pod
		fill.Fill(&local)
		paths = paths.Union(EssentialFields(&local.Spec)).Insert(UnsupportedFields(&local, testEnv())...)
	}

	names := sets.New[string]()
	for path := range paths {
		names.Insert(path[strings.LastIndex(path, ".")+1:])
	}

	for _, name := range sets.List(names) {
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/differences.md does not name `%s`", name)
		}
	}
}
