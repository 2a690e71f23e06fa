package cnipolicy

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"
)

func shop() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"env": "prod"}}}
}

func webPod(name string) Subject {
	return Pod(shop(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": "web"}}})
}

func calicoExamples() map[result][]string {
	return map[result][]string{
		yes: {
			"", "all( )", `app=="web"`, "role != 'db'", "has( app )", "!has(role)", "!!has(app)", "app in {'db', 'web'}", "role not in {'db'}",
			"app contains 'e'", "app starts with 'w'", "app endswith 'b'", "has(app) || has(a) && has(b)", "projectcalico.org/namespace == 'shop'",
			"projectcalico.org/orchestrator == 'k8s'", "projectcalico.org/serviceaccount == 'default'", "pcns.env == 'prod'",
		},
		no: {
			"app == 'db'", "role == ''", "!all()", "app in {}", "app not in {'web'}", "role contains ''", "(has(app) || has(a)) && has(b)",
			"!has(app) && has(a)", "app == 'a || b'", "has(pcsa.team) && has(role)", "hash == 'a'",
		},
		maybe: {
			"has(pcsa.team)", "!has(pcsa.team)", "global()", "app = 'db'", "app == 'db", "app == db", "(has(a)", "has(a) has(b)", "has(a) &&",
			strings.Repeat("!", maxSelectorBytes) + "has(a)",
		},
	}
}

func TestParseCalico(t *testing.T) {
	for want, examples := range calicoExamples() {
		for _, text := range examples {
			t.Run(fmt.Sprintf("%.50s", text), func(t *testing.T) {
				if got := parseCalico(text, calicoPodLabel)(new(webPod("web-0"))); got != want {
					t.Errorf("got %d, want %d", got, want)
				}
			})
		}
	}
}

// expectNoContradiction checks the package's invariant for one selector.
func expectNoContradiction(t *testing.T, text string) {
	parsed := parseCalico(text, calicoPodLabel)
	exact := parsed(new(webPod("web-0")))
	unread := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	for i, s := range []Subject{webPod(""), PodsWith(shop(), map[string]string{"app": "web"}), PodsWith(shop(), nil), PodsWith(unread, nil)} {
		if got := parsed(&s); got != maybe && got != exact {
			t.Errorf("%q is %d for the pod, but %d for subject %d", text, exact, got, i)
		}
	}
}

func TestKnowingLessHidesNoPolicy(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	operands := append(calicoExamples()[yes][1:], calicoExamples()[no]...)
	forms := []string{"(%s) && (%s)", "(%s) || (%s)", "!(%s) && %s", "!(%s || %s)"}
	for range 500 {
		text := "all()"
		for range 4 {
			text = fmt.Sprintf(forms[random.IntN(len(forms))], text, operands[random.IntN(len(operands))])
			expectNoContradiction(t, text)
		}
	}
}

func FuzzParseCalico(f *testing.F) {
	for _, examples := range calicoExamples() {
		for _, text := range examples {
			f.Add(text)
		}
	}
	f.Fuzz(expectNoContradiction)
}

func TestTemplateMayGetLabelsOfItsController(t *testing.T) {
	for name, want := range map[string]result{"": maybe, "job/web": maybe, "web-0": no} {
		t.Run(name, func(t *testing.T) {
			if got := parseCalico("has(batch.kubernetes.io/job-name)", calicoPodLabel)(new(webPod(name))); got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		})
	}
}

func TestSelecting(t *testing.T) {
	for _, row := range []struct {
		group, object string
		want          bool
	}{
		{calicoGroup, `metadata: {namespace: shop}`, true},
		{calicoGroup, `metadata: {namespace: blog}`, false},
		{calicoGroup, `spec: {selector: 7}`, true},
		{calicoGroup, `spec: {preDNAT: true}`, false},
		{calicoGroup, `spec: {namespaceSelector: env == 'prod'}`, true},
		{calicoV3Group, `spec: {namespaceSelector: projectcalico.org/name != 'shop'}`, false},
		{calicoGroup, `spec: {serviceAccountSelector: team == 'a'}`, true},
		{calicoGroup, `spec: {serviceAccountSelector: projectcalico.org/name == 'db'}`, false},
		{ciliumGroup, `spec: {endpointSelector: {}}`, true},
		{ciliumGroup, `spec: {nodeSelector: {}}`, false},
		{ciliumGroup, `specs: [{nodeSelector: {}}, {endpointSelector: {matchLabels: {"k8s:app": web}}}]`, true},
		{ciliumGroup, `spec: {endpointSelector: {matchLabels: {"any:app": db}}}`, false},
		{ciliumGroup, `spec: {endpointSelector: {matchLabels: {"reserved:health": ""}}}`, false},
		{ciliumGroup, `spec: {endpointSelector: {matchLabels: {io.cilium.k8s.policy.cluster: a}}}`, true},
		{ciliumGroup, `spec: {endpointSelector: {matchLabels: {io.cilium.k8s.namespace.labels.env: test}}}`, false},
		{ciliumGroup, `spec: {endpointSelector: {matchExpressions: [{key: app, operator: DoesNotExist}]}}`, true},
		{ciliumGroup, `spec: {endpointSelector: {matchExpressions: [{key: io.kubernetes.pod.namespace, operator: NotIn, values: [shop]}]}}`, false},
		{ciliumGroup, `{metadata: {namespace: shop}, spec: {endpointSelector: {matchLabels: {"k8s:io.kubernetes.pod.namespace": a}}}}`, true},
		{antreaGroup, `spec: {appliedTo: [{podSelector: {matchLabels: {app: db}}}, {nodeSelector: {}}]}`, false},
		{antreaGroup, `spec: {ingress: [{appliedTo: [{nodeSelector: {}}]}], egress: [{appliedTo: [{podSelector: {}}]}]}`, true},
		{antreaGroup, `spec: {appliedTo: [{group: a}]}`, true},
		{antreaGroup, `spec: {appliedTo: [{serviceAccount: {namespace: shop, name: default}}]}`, true},
		{antreaGroup, `spec: {appliedTo: [{serviceAccount: {namespace: shop, name: db}}, {service: {namespace: blog, name: a}}]}`, false},
		{kubernetesGroup, `spec: {subject: {namespaces: {}}}`, true},
		{kubernetesGroup, `spec: {subject: {namespaces: {matchLabels: {env: test}}}}`, false},
		{kubernetesGroup, `spec: {subject: {pods: {namespaceSelector: {}, podSelector: {matchLabels: {app: db}}}}}`, false},
		{kubernetesGroup, `spec: {subject: {pods: {podSelector: {matchExpressions: [{key: a, operator: Like}]}}}}`, true},
	} {
		t.Run(row.group+" "+row.object, func(t *testing.T) {
			var o unstructured.Unstructured
			if err := yaml.Unmarshal([]byte(row.object), &o.Object); err != nil {
				t.Fatal(err)
			}

			p := Kind{GroupVersionResource: schema.GroupVersionResource{Group: row.group}}.Parse(&o)
			if got := len(Selecting([]Policy{p}, webPod("web-0"))) > 0; got != row.want {
				t.Errorf("got %t, want %t", got, row.want)
			}
		})
	}
}

func TestGap_Blocks(t *testing.T) {
	db := Policy{ID: "kind/shop/db"}
	for name, row := range map[string]struct {
		policy           Policy
		accepted         string
		blocks, mayBlock bool
	}{
		"another name": {db, "kind/shop", true, true},
		"its name":     {db, "kind/shop/db", false, false},
		"its kind":     {db, "kind", false, false},
		"all":          {db, "*", false, false},
		"unreadable":   {Unreadable("kind"), "kind/shop/db", true, true},
		"unchecked":    {Unchecked("kind"), "kind/shop/db", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := Gap{Policies: []Policy{row.policy}, Accepted: []string{row.accepted}}
			if g.Blocks() != row.blocks || g.MayBlock() != row.mayBlock || !strings.Contains(g.Message(), row.policy.ID) {
				t.Errorf("blocks %t, may block %t: %s", g.Blocks(), g.MayBlock(), g.Message())
			}
		})
	}
}
