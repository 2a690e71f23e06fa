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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

func testGuard() *guard {
	return &guard{all: &guards{cfg: &Config{VolumeNamespace: "spillway-system"}, template: guardTemplate(nil)}, peer: "cloud", node: "spillway-cloud"}
}

// namespaceGuard returns the guard against closed namespaces, in a cluster without Karpenter.
func namespaceGuard(open []*corev1.Namespace) *corev1.Pod {
	return testGuard().pods(guardInput{topologyKey: v1alpha1.LabelPeer, open: open})[0]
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
		t.Fatalf("%s keeps off other namespaces and has the same name", want.Name)
	}
	with := func(pod *corev1.Pod, change ...func(*corev1.Pod)) *corev1.Pod {
		pod = pod.DeepCopy()
		for _, c := range change {
			c(pod)
		}
		return pod
	}
	shown := func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodRunning }
	bound := func(pod *corev1.Pod) { pod.OwnerReferences = []metav1.OwnerReference{{Kind: "Node"}} }
	ending := func(pod *corev1.Pod) { pod.DeletionTimestamp = new(metav1.Now()) }
	for name, row := range map[string]struct {
		have []*corev1.Pod
		deed guardDeed
		pod  string
	}{
		"none":                                  {nil, guardMake, want.Name},
		"only one that keeps off others":        {[]*corev1.Pod{with(other, shown, bound)}, guardMake, want.Name},
		"it is there, and so is the old one":    {[]*corev1.Pod{with(other, shown, bound), want}, guardRemove, other.Name},
		"the old one is going":                  {[]*corev1.Pod{with(other, ending), want}, guardShow, want.Name},
		"it is shown, and its node not known":   {[]*corev1.Pod{with(want, shown)}, guardBind, want.Name},
		"it is as it should be":                 {[]*corev1.Pod{with(want, shown, bound)}, guardNone, ""},
		"somebody deletes it, and it stays yet": {[]*corev1.Pod{with(want, shown, bound, ending)}, guardNone, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := planGuards([]*corev1.Pod{want}, row.have)
			name := ""
			if got.pod != nil {
				name = got.pod.Name
			}
			if got.deed != row.deed || name != row.pod {
				t.Errorf("%q %s, want %q %s", got.deed, name, row.deed, row.pod)
			}
		})
	}
}

// TestGuard_KeepsOff reads the guard's anti-affinity as the scheduler does.
func TestGuard_KeepsOff(t *testing.T) {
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
		in   *corev1.Namespace
		pod  map[string]string
		want bool
	}{
		"an operator of home":               {namespaceWith("kube-system", ""), map[string]string{"app": "operator"}, true},
		"a pod of a DaemonSet":              {namespaceWith("kube-system", ""), map[string]string{labelGeneration: "1"}, false},
		"a namespace with a policy":         {namespaceWith("media", ""), nil, false},
		"a namespace that is open by label": {namespaceWith("shop", "enabled"), nil, false},
		"a new one that is open by label":   {namespaceWith("new", "enabled"), nil, false},
		"a namespace that is shut":          {namespaceWith("bank", "disabled"), nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := namespaces.Matches(labels.Set(row.in.Labels)) && pods.Matches(labels.Set(row.pod)); got != row.want {
				t.Errorf("kept off: %v, want %v", got, row.want)
			}
		})
	}
}

// openRules open the namespaces that are named.
type openRules struct {
	noRules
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

// TestGuard_Life: it is there before its node, another takes its place when a namespace is opened, and it comes back when somebody deletes it.
func TestGuard_Life(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(namespaceWith("media", ""), namespaceWith("kube-system", ""))
		rules := &openRules{open: map[string]bool{}}
		n := NewNodes(Config{
			Client: client, ClusterID: "id-1", Rules: rules, VolumeNamespace: "spillway-system",
			Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
		})
		ctx, cancel := context.WithCancel(t.Context())
		ready, done := make(chan struct{}), make(chan struct{})
		go func() { defer close(done); n.Run(ctx, ready) }()
		<-ready
		pass := func() { <-time.After(5 * time.Second); synctest.Wait() }
		pass()
		n.Ensure(peerNamed("cloud"))
		pass()
		if diff := cmp.Diff([]string{"create pods", "create nodes"}, made(client)); diff != "" {
			t.Errorf("in this order (-want +got):\n%s", diff)
		}
		first := theGuard(t, client)
		if first.Status.Phase != corev1.PodRunning || len(first.OwnerReferences) != 1 {
			t.Errorf("the guard is %s and belongs to %v", first.Status.Phase, first.OwnerReferences)
		}
		if pods, _ := n.Pods(); len(pods) > 0 {
			t.Errorf("it counts as a pod that has left: %s", pods[0].Name)
		}

		rules.mu.Lock()
		rules.open["media"] = true
		rules.mu.Unlock()
		client.ClearActions()
		n.RulesChanged("media")
		pass()
		second := theGuard(t, client)
		if second.Name == first.Name {
			t.Error("the guard goes on keeping off a namespace that has a policy now")
		}
		if diff := cmp.Diff([]string{"create pods", "delete pods"}, made(client)); diff != "" {
			t.Errorf("in this order (-want +got):\n%s", diff)
		}

		if err := client.CoreV1().Pods(second.Namespace).Delete(t.Context(), second.Name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		pass()
		if again := theGuard(t, client); again.Name != second.Name {
			t.Errorf("%s came back as %s", second.Name, again.Name)
		}
		cancel()
		<-done
	})
}

// TestGuard_TryAgain: a pod that was kept off before its namespace was opened by its label has another guard made, at whose end the scheduler looks
// again; a pod that finds no node for other reasons does not.
func TestGuard_TryAgain(t *testing.T) {
	for message, again := range map[string]bool{
		"0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't satisfy existing pods anti-affinity rules.": true,
		"0/2 nodes are available: 2 Insufficient cpu.":                                                             false,
	} {
		synctest.Test(t, func(t *testing.T) {
			waits := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "media"}, Status: corev1.PodStatus{Conditions: []corev1.PodCondition{
				{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: message},
			}}}
			client := informertest.NewClientset(namespaceWith("media", ""), waits)
			rules := &openRules{open: map[string]bool{}}
			n := NewNodes(Config{
				Client: client, ClusterID: "id-1", Rules: rules, VolumeNamespace: "spillway-system",
				Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
			})
			ctx, cancel := context.WithCancel(t.Context())
			ready, done := make(chan struct{}), make(chan struct{})
			go func() { defer close(done); n.Run(ctx, ready) }()
			<-ready
			pass := func() { <-time.After(10 * time.Second); synctest.Wait() }
			n.Ensure(peerNamed("cloud"))
			pass()
			first := theGuard(t, client)

			rules.mu.Lock()
			rules.open["media"] = true
			rules.mu.Unlock()
			open := namespaceWith("media", v1alpha1.OffloadEnabled)
			if _, err := client.CoreV1().Namespaces().Update(t.Context(), open, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			pass()
			if now := theGuard(t, client); (now.Name != first.Name) != again {
				t.Errorf("%s: the guard was %s and is %s", message, first.Name, now.Name)
			}
			cancel()
			<-done
		})
	}
}

// TestGuard_Restart: a new process leaves a guard alone that an earlier one has made anew, and can make it anew itself.
func TestGuard_Restart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := informertest.NewClientset(namespaceWith("media", v1alpha1.OffloadEnabled))
		pass := func() { <-time.After(10 * time.Second); synctest.Wait() }
		process := func(meanwhile func(*Nodes)) string {
			n := NewNodes(Config{
				Client: client, ClusterID: "id-1", Rules: &openRules{open: map[string]bool{"media": true}}, VolumeNamespace: "spillway-system",
				Changed: func(string) {}, Events: record.NewFakeRecorder(100), Log: zaptest.NewLogger(t),
			})
			ctx, cancel := context.WithCancel(t.Context())
			ready, done := make(chan struct{}), make(chan struct{})
			go func() { defer close(done); n.Run(ctx, ready) }()
			defer func() { cancel(); <-done }()
			<-ready
			n.Ensure(peerNamed("cloud"))
			pass()
			meanwhile(n)
			pass()
			return theGuard(t, client).Name
		}
		renew := func(n *Nodes) { n.guards.renew() }
		renewed := process(renew)
		client.ClearActions()
		if now := process(func(*Nodes) {}); now != renewed || slices.Contains(made(client), "create pods") {
			t.Errorf("a restart has made %s of %s: %v", now, renewed, made(client))
		}
		if now := process(renew); now == renewed {
			t.Errorf("%s was to be made anew after a restart, and is the same", now)
		}
	})
}

// made are the pods and nodes that were made or deleted, each once: a cache that is late has a guard made again, which does nothing.
func made(client *fake.Clientset) (out []string) {
	for _, a := range client.Actions() {
		what := a.GetVerb() + " " + a.GetResource().Resource
		if slices.Contains([]string{"create", "delete"}, a.GetVerb()) && a.GetSubresource() == "" && !strings.HasSuffix(what, "leases") && !slices.Contains(out, what) {
			out = append(out, what)
		}
	}
	return out
}

func theGuard(t *testing.T, client *fake.Clientset) *corev1.Pod {
	t.Helper()
	list, err := client.CoreV1().Pods("spillway-system").List(t.Context(), metav1.ListOptions{LabelSelector: v1alpha1.LabelGuard})
	if err != nil || len(list.Items) != 1 {
		t.Fatalf("%d guards, %v", len(list.Items), err)
	}
	return &list.Items[0]
}

// TestGuard_OneTermEach: when a guard goes, Kubernetes' scheduler looks again at a pod only if all of the guard's terms have kept it off. Pods of a
// namespace that was just opened waited for minutes beside a template that the peer had refused.
func TestGuard_OneTermEach(t *testing.T) {
	refused := []reflector.Template{
		{Namespace: "media", Label: "controller-revision-hash", Value: "c"}, {Namespace: "media", Label: "pod-template-hash", Value: "a"},
		{Namespace: "shop", Label: "pod-template-hash", Value: "b"},
	}
	g := testGuard()
	guards := g.pods(guardInput{topologyKey: v1alpha1.LabelPeer, open: []*corev1.Namespace{namespaceWith("media", ""), namespaceWith("shop", "")}, refused: refused})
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
	if step.deed != guardMake || step.pod.Name != guards[1].Name {
		t.Errorf("first %q %s", step.deed, step.pod.Name)
	}
	if step = planGuards(guards[:1], guards); step.deed != guardRemove || step.pod.Name == guards[0].Name {
		t.Errorf("when the peer refuses nothing any more: %q %s", step.deed, step.pod.Name)
	}
}

// excludingRules exclude every peer for the namespaces that have a data residency rule.
type excludingRules struct{ noRules }

func (excludingRules) Grant(*corev1.Namespace, string) residency.Grant {
	return residency.Grant{Rule: residency.Rule{Verdict: residency.Excluded}}
}

// TestGuard_Residency: a second guard keeps off the namespaces that may not use the peer, for as long as their rule says so.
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
		ready, done := make(chan struct{}), make(chan struct{})
		go func() { defer close(done); n.Run(ctx, ready) }()
		<-ready
		n.Ensure(peerNamed("cloud"))
		keptOff := func() (namespaces []string) {
			<-time.After(time.Minute)
			guards, err := client.CoreV1().Pods("spillway-system").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				t.Error(err)
			}
			for _, guard := range guards.Items {
				namespaces = append(namespaces, guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].Namespaces...)
			}
			return namespaces
		}
		if got := keptOff(); !slices.Equal(got, []string{"shop"}) {
			t.Errorf("the guards name %v, want shop", got)
		}
		if _, err := client.CoreV1().Namespaces().Update(t.Context(), namespaceWith("shop", v1alpha1.OffloadEnabled), metav1.UpdateOptions{}); err != nil {
			t.Error(err)
		}
		if got := keptOff(); len(got) > 0 {
			t.Errorf("without a rule the guards name %v", got)
		}
		cancel()
		<-done
	})
}
