package provider

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

func testGuard() *guardReconciler {
	return &guardReconciler{manager: &guardManager{cfg: &Config{VolumeNamespace: "spillway-system"}, template: guardTemplate(nil)},
		peer: "cloud", node: "spillway-cloud"}
}

// namespaceGuard returns the guard against closed namespaces, in a cluster without Karpenter.
func namespaceGuard(open []*corev1.Namespace) *corev1.Pod {
	return testGuard().desiredPods(guardInput{topologyKey: v1alpha1.LabelPeer, open: open})[0]
}

func namespaceWith(name, offload string) *corev1.Namespace {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelMetadataName: name}}}
	if offload != "" {
		ns.Labels[v1alpha1.LabelOffload] = offload
	}
	return ns
}

func TestPlanGuards(t *testing.T) {
	want := namespaceGuard(nil)
	other := namespaceGuard([]*corev1.Namespace{namespaceWith("media", "")})
	if want.Name == other.Name {
		t.Fatalf("%s selects other namespaces but has the same name", want.Name)
	}

	with := func(pod *corev1.Pod, change ...func(*corev1.Pod)) *corev1.Pod {
		pod = pod.DeepCopy()
		for _, c := range change {
			c(pod)
		}
		return pod
	}

	running := func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodRunning }
	owned := func(pod *corev1.Pod) { pod.OwnerReferences = []metav1.OwnerReference{{Kind: "Node"}} }
	held := func(pod *corev1.Pod) { pod.Finalizers = []string{"example.com/keep"} }
	terminating := func(pod *corev1.Pod) { pod.DeletionTimestamp = new(metav1.Now()) }
	for name, row := range map[string]struct {
		have   []*corev1.Pod
		action guardAction
		pod    string
	}{
		"none":                          {nil, guardCreate, want.Name},
		"only an outdated guard":        {[]*corev1.Pod{with(other, running, owned)}, guardCreate, want.Name},
		"desired and outdated guard":    {[]*corev1.Pod{with(other, running, owned), want}, guardDelete, other.Name},
		"outdated guard is terminating": {[]*corev1.Pod{with(other, terminating), want}, guardDelete, other.Name},
		"outdated guard is held":        {[]*corev1.Pod{with(other, terminating, held), want}, guardSetRunning, want.Name},
		"running, without an owner":     {[]*corev1.Pod{with(want, running)}, guardSetOwner, want.Name},
		"up to date":                    {[]*corev1.Pod{with(want, running, owned)}, guardNone, ""},
		"desired guard is terminating":  {[]*corev1.Pod{with(want, running, owned, terminating)}, guardDelete, want.Name},
		"desired guard is held":         {[]*corev1.Pod{with(want, terminating, held)}, guardNone, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := planGuards([]*corev1.Pod{want}, row.have)
			name := ""
			if got.pod != nil {
				name = got.pod.Name
			}
			if got.action != row.action || name != row.pod {
				t.Errorf("%q %s, want %q %s", got.action, name, row.action, row.pod)
			}
		})
	}
}

// TestGuard_AntiAffinity evaluates the guard's anti-affinity as the scheduler does.
func TestGuard_AntiAffinity(t *testing.T) {
	open := []*corev1.Namespace{namespaceWith("media", ""), namespaceWith("shop", "enabled")}
	term := namespaceGuard(open).Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0]
	pods, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
	if err != nil {
		t.Fatal(err)
	}

	namespaces, err := metav1.LabelSelectorAsSelector(term.NamespaceSelector)
	if err != nil {
		t.Fatal(err)
	}

	for name, row := range map[string]struct {
		namespace *corev1.Namespace
		pod       map[string]string
		want      bool
	}{
		"a local operator":                  {namespaceWith("kube-system", ""), map[string]string{"app": "operator"}, true},
		"a pod of a DaemonSet":              {namespaceWith("kube-system", ""), map[string]string{labelGeneration: "1"}, false},
		"a namespace with a policy":         {namespaceWith("media", ""), nil, false},
		"a namespace that is open by label": {namespaceWith("shop", "enabled"), nil, false},
		"a new one that is open by label":   {namespaceWith("new", "enabled"), nil, false},
		"a closed namespace":                {namespaceWith("bank", "disabled"), nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := namespaces.Matches(labels.Set(row.namespace.Labels)) && pods.Matches(labels.Set(row.pod)); got != row.want {
				t.Errorf("selected: %v, want %v", got, row.want)
			}
		})
	}
}

// openRules opens the listed namespaces.
type openRules struct {
	allowAllRules
	mu   sync.Mutex
	open map[string]bool
}

func (r *openRules) Namespace(ns *corev1.Namespace) NamespaceRules {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open[ns.Name] {
		return NamespaceRules{}
	}
	return NamespaceRules{Refusal: "closed"}
}

// The guard is created before its node, replaced when a namespace is opened, and recreated when it is deleted.
func TestGuard_Lifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(namespaceWith("media", ""), namespaceWith("kube-system", ""))
		rules := &openRules{open: map[string]bool{}}
		n := NewNodes(Config{
			Client: client, ClusterID: "id-1", Rules: rules, VolumeNamespace: "spillway-system",
			Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
		})
		ctx, cancel := context.WithCancel(t.Context())
		ready := make(chan struct{})
		done := make(chan struct{})
		go func() {
			defer close(done)
			n.Run(ctx, ready)
		}()
		<-ready
		settle := func() {
			<-time.After(5 * time.Second)
			synctest.Wait()
		}
		settle()
		n.Ensure(peerNamed("cloud"))
		settle()
		if diff := cmp.Diff([]string{"create pods", "create nodes"}, createsAndDeletes(client)); diff != "" {
			t.Errorf("writes (-want +got):\n%s", diff)
		}
		first := onlyGuard(t, client)
		if first.Status.Phase != corev1.PodRunning || len(first.OwnerReferences) != 1 {
			t.Errorf("the guard is %s and is owned by %v", first.Status.Phase, first.OwnerReferences)
		}
		if pods, _ := n.Pods(); len(pods) > 0 {
			t.Errorf("the guard counts as an offloaded pod: %s", pods[0].Name)
		}

		rules.mu.Lock()
		rules.open["media"] = true
		rules.mu.Unlock()
		client.ClearActions()
		n.RulesChanged("media")
		settle()
		second := onlyGuard(t, client)
		if second.Name == first.Name {
			t.Error("the guard still repels a namespace that now has a policy")
		}
		if diff := cmp.Diff([]string{"create pods", "delete pods"}, createsAndDeletes(client)); diff != "" {
			t.Errorf("writes (-want +got):\n%s", diff)
		}

		if err := client.CoreV1().Pods(second.Namespace).Delete(t.Context(), second.Name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		settle()
		if recreated := onlyGuard(t, client); recreated.Name != second.Name {
			t.Errorf("%s was recreated as %s", second.Name, recreated.Name)
		}
		cancel()
		<-done
	})
}

// If a pod was rejected by anti-affinity before its namespace was opened by label, the guard is replaced so that the
// scheduler retries the pod. A pod that is unschedulable for other reasons causes no replacement.
func TestGuard_RenewedForRejectedPods(t *testing.T) {
	for message, wantRenewed := range map[string]bool{
		"0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't satisfy existing pods anti-affinity rules.": true,
		"0/2 nodes are available: 2 Insufficient cpu.":                                                             false,
	} {
		t.Run(message, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pending := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "media"},
					Status: corev1.PodStatus{Conditions: []corev1.PodCondition{
						{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: message},
					}}}
				client := informertest.NewClientset(namespaceWith("media", ""), pending)
				rules := &openRules{open: map[string]bool{}}
				n := NewNodes(Config{
					Client: client, ClusterID: "id-1", Rules: rules, VolumeNamespace: "spillway-system",
					Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
				})
				ctx, cancel := context.WithCancel(t.Context())
				ready := make(chan struct{})
				done := make(chan struct{})
				go func() {
					defer close(done)
					n.Run(ctx, ready)
				}()
				<-ready
				settle := func() {
					<-time.After(10 * time.Second)
					synctest.Wait()
				}
				n.Ensure(peerNamed("cloud"))
				settle()
				first := onlyGuard(t, client)

				rules.mu.Lock()
				rules.open["media"] = true
				rules.mu.Unlock()
				open := namespaceWith("media", v1alpha1.OffloadEnabled)
				if _, err := client.CoreV1().Namespaces().Update(t.Context(), open, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
				settle()
				if current := onlyGuard(t, client); (current.Name != first.Name) != wantRenewed {
					t.Errorf("%s: the guard was %s and is %s", message, first.Name, current.Name)
				}
				cancel()
				<-done
			})
		})
	}
}

// A new process keeps a guard that an earlier one renewed, and can renew it again.
func TestGuard_Restart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(namespaceWith("media", v1alpha1.OffloadEnabled))
		settle := func() {
			<-time.After(10 * time.Second)
			synctest.Wait()
		}
		runProcess := func(whileRunning func(*Nodes)) string {
			n := NewNodes(Config{
				Client: client, ClusterID: "id-1", Rules: &openRules{open: map[string]bool{"media": true}},
				VolumeNamespace: "spillway-system",
				Changed:         func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
			})

			ctx, cancel := context.WithCancel(t.Context())
			ready := make(chan struct{})
			done := make(chan struct{})
			go func() {
				defer close(done)
				n.Run(ctx, ready)
			}()
			defer func() {
				cancel()
				<-done
			}()

			<-ready
			n.Ensure(peerNamed("cloud"))
			settle()
			whileRunning(n)
			settle()
			return onlyGuard(t, client).Name
		}

		renew := func(n *Nodes) { n.guards.renew() }
		renewed := runProcess(renew)
		client.ClearActions()
		if current := runProcess(func(*Nodes) {}); current != renewed || slices.Contains(createsAndDeletes(client), "create pods") {
			t.Errorf("after a restart the guard is %s, want %s: %v", current, renewed, createsAndDeletes(client))
		}
		if current := runProcess(renew); current == renewed {
			t.Errorf("%s was not renewed after a restart", current)
		}
	})
}

// createsAndDeletes returns the creates and deletes of pods and nodes, deduplicated: a stale cache causes a harmless
// second create of a guard.
func createsAndDeletes(client *fake.Clientset) (out []string) {
	for _, a := range client.Actions() {
		action := a.GetVerb() + " " + a.GetResource().Resource
		if slices.Contains([]string{"create", "delete"}, a.GetVerb()) && a.GetSubresource() == "" &&
			!strings.HasSuffix(action, "leases") && !slices.Contains(out, action) {
			out = append(out, action)
		}
	}
	return out
}

func onlyGuard(t *testing.T, client *fake.Clientset) *corev1.Pod {
	t.Helper()
	list, err := client.CoreV1().Pods("spillway-system").List(t.Context(), metav1.ListOptions{LabelSelector: v1alpha1.LabelGuard})
	if err != nil || len(list.Items) != 1 {
		t.Fatalf("%d guards, %v", len(list.Items), err)
	}
	return &list.Items[0]
}

// When a guard is deleted, kube-scheduler retries a pod only if it matches all of the guard's terms. With several terms
// in one guard, pods of a newly opened namespace would wait for minutes whenever the peer rejects some template.
func TestGuard_OneTermEach(t *testing.T) {
	rejected := []reflector.Template{
		{Namespace: "media", Label: "controller-revision-hash", Value: "c"}, {Namespace: "media", Label: "pod-template-hash", Value: "a"},
		{Namespace: "shop", Label: "pod-template-hash", Value: "b"},
	}
	g := testGuard()

	guards := g.desiredPods(guardInput{topologyKey: v1alpha1.LabelPeer,
		open: []*corev1.Namespace{namespaceWith("media", ""), namespaceWith("shop", "")}, rejected: rejected})
	if len(guards) != 3 {
		t.Errorf("%d guards, want one for namespaces and one for each kind of template", len(guards))
	}

	names := map[string]bool{}
	for _, guard := range guards {
		names[guard.Name] = true
		if terms := guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution; len(terms) != 1 {
			t.Errorf("guard %s has %d terms", guard.Name, len(terms))
		}
	}

	if len(names) != len(guards) {
		t.Errorf("guards of the same name: %v", names)
	}

	step := planGuards(guards, []*corev1.Pod{guards[0]})
	if step.action != guardCreate || step.pod.Name != guards[1].Name {
		t.Errorf("first step: %q %s", step.action, step.pod.Name)
	}

	step = planGuards(guards[:1], guards)
	if step.action != guardDelete || step.pod.Name == guards[0].Name {
		t.Errorf("without rejected templates: %q %s", step.action, step.pod.Name)
	}
}

// excludingRules excludes every peer for the namespaces that have a data residency rule.
type excludingRules struct{ allowAllRules }

func (excludingRules) Grant(*corev1.Namespace, string) residency.Grant {
	return residency.Grant{Rule: residency.Rule{Verdict: residency.Excluded}}
}

// A second guard repels the namespaces whose data residency rule excludes the peer, as long as the rule exists.
func TestGuard_Residency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restricted := namespaceWith("shop", v1alpha1.OffloadEnabled)
		restricted.Annotations = map[string]string{residency.Annotation: "region=eu"}
		client := informertest.NewClientset(restricted, namespaceWith("media", v1alpha1.OffloadEnabled))
		n := NewNodes(Config{
			Client: client, ClusterID: "id-1", Rules: excludingRules{}, VolumeNamespace: "spillway-system",
			Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
		})
		ctx, cancel := context.WithCancel(t.Context())
		ready := make(chan struct{})
		done := make(chan struct{})
		go func() {
			defer close(done)
			n.Run(ctx, ready)
		}()
		<-ready
		n.Ensure(peerNamed("cloud"))

		guardedNamespaces := func() (namespaces []string) {
			<-time.After(time.Minute)
			guards, err := client.CoreV1().Pods("spillway-system").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				t.Error(err)
			}

			for _, guard := range guards.Items {
				namespaces = append(namespaces,
					guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].Namespaces...)
			}
			return namespaces
		}

		if got := guardedNamespaces(); !slices.Equal(got, []string{"shop"}) {
			t.Errorf("the guards select %v, want shop", got)
		}
		if _, err := client.CoreV1().Namespaces().Update(t.Context(), namespaceWith("shop", v1alpha1.OffloadEnabled),
			metav1.UpdateOptions{}); err != nil {
			t.Error(err)
		}
		if got := guardedNamespaces(); len(got) > 0 {
			t.Errorf("without a rule the guards select %v", got)
		}

		cancel()
		<-done
	})
}
