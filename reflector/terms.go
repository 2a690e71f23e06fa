package reflector

import (
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// Terms are a peer's requirements for new twins. Existing twins are not changed.
type Terms struct {
	PriorityClass string               // priorityClassName of twins; may be empty
	Nodes         map[string]string    // labels of the nodes that twins may run on; empty for all
	Grace         int64                // maximum termination grace period in seconds; 0 for no limit
	Taints        []string             // taints that twins may tolerate, as KEY or KEY=VALUE
	Budgets       bool                 // home's PodDisruptionBudgets delay the peer's drains
	Readiness     bool                 // home's readiness gates apply at the peer too
	Namespaces    map[string]types.UID // UIDs of the tenant namespaces, by their names at the peer
}

// termsEnv adds the peer's terms to env.
func (s *remoteNamespace) termsEnv(env *translate.Env) {
	terms := s.pair.state.Load().Terms
	env.Terms = translate.Terms{
		PriorityClass: terms.PriorityClass, Nodes: terms.Nodes, Grace: terms.Grace, Taints: terms.Taints,
		Readiness: terms.Readiness, Namespace: terms.Namespaces[s.remote],
	}
}
