package placement

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	inWest = "spillway-west"
	inEast = "spillway-east"
)

// summarize decides for a cluster with the peers east and west, whose nodes have a region but no host name, and returns
// "Action pod peer Reason" for each decision.
func summarize(burst v1alpha1.Burst, pods ...Pod) string {
	nodes := []*corev1.Node{localNode("home", "100"), virtualNode("east", "4"), virtualNode("west", "4")}
	delete(nodes[1].Labels, corev1.LabelHostname)
	delete(nodes[2].Labels, corev1.LabelHostname)
	nodes[1].Labels[corev1.LabelTopologyRegion] = "east"
	nodes[2].Labels[corev1.LabelTopologyRegion] = "west"

	policy := newPolicy(burst, "east", "west")
	policy.Repatriate = noon()
	var out []string
	for _, d := range Decide(Input{Now: noon(), Nodes: nodes, Pods: pods, Policies: []Policy{policy}}).Decisions {
		out = append(out, strings.Join(strings.Fields(string(d.Action)+" "+d.Pod.Name+" "+d.Peer+" "+d.Reason), " "))
	}
	return strings.Join(out, ", ")
}

// appPod is a steered pod of the burst policy whose label app is its name up to the dash.
func appPod(name string, options ...podOption) Pod {
	p := newPod(name, options...)
	p.Labels["app"], _, _ = strings.Cut(name, "-")
	p.Steered = true
	return p
}

func partnerOn(name, node string, options ...podOption) Pod {
	p := appPod(name, append(options, on(node))...)
	p.Policy = -1
	p.Steered = false
	return p
}

func tolerating(peer string) podOption {
	return func(p *Pod) {
		p.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpEqual, Value: peer}}
	}
}

func whenAllowed(p *Pod) {
	p.Policy = -1
	p.Spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
}

func whenAlways(p *Pod) {
	whenAllowed(p)
	p.PeersOnly = true
}

func termFor(app, key string) []corev1.PodAffinityTerm {
	return []corev1.PodAffinityTerm{{TopologyKey: key, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}}}
}

func withAffinity(app, key string) podOption {
	return func(p *Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: termFor(app, key)}}
	}
}

func withAntiAffinity(app, key string) podOption {
	return func(p *Pod) {
		if p.Spec.Affinity == nil {
			p.Spec.Affinity = &corev1.Affinity{}
		}
		p.Spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: termFor(app, key)}
	}
}

func withVolume(constraint volumes.Constraint, peer string) podOption {
	return func(p *Pod) { p.Volumes = volumes.Verdict{Constraint: constraint, Peer: peer, Message: "PVC data"} }
}

func withTopology(peer string) podOption {
	return func(p *Pod) {
		p.Volumes.Topologies = [][]corev1.TopologySelectorTerm{{{
			MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: v1alpha1.LabelPeer, Values: []string{peer}}},
		}}}
	}
}

func withZoneSpread(p *Pod) {
	p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{TopologyKey: corev1.LabelTopologyZone,
		WhenUnsatisfiable: corev1.DoNotSchedule}}
}

type constraintRow struct {
	burst v1alpha1.Burst
	pods  []Pod
	want  string
}

func runConstraintRows(t *testing.T, rows map[string]constraintRow) {
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			if got := summarize(row.burst, row.pods...); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

func threshold(pods int32) v1alpha1.Burst {
	return v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: &pods}}
}

func TestDecide_Volumes(t *testing.T) {
	pending := unschedulableFor(time.Minute)
	one := func(options ...podOption) []Pod { return []Pod{appPod("db-0", options...)} }
	ordinary := withVolume(volumes.CannotFollow, "")
	unknown := withVolume(volumes.Unknown,
		"")
	clone := withVolume(volumes.CloneInPeer, "west")
	runConstraintRows(t, map[string]constraintRow{
		"Burst, an ordinary PVC": {pods: one(ordinary, pending), want: "Wait db-0 KeptAtHome"},
		"Burst, a missing PVC":   {pods: one(unknown, pending)},
		"Burst, a volume in the second peer": {pods: one(withVolume(volumes.BoundInPeer, "west"), pending),
			want: "Overflow db-0 west NoRoomAtHome"},
		"Burst, a class for the second peer":   {pods: one(withTopology("west"), pending), want: "Overflow db-0 west NoRoomAtHome"},
		"Burst, a clone":                       {pods: one(clone, withGate), want: "Overflow db-0 west RequiresPeer"},
		"over the threshold, an ordinary PVC":  {threshold(0), one(ordinary, withGate), "Admit db-0 KeptAtHome"},
		"over the threshold, a volume at home": {threshold(0), one(withVolume(volumes.BoundAtHome, ""), withGate), "Admit db-0 KeptAtHome"},
		"over the threshold, a missing PVC":    {threshold(0), one(unknown, withGate), "Wait db-0 WaitingForPVC"},
		"over the threshold, a hard spread":    {threshold(0), one(withZoneSpread, withGate), "Admit db-0 NoPeerHasRoom"},
		"over the threshold, a resource claim": {
			threshold(0), one(withGate, func(p *Pod) { p.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "gpu"}} }),
			"Admit db-0 NoPeerHasRoom"},
		"Allowed, an ordinary PVC has appeared":           {pods: one(whenAllowed, ordinary, withGate), want: "Admit db-0 KeptAtHome"},
		"Allowed, a PVC of Spillway's class has appeared": {pods: one(whenAllowed, withGate), want: "Admit db-0 NoThreshold"},
		"Allowed, a clone":                                {pods: one(whenAllowed, clone, withGate), want: "Admit db-0 west RequiresPeer"},
		"Always, an ordinary PVC":                         {pods: one(whenAlways, ordinary, withGate), want: "Wait db-0 PVCCannotFollow"},
		"Always, a clone in another peer": {
			pods: one(whenAlways, clone, withGate, selecting(v1alpha1.LabelPeer, "east")), want: "Wait db-0 NoPeerHasRoom"},
		"Always, a volume in another peer": {
			pods: one(whenAlways, withVolume(volumes.BoundInPeer, "west"), pending, selecting(v1alpha1.LabelPeer, "east")),
			want: "Wait db-0 PVCCannotFollow"},
		"Always, a new pod with an ephemeral volume": {pods: one(whenAlways, withVolume(volumes.OrdinaryEphemeral, ""),
			createdAgo(time.Second))},
		"Always, one that stays unscheduled": {pods: one(whenAlways, withVolume(volumes.OrdinaryEphemeral, "")),
			want: "Wait db-0 PVCCannotFollow"},
		"a refusal does not apply to other pods of the same size": {
			pods: []Pod{appPod("db-0", withZoneSpread, pending), appPod("web-0", pending)},
			want: "Wait db-0 NoPeerHasRoom, Overflow web-0 east NoRoomAtHome"},
	})
}

func TestDecide_PodAffinity(t *testing.T) {
	const (
		host  = corev1.LabelHostname
		bound = "Bind web-0 west PodAffinity"
	)
	pending := unschedulableFor(time.Minute)
	toCache := withAffinity("cache", host)
	cache := partnerOn("cache-0", inWest)
	web := func(options ...podOption) Pod {
		return appPod("web-0", append([]podOption{whenAllowed, toCache, pending}, options...)...)
	}
	daemon := func(p *Pod) { p.OwnerReferences[0].Kind = "DaemonSet" }
	hostPort := func(p *Pod) { p.Spec.Containers = []corev1.Container{{Ports: []corev1.ContainerPort{{HostPort: 80}}}} }
	anyNamespace := func(p *Pod) {
		p.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].NamespaceSelector = &metav1.LabelSelector{}
	}
	unsteered := web()
	unsteered.Steered = false
	runConstraintRows(t, map[string]constraintRow{
		"the partner is in a peer":              {pods: []Pod{cache, web()}, want: bound},
		"by zone":                               {pods: []Pod{cache, web(withAffinity("cache", corev1.LabelTopologyZone))}, want: bound},
		"by a label that only local nodes have": {pods: []Pod{cache, web(withAffinity("cache", "rack"))}},
		"the partner is at home":                {pods: []Pod{partnerOn("cache-0", "home"), web()}},
		"there is no partner":                   {pods: []Pod{web()}},
		"the partner is terminating":            {pods: []Pod{partnerOn("cache-0", inWest, terminating), web()}},
		"the partner has no twin":               {pods: []Pod{partnerOn("cache-0", inWest, daemon), web()}},
		"the scheduler has not tried":           {pods: []Pod{cache, appPod("web-0", whenAllowed, toCache)}},
		"it preempts at home":                   {pods: []Pod{cache, web(func(p *Pod) { p.Status.NominatedNodeName = "home" })}},
		"it has another scheduler":              {pods: []Pod{cache, web(func(p *Pod) { p.Spec.SchedulerName = "volcano" })}},
		"no policy selects it":                  {pods: []Pod{cache, unsteered}},
		"it does not tolerate the peer":         {pods: []Pod{cache, web(tolerating("east"))}},
		"it selects another peer":               {pods: []Pod{cache, web(selecting(v1alpha1.LabelPeer, "east"))}},
		"it has a hard spread":                  {pods: []Pod{cache, web(withZoneSpread)}},
		"its PVC cannot follow":                 {pods: []Pod{cache, web(withVolume(volumes.CannotFollow, ""))}},
		"its volume is in another peer":         {pods: []Pod{cache, web(withVolume(volumes.BoundInPeer, "east"))}},
		"its class forbids the peer":            {pods: []Pod{cache, web(withTopology("east"))}},
		"its twin would lose the term":          {pods: []Pod{cache, web(anyNamespace)}},
		"a host port for one of two": {pods: []Pod{cache, web(hostPort),
			appPod("web-1", whenAllowed, toCache, pending, hostPort)}, want: bound},
		"a guard repels it": {pods: []Pod{cache,
			partnerOn("guard-0", inWest, withAntiAffinity("web", v1alpha1.LabelPeer)), web()}},
		"its anti-affinity to the peer": {pods: []Pod{cache, partnerOn("db-0", inWest),
			web(withAntiAffinity("db", v1alpha1.LabelPeer))}},
		"capacity for one of two": {pods: []Pod{cache, web(requesting("cpu", "2")),
			appPod("web-1", whenAllowed, toCache, pending, requesting("cpu", "2"))}, want: bound},
		"one pod for each host of a partner": {
			pods: []Pod{cache, web(withAntiAffinity("web", host)),
				appPod("web-1", whenAllowed, toCache, pending, withAntiAffinity("web", host))}, want: bound},

		"Burst chooses the partner's peer": {pods: []Pod{cache, appPod("web-0", toCache, pending)},
			want: "Overflow web-0 west NoRoomAtHome"},
		"Burst binds it after that": {pods: []Pod{cache,
			appPod("web-0", toCache, pending, requesting("cpu", "3"), sentTo("west", 0), tolerating("west"))}, want: bound},
		"Burst without a partner in a peer": {pods: []Pod{appPod("web-0", toCache, pending)}, want: "Wait web-0 NoPeerHasRoom"},
		"over the threshold, partner at home": {threshold(0),
			[]Pod{partnerOn("cache-0", "home"), appPod("web-0", toCache, withGate)}, "Admit web-0 NoPeerHasRoom"},
		"it stays with its partner": {pods: []Pod{cache, appPod("web-0", toCache, on(inWest), sentTo("west", time.Hour))}},
		"it follows its partner home": {
			pods: []Pod{partnerOn("cache-0", "home"), appPod("web-0", toCache, on(inWest), sentTo("west", time.Hour))},
			want: "ComeHome web-0 west Repatriated"},
	})
}

func TestDecide_SelfAffineGroup(t *testing.T) {
	self := withAffinity("web", corev1.LabelHostname)
	pending := unschedulableFor(time.Minute)
	runConstraintRows(t, map[string]constraintRow{
		"the first pod is left to the scheduler": {pods: []Pod{appPod("web-0", whenAllowed, self, withGate)},
			want: "Admit web-0 NoThreshold"},
		"home is full": {
			pods: []Pod{appPod("web-0", whenAllowed, self, pending, tolerating("west")), appPod("web-1", whenAllowed, self, pending)},
			want: "Bind web-0 west PodAffinity, Bind web-1 west PodAffinity"},
		"the group is at home and its host is full": {pods: []Pod{partnerOn("web-0", "home"), appPod("web-1", whenAllowed, self, pending)}},
		"the group is in a peer": {pods: []Pod{partnerOn("web-0", inWest),
			appPod("web-1", whenAllowed, self, withGate)}, want: "Admit web-1 west RequiresPeer"},
		"the same with Burst": {pods: []Pod{partnerOn("web-0", inWest), appPod("web-1", self, withGate)},
			want: "Overflow web-1 west RequiresPeer"},
		"the group is in the second region": {
			pods: []Pod{partnerOn("web-0", inWest),
				appPod("web-1", whenAllowed, withAffinity("web", corev1.LabelTopologyRegion), withGate)},
			want: "Admit web-1 west RequiresPeer"},
		"the group's peer is full": {
			pods: []Pod{partnerOn("web-0", inEast, requesting("cpu", "4")), appPod("web-1", whenAllowed, self, withGate)},
			want: "Wait web-1 NoPeerHasRoom"},
		"a threshold does not split it": {
			threshold(1), []Pod{appPod("web-0", self, withGate), appPod("web-1", self, withGate)},
			"Admit web-0 WithinThreshold, Admit web-1 NoPeerHasRoom"},
		"weights do not split it": {
			v1alpha1.Burst{Threshold: threshold(0).Threshold, Choose: v1alpha1.BurstWeighted},
			[]Pod{appPod("web-0", self, withGate), appPod("web-1", self, withGate)},
			"Overflow web-0 east OverThreshold, Overflow web-1 east RequiresPeer"},
	})
}
