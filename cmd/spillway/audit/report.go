package audit

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// report is the output of `spillway audit`.
type report struct {
	Command   string             `json:"command"`
	OK        bool               `json:"ok"`
	Context   string             `json:"context"`
	Namespace string             `json:"namespace,omitempty"` // value of --namespace
	Peers     []peerReport       `json:"peers"`
	Rules     []namespaceRule    `json:"rules,omitempty"`
	Mistakes  []peerings.Mistake `json:"mistakes,omitempty"`
	Unchecked []residency.Kind   `json:"unchecked,omitempty"` // kinds whose labels and annotations the user may not list
	// Forbidden is true if the user may not read the inventories. Places then replaces Peers.
	Forbidden bool               `json:"inventoriesForbidden,omitempty"`
	Places    []podview.Place    `json:"places,omitempty"`
	Error     *console.JSONError `json:"error,omitempty"`

	peerings int // selected Peerings, including those that only share
	ref      cluster.KubeconfigRef
}

// namespaceRule is the data residency rule that is in effect for a namespace.
type namespaceRule struct {
	Namespace string `json:"namespace"`
	Rule      string `json:"rule"`
}

// addRestrictions adds the mistakes, and the rules of the namespaces that have objects in a peer or a restriction.
func (r *report) addRestrictions(found peerings.Restrictions) {
	r.Mistakes = found.Mistakes
	r.Unchecked = found.Unchecked
	listed := map[string]bool{r.Namespace: true}
	for _, p := range r.Peers {
		for _, ns := range p.Namespaces {
			listed[ns.Namespace] = true
		}
	}

	for _, m := range r.Mistakes {
		listed[m.Namespace] = true
	}

	for _, ns := range cluster.Pointers(found.Namespaces) {
		if listed[ns.Name] || metav1.HasLabel(ns.ObjectMeta, v1alpha1.LabelOffload) || metav1.HasAnnotation(ns.ObjectMeta, residency.Annotation) {
			r.Rules = append(r.Rules, namespaceRule{ns.Name, residency.Describe(ns)})
		}
	}
}

// The states of an inventory.
const (
	stateCurrent    = "Current"
	stateStale      = "Stale"
	stateMissing    = "Missing"
	stateUnreadable = "Unreadable"
)

type peerReport struct {
	Name       string              `json:"name"`
	Inventory  string              `json:"inventory"` // one of the state constants
	ChangedAt  *time.Time          `json:"changedAt,omitempty"`
	Omitted    int                 `json:"omittedNamespaces,omitempty"`
	Warnings   []console.JSONError `json:"warnings,omitempty"`
	Namespaces []namespaceReport   `json:"namespaces"`
	Violations []violation         `json:"violations,omitempty"`
}

type namespaceReport struct {
	Namespace       string                 `json:"namespace"`
	RemoteNamespace string                 `json:"remoteNamespace"`
	Objects         map[residency.Kind]int `json:"objects"`
}

// violation is a group of forbidden objects of one kind.
type violation struct {
	Namespace string         `json:"namespace"`
	Kind      residency.Kind `json:"kind"`
	Count     int            `json:"count"`
	Names     []string       `json:"names,omitempty"` // at most residency.MaxNames
	Message   string         `json:"message"`
	Action    string         `json:"action"`
}

// input is what the cluster stores about one peer.
type input struct {
	flags          cluster.KubeconfigRef // for suggested commands
	peering        *v1alpha1.Peering
	configMap      map[string]string // data of the inventory ConfigMap
	found          bool              // whether that ConfigMap exists
	controllerDown string            // why no controller seems to run; empty if one does
}

func (in input) controllerLogs() string {
	return "Check the controller's log: " + in.flags.ControllerLogs()
}

// reportPeer builds the report for one peer, limited to namespace unless it is empty.
func reportPeer(in input, namespace string) peerReport {
	p := in.peering
	r := peerReport{Name: p.Name, Inventory: stateCurrent, Namespaces: []namespaceReport{}}
	var inventory residency.Inventory
	err := json.Unmarshal([]byte(in.configMap[residency.InventoryKey]), &inventory)
	reason, action := in.staleReason()
	switch {
	case !in.found:
		r.Inventory = stateMissing
		reason, action = in.missingReason()
		r.warn(action, "there is no inventory, because %s", reason)
	case err != nil:
		r.Inventory = stateUnreadable
		inventory = residency.Inventory{}
		r.warn(in.controllerLogs(), "%s in ConfigMap %s/%s is not an inventory: %v", residency.InventoryKey,
			v1alpha1.SystemNamespace, v1alpha1.InventoryPrefix+p.Name, err)
	case reason != "":
		r.Inventory = stateStale
		r.warn(action, "the inventory of %s may be stale, because %s", inventory.ChangedAt.UTC().Format(time.RFC3339), reason)
	}

	r.ChangedAt = console.TimeOf(inventory.ChangedAt)
	for _, ns := range inventory.Namespaces {
		if namespace == "" || ns.Namespace == namespace {
			r.addNamespace(in, ns)
		}
	}

	if inventory.Omitted > 0 && (namespace == "" || len(r.Namespaces) == 0) {
		r.Omitted = inventory.Omitted
		r.warn("The provider's administrator can list them: they have the label "+v1alpha1.LabelOrigin,
			"the inventory is full and omits %s; those with violations are omitted last", console.Plural(r.Omitted, "namespace"))
	}

	// The Peering's status may list violations that a missing, stale or truncated inventory lacks.
	for _, v := range p.Status.Violations {
		listed := slices.ContainsFunc(r.Violations, func(have violation) bool { return have.Namespace == v.Namespace })
		if !listed && (namespace == "" || v.Namespace == namespace) {
			r.Violations = append(r.Violations, in.fromStatus(v))
		}
	}
	return r
}

// fromStatus converts a violation of a Peering's status, which counts only pods.
func (in input) fromStatus(v v1alpha1.Violation) violation {
	if v.Pods > 0 {
		return violation{v.Namespace, residency.Pod, int(v.Pods), nil, v.Message, in.remedy(v.Namespace, residency.Pod)}
	}
	return violation{v.Namespace, residency.Namespace, 1, nil, v.Message,
		"No running pod causes this. Check the namespace's label " + v1alpha1.LabelOffload + ", its annotation " + residency.Annotation + " and its PVCs"}
}

func (r *peerReport) warn(action, format string, args ...any) {
	r.Warnings = append(r.Warnings, console.JSONError{Message: fmt.Sprintf(format, args...), Action: action})
}

func (r *peerReport) addNamespace(in input, ns residency.NamespaceInventory) {
	if ns.Objects == nil {
		ns.Objects = map[residency.Kind]int{}
	}
	r.Namespaces = append(r.Namespaces, namespaceReport{ns.Namespace, ns.RemoteNamespace, ns.Objects})
	for _, v := range ns.Violations {
		r.Violations = append(r.Violations, violation{ns.Namespace, v.Kind, v.Count, v.Names, v.Message, in.remedy(ns.Namespace, v.Kind)})
	}
}

// staleReason returns why the controller cannot update the inventory and the suggested action, or empty strings if it
// can.
func (in input) staleReason() (reason, action string) {
	p := in.peering
	if in.controllerDown != "" {
		return "no controller is running (" + in.controllerDown + ")", "Check its pods: " +
			in.flags.Kubectl("-n", v1alpha1.SystemNamespace, "get pods")
	}

	for _, conditionType := range []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady} {
		c := meta.FindStatusCondition(p.Status.Conditions, conditionType)
		if c != nil && c.Status != metav1.ConditionTrue &&
			(c.Type == v1alpha1.ConditionAuthenticated || c.Reason == v1alpha1.ReasonUnreachable) {
			return fmt.Sprintf("the controller cannot reach the peer (%s is %s: %s)", c.Type, c.Status,
				c.Reason), "For the cause and its fix: " + in.flags.Spillway("status", "peering/"+p.Name)
		}
	}

	if in.isOlderController() {
		return "the controller version does not support inventories", "Upgrade it: " + in.flags.Spillway("upgrade")
	}
	return "", ""
}

func (in input) missingReason() (reason, action string) {
	reason, action = in.staleReason()
	if reason != "" {
		return reason, action
	}
	return "the controller has not written it yet", "Repeat the command in a few seconds. " + in.controllerLogs()
}

// isOlderController reports whether a controller without inventories wrote the status. Later ones set
// status.openServices.
func (in input) isOlderController() bool {
	p := in.peering
	return p.Spec.Borrow != nil && len(p.Status.Nodes) > 0 && p.Status.OpenServices == ""
}

// remedy returns the suggested action for removing forbidden objects of a kind from the peer.
func (in input) remedy(namespace string, kind residency.Kind) string {
	if kind == residency.PersistentVolumeClaim {
		return "Spillway never deletes a PVC. Copy its data elsewhere, and delete it in this cluster once no pod mounts it. To list the PVCs: " +
			in.flags.Kubectl("-n", namespace, "get pvc")
	}
	if kind == residency.Namespace { // the rule is invalid
		return "Correct its label or annotation: " + in.flags.Kubectl("edit namespace", namespace)
	}

	pods := in.flags.Kubectl("-n", namespace, "get pods -o wide")
	if nodes := in.peering.Status.Nodes; len(nodes) == 1 {
		pods = in.flags.Kubectl("-n", namespace, "get pods --field-selector", "spec.nodeName="+nodes[0].Name)
	}
	return "Running pods keep what they use. Restart or delete them; their replacements do not go to this peer. To list them: " + pods
}

// failure returns nil if every inventory is current and shows no violation.
func (r report) failure() error {
	var violating, unknown []string
	for _, p := range r.Peers {
		if len(p.Violations) > 0 {
			violating = append(violating, p.Name)
		}
		if p.Inventory != stateCurrent || (r.Namespace != "" && p.Omitted > 0) {
			unknown = append(unknown, p.Name)
		}
	}

	var problems []string
	if len(violating) > 0 {
		problems = append(problems, "data residency rules are violated in "+console.JoinNames(violating, 5))
	}
	if len(r.Mistakes) > 0 {
		problems = append(problems, "labels or annotations do not restrict as intended")
	}
	if r.Forbidden {
		problems = append(problems, "the audit is incomplete, because you may not read the inventories")
	}
	if len(unknown) > 0 {
		problems = append(problems, "the audit is incomplete for "+console.JoinNames(unknown, 5))
	}

	if len(problems) == 0 {
		return nil
	}
	return console.Problemf("See the report for the suggested actions.", "%s", strings.Join(problems, ", and "))
}
