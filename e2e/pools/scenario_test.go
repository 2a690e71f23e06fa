//go:build linux

package pools

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/rand"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// caseLabel marks the nodes and virtual nodes of a scenario. Its value is the scenario's namespace.
const caseLabel = "case"

// scenario is a test with a namespace in a consumer.
type scenario struct {
	*testing.T
	*fixture
	ctx                context.Context // not canceled during cleanup
	ns                 string
	consumer, provider *cluster
	added              map[*cluster][]string // the names of the nodes that addNodes has created
	dumped             bool                  // dump has run
}

// newScenario returns a scenario of home and mixed.
func newScenario(t *testing.T) *scenario {
	t.Helper()
	f := shared.Get(t)
	return newScenarioOf(t, f.home, f.mixed)
}

func newScenarioOf(t *testing.T, consumer, provider *cluster) *scenario {
	t.Helper()
	s := &scenario{T: t, fixture: shared.Get(t), ctx: context.WithoutCancel(t.Context()), ns: "t" + rand.String(5),
		consumer: consumer, provider: provider, added: map[*cluster][]string{}}
	s.Cleanup(s.deleteNodes) // last, because pods on a deleted node stay for a minute
	s.createNamespace(consumer)
	return s
}

func (s *scenario) deleteNodes() {
	for c, names := range s.added {
		for _, name := range names {
			s.must(c.Kube.CoreV1().Nodes().Delete(s.ctx, name, metav1.DeleteOptions{}))
		}
	}
}

// createNamespace creates the scenario's namespace in a cluster, and waits until pods can be created in it.
func (s *scenario) createNamespace(c *cluster) {
	s.Helper()
	core := c.Kube.CoreV1()
	_, err := core.Namespaces().Create(s.ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: s.ns}}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() { s.must(core.Namespaces().Delete(s.ctx, s.ns, metav1.DeleteOptions{})) })
	s.eventually("the namespace is usable", func(ctx context.Context) error {
		_, err := core.ServiceAccounts(s.ns).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scenario) eventually(description string, condition func(context.Context) error) {
	s.Helper()
	s.Logf("%s: after %.1f s", description, framework.Eventually(s, timeout, description, condition).Seconds())
}

// settles waits until a condition holds, and expects it to keep holding.
func (s *scenario) settles(description string, condition func(context.Context) error) {
	s.Helper()
	s.eventually(description, condition)
	framework.Consistently(s, quietPeriod, description, condition)
}

// decode reads YAML into a value, and keeps the fields and map entries that it does not mention.
func decode[T any](into T, text string) T {
	if err := yaml.UnmarshalStrict([]byte(text), &into); err != nil {
		panic(fmt.Sprintf("%v: %s", err, text))
	}
	return into
}

// resources parses "cpu: 1, memory: 1Gi".
func resources(text string) corev1.ResourceList { return decode(corev1.ResourceList{}, "{"+text+"}") }

// apply creates or updates an object.
func (s *scenario) apply(c *cluster, format string, args ...any) {
	s.Helper()
	s.must(c.Apply(s.ctx, fmt.Appendf(nil, "---\n"+format, args...)))
}

// policy applies an OffloadPolicy for all pods, and waits until the webhook and the guards use it.
func (s *scenario) policy(spec string) {
	s.Helper()
	s.apply(s.consumer, "{apiVersion: spillway.dev/v1alpha1, kind: OffloadPolicy, metadata: {name: all, namespace: %s}, spec: {%s}}",
		s.ns, spec)
	policies, err := peeringclient.NewPolicies(s.consumer.Config())
	s.must(err)

	s.eventually("the policy takes effect", func(ctx context.Context) error {
		p, err := policies(s.ns).Get(ctx, "all", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if p.Status.ObservedGeneration != p.Generation {
			return fmt.Errorf("generation %d of %d is observed", p.Status.ObservedGeneration, p.Generation)
		}

		probe := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "probe"}, Spec: s.template(workload{cpu: 1}).Spec}
		pod, err := s.consumer.Kube.CoreV1().Pods(s.ns).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && pod.Annotations[v1alpha1.AnnotationPolicy] == "" {
			err = fmt.Errorf("a new pod has the annotations %v", pod.Annotations)
		}
		return err
	})
	s.eventually("the guards admit the namespace", s.checkGuards)
}

// checkGuards fails while a guard still repels the namespace. A pod that the scheduler cannot bind to the pool that it
// was sent to is sent to the next one.
func (s *scenario) checkGuards(ctx context.Context) error {
	guards, err := s.consumer.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelGuard})
	if err != nil {
		return err
	}

	for _, guard := range guards.Items {
		for _, term := range guard.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			closed, err := metav1.LabelSelectorAsSelector(term.NamespaceSelector)
			if err != nil {
				return err
			}
			if closed.Matches(labels.Set{corev1.LabelMetadataName: s.ns}) {
				return fmt.Errorf("%s on %s repels it", guard.Name, guard.Spec.NodeName)
			}
		}
	}

	return nil
}

// burst lets pods overflow to the provider after a second. fields are further fields of spec.burst.
func (s *scenario) burst(fields ...string) {
	s.Helper()
	s.policy(fmt.Sprintf("when: Burst, peers: [{name: %s}], burst: {%s}", s.provider.Name(),
		strings.Join(append(fields, "after: 1s"), ", ")))
}

// always runs all pods in the provider.
func (s *scenario) always() {
	s.Helper()
	s.policy("when: Always, peers: [{name: " + s.provider.Name() + "}]")
}

// nodes describes identical nodes.
type nodes struct {
	count, cpu int
	gpus       int
	labels     map[string]string
	tainted    bool // with the taint of GPU nodes
}

// addNodes adds nodes to a cluster until the test ends.
func (s *scenario) addNodes(c *cluster, n nodes) {
	s.Helper()
	group := lab.NodeGroup{
		Prefix: fmt.Sprintf("%s-%d", s.ns, len(s.added[c])), Count: n.count, Capacity: resources(fmt.Sprint("cpu: ", n.cpu)),
		Labels: map[string]string{caseLabel: s.ns},
	}
	maps.Copy(group.Labels, n.labels)
	if n.gpus > 0 {
		maps.Copy(group.Capacity, resources(fmt.Sprint(gpu, ": ", n.gpus)))
	}
	if n.tainted {
		group.Taints = []corev1.Taint{{Key: gpu, Value: "present", Effect: corev1.TaintEffectNoSchedule}}
	}

	names, err := c.AddNodes(s.ctx, group)
	s.must(err)
	s.added[c] = append(s.added[c], names...)
	s.eventually("the new nodes of "+c.Name()+" are usable", func(ctx context.Context) error {
		all, err := s.listNodes(ctx, c)
		for _, node := range all {
			if slices.Contains(names, node.Name) && err == nil {
				err = checkUsable(&node)
			}
		}
		return err
	})
}

// listNodes returns the scenario's real nodes in a cluster.
func (s *scenario) listNodes(ctx context.Context, c *cluster) ([]corev1.Node, error) {
	list, err := c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: caseLabel + "=" + s.ns + ",!" + v1alpha1.LabelPeer})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// virtualNodes returns the virtual nodes that the scenario's pods may use.
func (s *scenario) virtualNodes() []corev1.Node {
	s.Helper()
	list, err := s.consumer.Kube.CoreV1().Nodes().List(s.ctx, metav1.ListOptions{
		LabelSelector: caseLabel + "=" + s.ns + "," + v1alpha1.LabelPeer,
	})
	s.must(err)
	return list.Items
}

func checkUsable(node *corev1.Node) error {
	if !slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	}) || slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeNotReady }) {
		return fmt.Errorf("node %s is not Ready, or has the taints %v", node.Name, node.Spec.Taints)
	}
	return nil
}

// dump prints what a reader of a failure needs. It does not use Logf, so that the failure stays the last message.
func (s *scenario) dump() {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(s.ctx, metav1.ListOptions{FieldSelector: "involvedObject.kind=Pod"})
	s.must(err)
	seen := map[string]bool{}
	for _, e := range slices.Backward(events.Items) {
		if key := e.Reason + ": " + strings.ReplaceAll(e.Message, e.InvolvedObject.Name, "NAME"); !seen[key] {
			seen[key] = true
			fmt.Fprintf(s.Output(), "Event %s %s\n", e.InvolvedObject.Name, key)
		}
	}

	for _, node := range s.virtualNodes() {
		fmt.Fprintf(s.Output(), "node %s: %s CPUs, taints %v, %s\n", node.Name, node.Status.Allocatable.Cpu(), node.Spec.Taints,
			node.Annotations[v1alpha1.AnnotationCapacity])
	}

	for _, c := range []*cluster{s.consumer, s.provider} {
		fmt.Fprintf(s.Output(), "the log of spillwayd in %s ends with:\n%s\n", c.Name(), c.logTail(15))
	}
}
