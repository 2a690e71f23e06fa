package policy

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withGap adds a network policy for all pods, and the peers east and west.
func withGap(s Set, accepting ...string) Set {
	peerings := []*v1alpha1.Peering{peeringInRegion("east", ""), peeringInRegion("west", "")}
	for _, p := range peerings {
		if slices.Contains(accepting, p.Name) {
			p.Spec.Borrow.AcceptUnenforcedPolicies = []string{"walls"}
		}
	}
	return s.WithCNIPolicies(shopNamespace(v1alpha1.OffloadEnabled, ""), peerings, []cnipolicy.Policy{cnipolicy.Unreadable("walls")})
}

// placesOf returns the places whose node passes a test.
func placesOf(allows func(*corev1.Node) bool) string {
	var places []string
	for _, place := range []string{"home", "east", "west"} {
		node := &corev1.Node{}
		node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		if place != "home" {
			node.Labels = map[string]string{v1alpha1.LabelPeer: place, v1alpha1.LabelPeerPrefix + place: "true"}
		}
		if allows(node) {
			places = append(places, place)
		}
	}
	return strings.Join(places, " ")
}

func TestGap_SteerAgreesWithCheck(t *testing.T) {
	onlyWest := setWithPeers(v1alpha1.OffloadAlways, "west")
	migrated := withMigrations(migration("web", "", "west", v1alpha1.MigrationCompleted, 100))
	for name, row := range map[string]struct {
		set  Set
		want string
	}{
		"only the label":            {withGap(Set{}), "home"},
		"Always":                    {withGap(setWhen(v1alpha1.OffloadAlways)), "home"},
		"Always, one accepts":       {withGap(setWhen(v1alpha1.OffloadAlways), "east"), "east"},
		"Always, another accepts":   {withGap(onlyWest, "east"), "home"},
		"Allowed, one accepts":      {withGap(setWhen(v1alpha1.OffloadAllowed), "west"), "home west"},
		"Burst":                     {withGap(setWhen(v1alpha1.OffloadBurst)), "home"},
		"migrated, another accepts": {withGap(migrated, "east"), "home"},
		"migrated and accepted":     {withGap(migrated, "west"), "west"},
		"on the way home":           {withGap(withMigrations(migration("web", "west", "", v1alpha1.MigrationMoving, 50))), "home"},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: webPod()}
			pod.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
			checked := placesOf(func(n *corev1.Node) bool { return row.set.Check(nil, pod, n).Cause == fit.None })

			pod = admitted(row.set, pod)
			if steered := placesByAffinity(pod); checked != row.want || steered != row.want {
				t.Errorf("Check allows %q and Steer %q, want %q", checked, steered, row.want)
			}
			if row.set.Outdated(pod) {
				t.Error("a new pod is outdated, and would be replaced forever")
			}
			if v := row.set.Evaluate(namespace(v1alpha1.OffloadEnabled), pod, VirtualNode{Peer: "west"}); v.Refusal != "" {
				t.Errorf("a running pod would be a misfit: %s", v.Refusal)
			}
		})
	}
}

func placesByAffinity(pod *corev1.Pod) string {
	return placesOf(func(n *corev1.Node) bool {
		matches, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(n)
		return matches
	})
}

func TestGap_BurstFollowsAcceptance(t *testing.T) {
	burst := setWhen(v1alpha1.OffloadBurst)
	sets := []Set{withGap(burst), withGap(burst, "east"), withGap(burst, "east", "west")}
	for i, before := range sets {
		for j, now := range sets {
			if got := now.Outdated(admitted(before, &corev1.Pod{ObjectMeta: webPod()})); got != (i != j) {
				t.Errorf("from %d to %d accepting peers: outdated %t", i, j, got)
			}
		}
	}

	if got := placesByAffinity(admitted(sets[1], &corev1.Pod{ObjectMeta: webPod()})); got != "home east" {
		t.Errorf("the placer may choose %q", got)
	}
}

func TestGap_Exemptions(t *testing.T) {
	set := withGap(withTransfer(setWhen(v1alpha1.OffloadAlways), v1alpha1.TransferCopying))
	for name, row := range map[string]struct {
		pod           *corev1.Pod
		refused, kept bool
	}{
		"a volume in the peer": {pod: podMounting("west")},
		"a transferred volume": {pod: podMounting("moved")},
		"a mover":              {pod: moverMounting("new", "t")},
		"a mover of nothing":   {moverMounting("new", "other"), true, true},
		"no volume yet":        {podMounting("new"), true, true},
		"during a switch":      {podMounting("held"), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			refusal := set.GapRefusal(row.pod, "west")
			if kept := set.WhyKept(row.pod); (refusal != "") != row.refused || (kept != "") != row.kept {
				t.Errorf("refusal %q, kept %q", refusal, kept)
			}
			if pod := admitted(set, row.pod); set.Outdated(pod) || slices.Contains(avoidedPeers(pod), "west") {
				t.Errorf("the pod is outdated, or avoids west: %+v", pod)
			}
		})
	}
}

func TestGap_ExistingPeeringOnlyWarns(t *testing.T) {
	p := peeringInRegion("west", "")
	p.Status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-west"}}
	build := func() Set {
		return Set{}.WithCNIPolicies(shopNamespace(v1alpha1.OffloadEnabled, ""), []*v1alpha1.Peering{p}, []cnipolicy.Policy{cnipolicy.Unreadable("walls")})
	}
	if gap := build().Gap(&corev1.Pod{}, "west"); gap.Blocks() || gap.Message() == "" || !build().Empty() {
		t.Errorf("the gap blocks, is silent, or needs the webhook: %+v", gap)
	}

	p.Spec.Borrow.AcceptUnenforcedPolicies = []string{}
	if !build().Gap(&corev1.Pod{}, "west").Blocks() {
		t.Error("an empty list accepts the gap")
	}
}
