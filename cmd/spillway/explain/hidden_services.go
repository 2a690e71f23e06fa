package explain

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// hiddenService is a Service in another namespace that a pod references and that pods in peers cannot resolve.
type hiddenService struct {
	Service   string `json:"service"`
	Namespace string `json:"namespace"`
	Where     string `json:"where"`         // where the pod references it
	Why       string `json:"why,omitempty"` // empty if labelling the namespace would share it
	// InProvider is true if the name resolves to a Service of the provider. It is nil if the provider was not asked.
	InProvider *bool `json:"inProvider,omitempty"`
}

// gatherHiddenServices finds the hidden Services of a pod that is or may be offloaded, and what else it lacks in peers.
func (f *podFacts) gatherHiddenServices(ctx context.Context, c *cluster.Cluster, live *state.Live) error {
	allowed, _ := f.namespaceAllowsOffload()
	staysHome := !allowed && f.peerName() == ""
	noProviders := f.peeringsListed && len(f.providers) == 0
	if staysHome || noProviders {
		return nil
	}

	targets := state.TargetsOf(cluster.Pointers(f.providers), cluster.Pointers(f.virtualNodes), f.isCandidatePeer)
	data := map[string]map[string]string{}
	configMaps, _ := translate.References(&f.pod.Spec)
	for _, name := range configMaps {
		// missing ConfigMaps are reported as dependencies
		if o, err := c.Kube.CoreV1().ConfigMaps(f.pod.Namespace).Get(ctx, name, metav1.GetOptions{}); err == nil {
			data[name] = o.Data
		}
	}

	f.hidden = state.HiddenServices(live, targets)
	if f.hidden != nil {
		f.hiddenServices = translate.ServiceRefs(f.pod.Namespace, &f.pod.Spec, data, f.hidden.Has)
	}

	f.gatherPortability(live, targets, data)
	return live.Err()
}

// gatherProviderServices finds out which hidden Services the provider has too. Twins then reach those.
func (f *podFacts) gatherProviderServices(ctx context.Context, provider *cluster.Cluster) {
	f.twin.ownServices = map[translate.ServiceRef]bool{}
	for _, ref := range f.hiddenServices {
		if _, err := provider.Kube.CoreV1().Services(ref.Namespace).Get(ctx, ref.Service, metav1.GetOptions{}); err == nil || apierrors.IsNotFound(err) {
			f.twin.ownServices[ref] = err == nil
		}
	}
}

// isCandidatePeer reports whether the pod runs on node or, if it is not offloaded, may be placed there.
func (f podFacts) isCandidatePeer(node policy.VirtualNode) bool {
	if name := f.peerName(); name != "" || f.namespace == nil {
		return name == node.Peer
	}
	return f.policies.Evaluate(f.namespace, f.pod, node).Refusal == ""
}

func (f podFacts) newHiddenService(ref translate.ServiceRef) hiddenService {
	m := hiddenService{Service: ref.Service, Namespace: ref.Namespace, Where: ref.Where}
	if f.hidden != nil {
		m.Why = f.hidden.Reason(ref.Namespace)
	}
	if exists, known := f.twin.ownServices[ref]; known {
		m.InProvider = &exists
	}
	return m
}

func (s PodReport) printHiddenServices(text *strings.Builder) {
	if len(s.HiddenServices) > 0 {
		fmt.Fprint(text, "\nServices that pods in peers do not reach\n")
	}

	for _, m := range s.HiddenServices {
		fmt.Fprintf(text, "  %-14s %-24s %s\n", "Service", m.Service+"."+m.Namespace, "referenced by "+m.Where)
		switch {
		case m.InProvider == nil:
			writeField(text, "", "the name does not resolve there, or resolves to the provider's Service if it has one of that name")
		case *m.InProvider:
			writeField(text, "", "the name resolves to the provider's own Service, not to the one at home")
		default:
			writeField(text, "", "the name does not resolve there")
		}

		if m.Why != "" {
			writeField(text, "", "%s", m.Why)
			continue
		}

		writeField(text, "", "to share it: %s", s.flags.WithContext(s.Context).Kubectl("label namespace", m.Namespace,
			v1alpha1.LabelOffload+"="+v1alpha1.OffloadServices))
	}
}
