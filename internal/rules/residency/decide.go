package residency

// Kind is a kind of resource that a peer can hold.
type Kind string

// Object kinds in lower case, plus Token and Traffic, which are not API kinds.
const (
	Pod                   Kind = "pod"
	Secret                Kind = "secret"
	ConfigMap             Kind = "configmap"
	Service               Kind = "service"
	EndpointSlice         Kind = "endpointslice"
	Ingress               Kind = "ingress"
	NetworkPolicy         Kind = "networkpolicy"
	PodDisruptionBudget   Kind = "poddisruptionbudget"
	PersistentVolumeClaim Kind = "persistentvolumeclaim"
	Namespace             Kind = "namespace"

	// Token is the Secret with the ServiceAccount tokens of one pod.
	Token Kind = "token"
	// Traffic is the packet filter's permission for the peer to reach the endpoints of the namespace at home.
	Traffic Kind = "traffic"
)

// Grant is what one namespace allows for one peer. Its maps are shared and must not be modified.
type Grant struct {
	// Rule is the namespace's data residency rule. It overrides the other fields.
	Rule Rule
	// Pods is true if an OffloadPolicy, a Migration or the namespace's label lets pods run in the peer.
	Pods bool
	// Services is true if pods of other namespaces that run in the peer may use the Services of this one.
	Services bool
	// ServicesIfActive is like Services, but holds only while the peer runs pods of this cluster or may do so. See
	// WithActive.
	ServicesIfActive bool
	// Uncertain is true if the grant depends on labels that the peer does not report at the moment.
	Uncertain bool
	// All holds the kinds of which every object is copied. None holds the kinds that are never copied.
	All, None map[string]bool
}

// WithActive resolves ServicesIfActive.
func (g Grant) WithActive(active bool) Grant {
	g.Services = g.Services || (g.ServicesIfActive && active)
	return g
}

// Object describes an object of the namespace to Decide.
type Object struct {
	Kind Kind
	// Wanted is true for a pod that its policy allows in the peer, and for a Secret, ConfigMap or token that such a pod
	// or a copied Ingress refers to. Other kinds are copied without a reference.
	Wanted bool
	// InUse is true if a pod running in the peer depends on the object. Every pod depends on the objects of its
	// namespace that are copied without a reference.
	InUse bool
	// Present is true if the peer has the object.
	Present bool
	// Disabled is true for a Secret or ConfigMap that is labelled to stay at home, and for a pod that refers to one.
	Disabled bool
	// OnlyIfWanted exempts the object from Grant.All.
	OnlyIfWanted bool
	// HasVolume is true for a pod whose volume is in the peer, and for the objects that such a pod refers to.
	HasVolume bool
}

// Action is what to do with an object in a peer.
type Action int

const (
	// Remove means that the peer must not have the object.
	Remove Action = iota
	// Retain means that an existing copy is kept, but no copy is created or updated.
	Retain
	// Sync means that the peer gets the object and its updates.
	Sync
)

// Decide returns the action for an object under a grant.
func Decide(g Grant, o Object) Action {
	if g.Rule.Mistyped && o.HasVolume {
		g.Rule = Rule{} // the pod can run nowhere else
	}

	granted := g.covers(o) && !o.Disabled && g.Rule.Verdict != Excluded
	certain := g.Rule.Verdict == Allowed && !g.Uncertain
	restricted := g.Rule.Verdict != Allowed || o.Disabled
	switch {
	case g.None[string(o.Kind)]:
		return Remove
	case granted && certain:
		return Sync
	case o.InUse && (!restricted || !o.Kind.isData()):
		return Sync
	case granted && o.Present && !o.Kind.isData():
		return Sync // stale endpoints would break the pods that use them
	case granted || o.InUse || o.Kind == PersistentVolumeClaim:
		return Retain
	}

	return Remove
}

// covers reports whether policies and labels send the object to the peer.
func (g Grant) covers(o Object) bool {
	switch o.Kind {
	case Pod, Token:
		return g.Pods && o.Wanted
	case Secret, ConfigMap:
		return g.Pods && (o.Wanted || (g.All[string(o.Kind)] && !o.OnlyIfWanted))
	case Service, EndpointSlice, Traffic, Namespace:
		return g.Pods || g.Services
	}
	return g.Pods
}

// isData reports whether a kind carries the data that a residency rule protects. The other kinds keep running pods
// working.
func (k Kind) isData() bool {
	return k == Pod || k == Secret || k == ConfigMap || k == Ingress
}
