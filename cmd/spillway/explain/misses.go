package explain

import (
	"context"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// missed is a Service of another namespace that a pod names, and that pods in peers do not find.
type missed struct {
	Service   string `json:"service"`
	Namespace string `json:"namespace"`
	Where     string `json:"where"`         // the pod names it
	Why       string `json:"why,omitempty"` // what hides it; empty if the namespace's label would open it
}

// gatherCalls finds them, for a pod that is in a peer or may go to one.
func (f *podFacts) gatherCalls(ctx context.Context, c *cluster.Cluster) error {
	if allowed, _ := f.mayLeave(); !allowed && f.peerName() == "" || f.peeringsRead && len(f.borrowing) == 0 {
		return nil
	}
	hidden, err := peerings.HiddenServices(ctx, c, peerings.TargetsOf(f.borrowing, f.virtual, f.runsOrMayRun))
	if err != nil {
		return cluster.WrapError(c, "list the Services of other namespaces", err)
	}
	if hidden == nil {
		return nil
	}
	data := map[string]map[string]string{}
	configMaps, _ := translate.References(&f.pod.Spec)
	for _, name := range configMaps {
		if o, err := c.Kube.CoreV1().ConfigMaps(f.pod.Namespace).Get(ctx, name, metav1.GetOptions{}); err == nil { // what it needs is told elsewhere
			data[name] = o.Data
		}
	}
	f.calls, f.hidden = translate.ServiceRefs(f.pod.Namespace, &f.pod.Spec, data, hidden.Has), hidden
	return nil
}

// runsOrMayRun reports whether the pod is in a peer or, if it is in none, may go there.
func (f podFacts) runsOrMayRun(at policy.VirtualNode) bool {
	if name := f.peerName(); name != "" || f.namespace == nil {
		return name == at.Peer
	}
	return f.policies.Evaluate(f.namespace, f.pod, at).Refusal == ""
}

func (f podFacts) missed(call translate.ServiceRef) missed {
	m := missed{Service: call.Service, Namespace: call.Namespace, Where: call.Where}
	if f.hidden != nil {
		m.Why = f.hidden.Why(call.Namespace)
	}
	return m
}

func (s Story) printMisses(text *strings.Builder) {
	if len(s.Misses) > 0 {
		fmt.Fprint(text, "\nNot found in peers\n")
	}
	for _, m := range s.Misses {
		fmt.Fprintf(text, "  %-14s %-24s %s\n", "Service", m.Service+"."+m.Namespace, "named by "+m.Where)
		if m.Why != "" {
			line(text, "", "%s", m.Why)
			continue
		}
		line(text, "", "to change that: %s", s.flags.WithContext(s.Context).Kubectl("label namespace", m.Namespace, v1alpha1.LabelOffload+"="+v1alpha1.OffloadServices))
	}
}
