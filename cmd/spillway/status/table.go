package status

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Overview is the output of `spillway status`.
type Overview struct {
	Context          string        `json:"context"`
	Version          string        `json:"version,omitempty"` // installed Spillway version
	ControllerAlive  bool          `json:"controllerAlive"`
	ControllerReason string        `json:"controllerWhy,omitempty"` // why the controller is considered down
	Peerings         []PeeringRow  `json:"peerings"`
	Migrations       []migrate.Row `json:"migrations,omitempty"` // active ones only
	Bursts           []burstRow    `json:"bursts,omitempty"`
	// Transfers are the VolumeTransfers in progress.
	Transfers     []transferRow            `json:"transfers,omitempty"`
	RetainedDisks []transfers.RetainedDisk `json:"retainedDisks,omitempty"`
	// Handovers are the namespaces that peers run natively, and what they still get from this cluster.
	Handovers []*handover.Summary `json:"handovers,omitempty"`
	// Failures are the Migrations and transfers that wait for the user, or have failed within failureTTL.
	Failures []Problem `json:"failures,omitempty"`
	// DeletedTwins are the migrated PVCs whose twins were deleted in a peer, and are not restored yet.
	DeletedTwins []Problem `json:"deletedTwins,omitempty"`
	// DownPods are the pods that have migrated to a peer with their volumes, and are not Ready.
	DownPods []Problem `json:"downPods,omitempty"`
	// FailingPods has an entry for each workload whose pods a peer refuses or cannot start.
	FailingPods []Problem `json:"failingPods,omitempty"`
	// Namespace and Places are set with --namespace. Forbidden then lists the resources that the user may not list.
	Namespace string          `json:"namespace,omitempty"`
	Places    []podview.Place `json:"places,omitempty"`
	Forbidden []string        `json:"forbidden,omitempty"`
	// Policies are the OffloadPolicies that are not ready, for example because they name an unknown peer.
	Policies []policyRow `json:"policies,omitempty"`
	// ServiceProblems are conditions of ServiceExports and ServiceImports that report a fault.
	ServiceProblems []services.Problem `json:"serviceProblems,omitempty"`
	// Unreadable are the objects with a field that cannot be parsed.
	Unreadable []UnreadableRow `json:"unreadable,omitempty"`
	// Notes are about the installation itself.
	Notes []note `json:"notes,omitempty"`
	// Error is the reason why --wait failed.
	Error *console.JSONError `json:"error,omitempty"`

	flags cluster.KubeconfigRef // for suggested commands
	now   time.Time             // by the cluster's clock
	named bool                  // the user selected one Peering
}

func (o Overview) ref() cluster.KubeconfigRef { return o.flags.WithContext(o.Context) }

// PeeringRow summarizes one Peering.
type PeeringRow struct {
	Name      string             `json:"name"`
	Role      string             `json:"role"` // borrow, share or both
	Ready     string             `json:"ready"`
	Removing  bool               `json:"removing,omitempty"`
	ClusterID string             `json:"clusterID"`
	Server    string             `json:"server,omitempty"`
	Nodes     []string           `json:"nodes,omitempty"`
	Cordoned  bool               `json:"cordoned,omitempty"` // all virtual nodes are unschedulable
	Old       bool               `json:"old,omitempty"`      // spillwayd has not observed the current generation
	Borrowed  *usage             `json:"borrowed,omitempty"`
	Shared    *usage             `json:"shared,omitempty"`
	Tenant    string             `json:"tenantNamespace,omitempty"`
	Tunnel    *TunnelRow         `json:"tunnel,omitempty"`
	Since     *time.Time         `json:"since,omitempty"` // last transition of the Ready condition
	Troubles  []conditionProblem `json:"troubles,omitempty"`
	Notes     []note             `json:"notes,omitempty"`
	// BorrowedPools and SharedPools divide Borrowed and Shared, if the provider has pools.
	BorrowedPools []PoolRow `json:"borrowedPools,omitempty"`
	SharedPools   []PoolRow `json:"sharedPools,omitempty"`
	// Services is absent if the Peering exchanges none.
	Services *services.Exchange `json:"services,omitempty"`
	// Violations has at most v1alpha1.MaxViolations entries.
	Violations []violation `json:"violations,omitempty"`
	// Access is the peer's access to this cluster, and Credential this cluster's credential for the peer.
	Access     *accessRow                 `json:"access,omitempty"`
	Credential *v1alpha1.CredentialStatus `json:"credential,omitempty"`

	inactive bool // the Peering only shares, and its tenant is revoked or has not joined
}

// usage compares the requests of non-terminal pods with the offered capacity.
type usage struct {
	Pods    int                 `json:"pods"`
	Running int                 `json:"running"`
	Offered corev1.ResourceList `json:"offered"`
	Used    corev1.ResourceList `json:"used"` // sum of pod requests
	// Stale is true while the peer is unreachable. Running is then the last known number.
	Stale bool `json:"stale,omitempty"`
}

// conditionProblem is a condition that is not True, with the suggested action.
type conditionProblem struct {
	Condition string `json:"condition"`
	Status    string `json:"status"`
	Reason    string `json:"reason"`
	Message   string `json:"message"`
	Action    string `json:"action"`
}

// newPeeringRow summarizes p. nodes are its virtual nodes, pods the pods bound to them, and twins the peer's pods that
// run in this cluster.
func newPeeringRow(ref cluster.KubeconfigRef, p *v1alpha1.Peering, nodes []corev1.Node, pods, twins []*corev1.Pod) PeeringRow {
	r := PeeringRow{Name: p.Name, Role: peerings.RoleOf(p), Ready: "Unknown", Removing: p.DeletionTimestamp != nil,
		ClusterID: p.Spec.ClusterID}
	if ready := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		r.Old = ready.ObservedGeneration < p.Generation
		r.Ready = string(ready.Status)
		if !ready.LastTransitionTime.IsZero() {
			r.Since = &ready.LastTransitionTime.Time
		}
	}

	if p.Spec.Borrow != nil {
		r.Borrowed = newUsage(nil, corev1.ResourceList{})
		r.Cordoned = len(nodes) > 0
		byNode := map[string]*usage{}
		for node, bound := range groupByNode(pods) {
			byNode[node] = newUsage(bound, nil)
			r.Borrowed.add(byNode[node])
		}

		for i := range nodes {
			r.Cordoned = r.Cordoned && nodes[i].Spec.Unschedulable
			r.Nodes = append(r.Nodes, nodes[i].Name)
			addResources(r.Borrowed.Offered, nodes[i].Status.Allocatable)
		}

		if p.Spec.API != nil {
			r.Server = p.Spec.API.Server
		}

		r.BorrowedPools = borrowedPools(nodes, byNode)
		r.Borrowed.Stale = podview.IsUnreachable(p)
	}

	if p.Spec.Share != nil {
		r.Shared = newUsage(twins, totalOffer(p))
		r.SharedPools = sharedPools(p.Status.Pools, twins)
		if p.Status.Tenant != nil {
			r.Tenant = p.Status.Tenant.Namespace
		}
	}

	r.Tunnel = newTunnelRow(p)
	r.Violations = violationsOf(ref, p)
	r.Troubles = conditionProblems(ref, p)
	r.Notes = slices.Concat(poolNotes(r.BorrowedPools, "the peer"), poolNotes(r.SharedPools, "this cluster"), peeringNotes(ref, p))
	return r
}

// conditionProblems lists the conditions of p that are not True. Ready repeats another condition, so it is listed only
// if no other is.
func conditionProblems(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []conditionProblem {
	var problems []conditionProblem
	var ready *metav1.Condition
	for i := range p.Status.Conditions {
		c := &p.Status.Conditions[i]
		switch {
		case c.Status == metav1.ConditionTrue, c.Type == v1alpha1.ConditionReadable: // addUnreadable reports Readable
		case c.Type == v1alpha1.ConditionReady:
			ready = c
		default:
			problems = append(problems, newConditionProblem(ref, p, *c))
		}
	}

	if len(problems) == 0 && ready != nil {
		problems = append(problems, newConditionProblem(ref, p, *ready))
	}
	if len(p.Status.Conditions) == 0 {
		problems = append(problems, conditionProblem{v1alpha1.ConditionReady, string(metav1.ConditionUnknown),
			"NotSeen", "spillwayd has not reconciled this Peering yet",
			"Check that spillwayd is running: " + ref.ControllerLogs()})
	}
	return problems
}

func newConditionProblem(ref cluster.KubeconfigRef, p *v1alpha1.Peering, c metav1.Condition) conditionProblem {
	action := peerings.Advise(ref, p, c)
	if c.Reason == v1alpha1.ReasonNodesIsolated {
		action = peerings.IsolationAdvice
	}
	return conditionProblem{c.Type, string(c.Status), c.Reason, c.Message, action}
}

func newUsage(pods []*corev1.Pod, offered corev1.ResourceList) *usage {
	u := &usage{Offered: offered, Used: corev1.ResourceList{}}
	for i := range pods {
		phase := pods[i].Status.Phase
		if podstatus.IsTerminalPhase(phase) {
			continue
		}
		u.Pods++
		if phase == corev1.PodRunning {
			u.Running++
		}
		addResources(u.Used, podresource.PodRequests(pods[i], podresource.PodResourcesOptions{}))
	}

	return u
}

// add adds the pods of other to u.
func (u *usage) add(other *usage) {
	u.Pods = u.Pods + other.Pods
	u.Running = u.Running + other.Running
	addResources(u.Used, other.Used)
}

func addResources(sum, list corev1.ResourceList) {
	for name, amount := range list {
		total := sum[name]
		total.Add(amount)
		sum[name] = total
	}
}

// print writes o as a table, followed by details and problems.
func (o Overview) print(w io.Writer, wide bool) error {
	for _, p := range o.controllerProblems() {
		fmt.Fprintf(w, "%s\n\n", p.Message)
	}

	if o.Namespace != "" {
		return o.printNamespace(w)
	}

	if len(o.Peerings) == 0 {
		_, err := fmt.Fprintf(w, "The cluster of context %s is not peered with any other. %s\n", o.Context, peerings.HowToPeer(o.ref()))
		o.printTransfers(w, time.Now())
		printProblems(w, o.objectProblems())
		return err
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	header := "NAME\tROLE\tREADY\tNODES\tPODS\tCPU USED/OFFERED\tMEMORY USED/OFFERED\tSINCE"
	showTunnel := slices.ContainsFunc(o.Peerings, func(r PeeringRow) bool { return r.Tunnel != nil })
	if showTunnel {
		header += "\tTUNNEL"
	}
	if wide {
		header += "\tCLUSTER\tSERVER\tTENANT"
	}

	fmt.Fprintln(table, header)
	for _, r := range o.Peerings {
		fmt.Fprintln(table, strings.Join(r.cells(showTunnel, wide), "\t"))
	}

	if err := table.Flush(); err != nil {
		return err
	}
	if err := o.printPools(w); err != nil {
		return err
	}
	if err := o.printTunnels(w); err != nil {
		return err
	}
	if err := o.printAccess(w, o.now); err != nil {
		return err
	}

	o.printExchange(w)
	for _, s := range o.Handovers {
		fmt.Fprintf(w, "\n%s\n", strings.Join(s.Lines(), "\n"))
	}

	o.printMoves(w)
	o.printTransfers(w, time.Now())
	printProblems(w, o.objectProblems())
	return nil
}

// cells returns the table cells of r.
func (r PeeringRow) cells(showTunnel, wide bool) []string {
	ready := r.Ready
	if r.Removing {
		ready += ", removing"
	}

	since := "-"
	if r.Since != nil {
		since = duration.HumanDuration(time.Since(*r.Since))
	}

	cells := []string{r.Name, r.Role, ready, console.OrDash(strings.Join(r.Nodes, ",")),
		r.formatUsage(formatPods),
		r.formatUsage(func(u *usage) string { return formatCPU(u.Used) + "/" + formatCPU(u.Offered) }),
		r.formatUsage(func(u *usage) string { return formatMemory(u.Used) + "/" + formatMemory(u.Offered) }),
		since}

	if showTunnel {
		cells = append(cells, r.Tunnel.Summary())
	}
	if wide {
		cells = append(cells, console.OrDash(r.ClusterID), console.OrDash(r.Server), console.OrDash(r.Tenant))
	}
	return cells
}

// formatUsage formats the borrowed or the shared usage. If r has both, the shared usage follows in parentheses.
func (r PeeringRow) formatUsage(format func(*usage) string) string {
	switch {
	case r.Borrowed == nil && r.Shared == nil:
		return "-"
	case r.Borrowed == nil:
		return format(r.Shared)
	case r.Shared == nil:
		return format(r.Borrowed)
	}
	return format(r.Borrowed) + " (" + format(r.Shared) + ")"
}

func formatPods(u *usage) string {
	if u.Stale && u.Pods > 0 {
		return fmt.Sprintf("%d unknown", u.Pods)
	}
	return fmt.Sprintf("%d/%d running", u.Running, u.Pods)
}

// formatCPU formats the CPU of list in cores, with at most one decimal.
func formatCPU(list corev1.ResourceList) string {
	milli := list.Cpu().MilliValue()
	if milli%1000 == 0 {
		return fmt.Sprint(milli / 1000)
	}
	return fmt.Sprintf("%.1f", float64(milli)/1000)
}

// formatMemory formats the memory of list in Mi below 1Gi, and in Gi otherwise.
func formatMemory(list corev1.ResourceList) string {
	bytes := float64(list.Memory().Value())
	switch {
	case bytes == 0:
		return "0"
	case bytes < 1<<30:
		return fmt.Sprintf("%.0fMi", bytes/(1<<20))
	}
	return fmt.Sprintf("%.1fGi", bytes/(1<<30))
}
