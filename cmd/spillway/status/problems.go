package status

import (
	"fmt"
	"io"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Severities of a Problem.
const (
	SeverityError   = "error"
	SeverityWarning = "warning"
)

// failureTTL is how long a failed Migration or transfer is a Problem after it has finished.
const failureTTL = time.Hour

// Problem is something that needs the user's attention, with the suggested action if there is one.
type Problem struct {
	Severity string `json:"severity"`
	Subject  string `json:"subject"` // for example "Peering cloud"
	Message  string `json:"message"`
	Action   string `json:"action,omitempty"`

	prefix string // precedes Message in the text output
}

func newProblem(severity, subject, message, action string) Problem {
	return Problem{severity, subject, message, action, subject + ": "}
}

// Problems returns all problems of o.
func (o Overview) Problems() []Problem {
	all := slices.Concat(o.controllerProblems(), o.objectProblems(), o.serviceProblems())
	for _, b := range o.Bursts {
		if b.Unreachable != "" {
			all = append(all, newProblem(SeverityWarning, "OffloadPolicy "+b.Namespace+"/"+b.Name, console.Sentence(b.Unreachable), ""))
		}
	}

	for _, disk := range o.RetainedDisks {
		if disk.HeldBack != "" {
			all = append(all, newProblem(SeverityWarning, "VolumeTransfer "+disk.Transfer,
				fmt.Sprintf("The release of the retained disk of %s is held back: %s", disk, console.Sentence(disk.HeldBack)), ""))
		}
	}
	return all
}

func (o Overview) isRecent(t *metav1.Time) bool { return t != nil && o.now.Sub(t.Time) < failureTTL }

func (o Overview) installation() string { return "Spillway in " + o.Context }

// controllerProblems returns the problems that precede the table.
func (o Overview) controllerProblems() (all []Problem) {
	if !o.ControllerAlive && o.ControllerReason != "" {
		all = append(all, newProblem(SeverityError, o.installation(),
			fmt.Sprintf("No spillwayd controller is running in context %s (%s): the status below may be stale.", o.Context, o.ControllerReason),
			"Check that spillwayd is running: "+o.flags.ControllerLogs()))
	}
	if warning := cluster.SkewWarning(o.Version, o.ref()); warning != "" {
		all = append(all, newProblem(SeverityWarning, o.installation(), warning, ""))
	}
	return all
}

// handoverProblems returns the handed-over workloads that exist at home again.
func (o Overview) handoverProblems() (all []Problem) {
	for _, summary := range o.Handovers {
		for _, w := range summary.Recreated {
			severity := SeverityWarning
			if w.Replicas > 0 && slices.Contains(summary.Unfenced, w.Namespace) {
				severity = SeverityError
			}

			message, action := w.Describe(summary.Peering, o.ref())
			all = append(all, newProblem(severity, string(w.Kind)+" "+w.Namespace+"/"+w.Name, message, action))
		}
	}
	return all
}

// objectProblems returns the problems that end the text output.
func (o Overview) objectProblems() (all []Problem) {
	all = slices.Concat(o.DeletedTwins, o.DownPods, o.FailingPods, o.handoverProblems())
	for _, b := range o.Bursts {
		if b.Stalled {
			all = append(all, newProblem(SeverityWarning, "OffloadPolicy "+b.Namespace+"/"+b.Name,
				"The burst is stalled: "+console.Sentence(b.stalledMessage),
				"For the reasons of one pod: "+o.flags.Spillway("explain", "pod/NAME", "-n", b.Namespace)))
		}
	}

	for _, r := range o.Policies {
		all = append(all, newProblem(SeverityError, "OffloadPolicy "+r.Namespace+"/"+r.Name, console.Sentence(r.Message), r.Action))
	}

	for _, r := range o.Unreadable {
		all = append(all, r.problem(o.ref()))
	}

	for _, r := range o.Peerings {
		all = append(all, r.problems(o.flags)...)
	}

	for _, n := range o.Notes {
		all = append(all, newProblem(SeverityWarning, o.installation(), console.Sentence(n.Message), console.Sentence(n.Action)))
	}
	return append(all, o.Failures...)
}

// problems returns the conditions of r that are not True, its violations and its notes.
func (r PeeringRow) problems(ref cluster.KubeconfigRef) (all []Problem) {
	add := func(severity, message, action string) {
		all = append(all, Problem{severity, "Peering " + r.Name, message, action, r.Name + ": "})
	}
	for _, t := range r.Troubles {
		severity := SeverityError
		if r.inactive || r.Removing || t.Reason == v1alpha1.ReasonStarting || t.Status != string(metav1.ConditionFalse) {
			severity = SeverityWarning
		}
		add(severity, describeCondition(t.Condition, t.Status, t.Reason, t.Message), console.Sentence(t.Action))
	}

	for _, v := range r.Violations {
		pods := ""
		if v.Pods > 0 {
			pods = " with " + console.Plural(int(v.Pods), "running pod")
		}
		add(SeverityError, fmt.Sprintf("namespace %s violates a data residency rule%s: %s", v.Namespace, pods, console.Sentence(v.Message)),
			console.Sentence(v.Action))
	}

	if len(r.Violations) >= v1alpha1.MaxViolations {
		add(SeverityWarning, fmt.Sprintf("only the first %d namespaces with violations are shown.", v1alpha1.MaxViolations),
			"For all: "+ref.Spillway("audit", r.Name)+".")
	}

	for _, n := range r.Notes {
		add(SeverityWarning, console.Sentence(n.Message), console.Sentence(n.Action))
	}
	return all
}

func (o Overview) serviceProblems() (all []Problem) {
	for _, p := range o.ServiceProblems {
		all = append(all, newProblem(SeverityWarning, p.Kind+" "+p.Namespace+"/"+p.Name,
			describeCondition(p.Condition, p.Status, p.Reason, p.Message),
			"For details: "+o.ref().Spillway("explain", "service/"+p.Name, "-n", p.Namespace)))
	}
	return all
}

func describeCondition(conditionType, status, reason, message string) string {
	return fmt.Sprintf("%s is %s (%s): %s", conditionType, status, reason, console.Sentence(console.OrDash(message)))
}

func printProblems(w io.Writer, problems []Problem) {
	for _, p := range problems {
		fmt.Fprintf(w, "\n%s%s\n", p.prefix, p.Message)
		if p.Action != "" {
			fmt.Fprintf(w, "  → %s\n", p.Action)
		}
	}
}
