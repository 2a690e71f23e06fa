// Package repatriate implements `spillway repatriate`.
//
// The command annotates bursting OffloadPolicies and waits until the controller has moved their pods home.
package repatriate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

type options struct {
	local         cluster.KubeconfigRef
	namespace     string
	allNamespaces bool
	names         []string // OffloadPolicies; if empty, all with when: Burst
	wait          console.WaitFlags
	timeout       time.Duration
	format        string
}

// summary is the part of Result that is specific to repatriate.
type summary struct {
	Policies []string      `json:"policies"` // namespace/name
	At       time.Time     `json:"at"`       // pods created before this time are moved home
	Pods     int           `json:"pods"`     // number of pods that were in peers
	Home     int           `json:"home"`     // how many of them have left
	Blocked  []blockedPods `json:"stay,omitempty"`
}

// blockedPods says why pods of one policy remain in peers.
type blockedPods struct {
	Policy string `json:"policy"`
	Pods   int    `json:"pods"`
	Reason string `json:"why"`
}

// runner holds the state of one run of repatriate.
type runner struct {
	opts         options
	steps        *console.Steps
	home         *cluster.Cluster
	requestedAt  time.Time
	sets         map[string]policy.Set // of the selected policies, by namespace
	selected     map[string]bool       // namespace/name of the policies to repatriate
	virtualNodes map[string]bool
	result       summary
}

// Command returns `spillway repatriate`.
func Command(term console.Terminal) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "repatriate [POLICY…]",
		Short: "Bring home pods that overflowed to peers",
		Long: `Bring home the pods of bursting policies (OffloadPolicies with when: Burst) now, without waiting until home
has had free capacity for a while. They move a few at a time, as capacity and PodDisruptionBudgets allow.
The command reports which pods remain in peers, and why. Pods of Jobs run to completion where they are, pods
with PVCs stay with their volumes, and pods of a group (a PodGroup, or burst.together) stay together where they are.`,
		Example: `  spillway repatriate -n shop
  spillway repatriate web -n shop --timeout 5m
  spillway repatriate --all-namespaces --no-wait`,
		Args: func(_ *cobra.Command, args []string) error {
			for _, name := range args {
				if len(validation.IsDNS1123Subdomain(name)) > 0 {
					return console.Usagef("To list them: kubectl get offloadpolicies", "%q is not a valid OffloadPolicy name", name)
				}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.names = args
			if err := opts.validate(); err != nil {
				return err
			}
			return runRepatriate(cmd.Context(), term, opts)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "namespace of the policies (default: that of the context)")
	flags.BoolVarP(&opts.allNamespaces, "all-namespaces", "A", false, "select the policies of all namespaces")
	opts.wait.AddFlags(flags, "all pods are home")
	flags.DurationVar(&opts.timeout, "timeout", 10*time.Minute, "how long to wait for the pods to move home")
	console.ResultVar(flags, &opts.format)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

func (o options) validate() error {
	if err := cluster.CheckNamespace(o.namespace); err != nil {
		return err
	}
	if o.allNamespaces && (o.namespace != "" || len(o.names) > 0) {
		return console.Usagef("Remove it, or specify one namespace with -n.", "--all-namespaces means all policies of all namespaces")
	}
	return console.CheckRunFlags(o.timeout, o.format)
}

func runRepatriate(ctx context.Context, term console.Terminal, opts options) error {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()
	r := &runner{opts: opts, steps: console.NewSteps(term, opts.format), sets: map[string]policy.Set{}, selected: map[string]bool{},
		virtualNodes: map[string]bool{}}
	err := r.run(ctx)
	return console.Finish(term, r.steps, opts.format, &Result{Command: "repatriate", Return: &r.result}, err)
}

func (r *runner) run(ctx context.Context) error {
	home, namespace, err := cluster.OpenWithNamespace(r.opts.local, r.opts.namespace)
	if err != nil {
		return err
	}

	r.home = home
	if r.opts.allNamespaces {
		namespace = metav1.NamespaceAll
	}
	if err := cluster.ProbeStep(ctx, home, r.steps); err != nil {
		return err
	}
	if err := r.steps.Run("a controller is running",
		func() (string, error) { return "", cluster.RequireControllerIfVisible(ctx, home) }); err != nil {
		return err
	}

	live := home.Read(ctx)
	policies, _ := live.Required().Policies(namespace)
	if live.Err() != nil {
		return live.Err()
	}

	selected, err := selectPolicies(home.Flags, state.Values(policies), r.opts.names, namespace)
	if err != nil {
		return err
	}

	for _, p := range selected {
		r.sets[p.Namespace] = state.PolicySet(live, p.Namespace)
	}

	if live.Err() != nil {
		return live.Err()
	}
	if err := r.annotate(ctx, selected); err != nil {
		return err
	}
	if !r.opts.wait.Enabled() {
		r.steps.Headline("The pods move home as capacity allows. To see their progress: %s, %s",
			home.Flags.Kubectl("describe offloadpolicies"), home.Flags.Spillway("explain pod/NAME"))
		return nil
	}

	return r.steps.Run("the pods are home", func() (string, error) { return r.waitForPods(ctx, namespace) })
}

// selectPolicies returns the named policies, or all bursting policies if names is empty. It fails if a named policy is
// missing or does not burst.
func selectPolicies(ref cluster.KubeconfigRef, policies []v1alpha1.OffloadPolicy, names []string,
	namespace string) ([]*v1alpha1.OffloadPolicy, error) {
	var selected []*v1alpha1.OffloadPolicy
	var all []string
	for i := range policies {
		p := &policies[i]
		all = append(all, p.Name)
		if p.Spec.When == v1alpha1.OffloadBurst && (len(names) == 0 || slices.Contains(names, p.Name)) {
			selected = append(selected, p)
		} else if slices.Contains(names, p.Name) {
			return nil, console.Problemf("Only pods that overflowed come home on request; "+
				ref.Kubectl("edit offloadpolicy", p.Name)+" changes where other pods may run.",
				"the OffloadPolicy %q does not burst (when: %s)", p.Name, p.Spec.When)
		}
	}

	for _, name := range names {
		if !slices.Contains(all, name) {
			action := "There is none."
			if len(all) > 0 {
				action = "There are: " + console.JoinNames(all, 10) + "."
			}
			return nil, console.Problemf(action, "there is no OffloadPolicy %q in namespace %q", name, namespace)
		}
	}

	if len(selected) == 0 {
		scope := "this cluster"
		if namespace != "" {
			scope = fmt.Sprintf("namespace %q", namespace)
		}
		return nil, console.Problemf("Choose a namespace with -n, or --all-namespaces.",
			"no OffloadPolicy of %s bursts (when: Burst)", scope)
	}

	return selected, nil
}

// annotate requests the repatriation by setting an annotation on each policy.
func (r *runner) annotate(ctx context.Context, selected []*v1alpha1.OffloadPolicy) error {
	r.requestedAt = r.home.Clock.Now().UTC().Truncate(time.Second)
	r.result.At = r.requestedAt
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"annotations": map[string]string{v1alpha1.AnnotationRepatriate: r.requestedAt.Format(time.RFC3339)}}})
	if err != nil {
		return fmt.Errorf("encode patch: %w", err)
	}

	for _, p := range selected {
		name := p.Namespace + "/" + p.Name
		err := r.steps.Run("OffloadPolicy "+name+" is annotated", func() (string, error) {
			_, err := r.home.Policies(p.Namespace).Patch(ctx, p.Name, types.MergePatchType, patch,
				metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
			return "", cluster.WrapError(r.home, "patch OffloadPolicy "+name, err)
		})
		if err != nil {
			return err
		}

		r.steps.Changed = true
		r.selected[name] = true
		r.result.Policies = append(r.result.Policies, name)
	}

	return nil
}

// waitForPods waits until the pods have left the peers.
func (r *runner) waitForPods(ctx context.Context, namespace string) (string, error) {
	nodes, err := r.home.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
	if err != nil {
		return "", cluster.WrapError(r.home, "list the virtual nodes", err)
	}

	for i := range nodes.Items {
		r.virtualNodes[nodes.Items[i].Name] = true
	}

	var offloaded map[string]int
	var staying map[blockedPods]int
	err = cluster.WatchUntil(ctx, cluster.NamespacedPodSource(r.home, namespace), metav1.ListOptions{},
		func(pods map[string]*corev1.Pod) bool {
			offloaded, staying = r.countOffloaded(pods)
			remaining := 0
			for _, n := range offloaded {
				remaining += n
			}

			r.result.Pods = max(r.result.Pods, remaining)
			r.result.Home = r.result.Pods - remaining
			if remaining == 0 {
				return true
			}

			r.steps.Progress("%d of %d came home", r.result.Home, r.result.Pods)
			return false
		})

	r.reportStaying(staying)
	switch {
	case err == nil && r.result.Pods == 0 && len(staying) > 0:
		return "no pod in a peer can move", nil
	case err == nil && r.result.Pods == 0:
		return "no pods were in peers", nil
	case err == nil:
		return console.Plural(r.result.Pods, "pod") + " came home", nil
	case !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		return "", cluster.WrapError(r.home, "watch pods", err)
	}

	return "", r.incompleteError(context.WithoutCancel(ctx), offloaded)
}

// countOffloaded counts the pods that still have to move home by policy, and those that never will by policy and reason.
func (r *runner) countOffloaded(pods map[string]*corev1.Pod) (moving map[string]int, staying map[blockedPods]int) {
	moving = map[string]int{}
	staying = map[blockedPods]int{}
	for _, pod := range pods {
		set := r.sets[pod.Namespace]
		p := set.For(pod.Labels)
		if podstatus.IsTerminal(pod) || cluster.IsDaemonSetPod(pod) || !r.virtualNodes[pod.Spec.NodeName] {
			continue
		}
		if pod.CreationTimestamp.After(r.requestedAt) || p == nil || !r.selected[p.Namespace+"/"+p.Name] {
			continue
		}

		name := p.Namespace + "/" + p.Name
		why := set.StaysInPeer(pod)
		if why == "" {
			moving[name]++
		} else {
			staying[blockedPods{Policy: name, Reason: why}]++
		}
	}

	return moving, staying
}

func (r *runner) reportStaying(staying map[blockedPods]int) {
	for _, b := range slices.SortedFunc(maps.Keys(staying), func(a, b blockedPods) int { return strings.Compare(a.Policy+a.Reason, b.Policy+b.Reason) }) {
		b.Pods = staying[b]
		r.result.Blocked = append(r.result.Blocked, b)
		r.steps.Note("%s of %s will stay in peers: %s", console.Plural(b.Pods, "pod"), b.Policy, b.Reason)
	}
}

// incompleteError reports why pods remain in peers after a timeout or an interrupt.
func (r *runner) incompleteError(ctx context.Context, offloaded map[string]int) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	var lines []string
	for _, name := range slices.Sorted(maps.Keys(offloaded)) {
		namespace, policy, _ := strings.Cut(name, "/")
		s := blockedPods{Policy: name, Pods: offloaded[name], Reason: "its policy reports no reason"}
		p, err := r.home.Policies(namespace).Get(ctx, policy, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			s.Reason = "its policy was deleted"
		case err != nil:
			s.Reason = cluster.StatusMessage(err)
		default:
			if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionComingHome); c != nil && c.Message != "" {
				s.Reason = c.Message
			}
		}

		r.result.Blocked = append(r.result.Blocked, s)
		lines = append(lines, fmt.Sprintf("%s of %s: %s", console.Plural(s.Pods, "pod"), name, s.Reason))
	}

	return console.Problemf("They move home once there is capacity. To see where a pod is: "+
		r.home.Flags.Spillway("explain pod/NAME -n NAMESPACE"),
		"%d of %s came home; remaining: %s", r.result.Home, console.Plural(r.result.Pods, "pod"), strings.Join(lines, "; "))
}

// Result is what repatriate prints with -o json or yaml.
type Result struct {
	Command string   `json:"command"`
	Return  *summary `json:"return,omitempty"`
	console.Outcome
}
