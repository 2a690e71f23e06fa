package reachability_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/internal/rules/reachability/reachabilitytest"
)

// TestPolicies_MeanTheSameAsOnOneCluster compares the verdicts on random policies and placements with those of one
// cluster. No copy admits more. Each stricter verdict has a warning that names the policy that causes it. The
// policies at home are the user's, so one that admits more can only have a warning too.
func TestPolicies_MeanTheSameAsOnOneCluster(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range uint64(200) {
		e := newClusterPair(seed)
		c := newComparison(t, e, e.randomPolicy("first"), e.randomPolicy("second"))
		for _, v := range c.verdicts() {
			outcomes[v.outcome()]++
			if v.outcome() == "looser in the peer" || (v.got != v.want && !c.isWarned(v)) {
				t.Fatalf("seed %d: %s\n%s", seed, v, strings.Join(c.texts, "\n"))
			}
		}
	}

	for _, outcome := range []string{"allowed", "denied", "stricter in the peer", "stricter at home", "looser at home"} {
		if outcomes[outcome] < 20 {
			t.Errorf("too few verdicts are %s: %v", outcome, outcomes)
		}
	}
}

// TestPolicies_CommonCopiesAreExact lists the policies for which a warning is not enough.
func TestPolicies_CommonCopiesAreExact(t *testing.T) {
	for name, rules := range map[string]string{
		"the API server's endpoint": "egress: [{to: [{ipBlock: {cidr: 192.0.2.10/32}}], ports: [{port: 6443}]}]",
		"the API server's port":     "egress: [{ports: [{port: 6443}]}]",
		"HTTPS":                     "egress: [{ports: [{port: 443}, {port: 8080}]}]",
		"from the pod CIDR":         "ingress: [{from: [{ipBlock: {cidr: 192.168.0.0/16}}]}]",
		"to the pod CIDR":           "egress: [{to: [{ipBlock: {cidr: 192.168.0.0/16}}], ports: [{port: http}]}]",
		"all but the pod CIDR":      "egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [192.168.0.0/16]}}]}]",
		"a named port":              "egress: [{to: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: http}]}]",
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(10) {
				c := newComparison(t, newClusterPair(seed), networkPolicy("shop", "policyTypes: [Ingress, Egress], "+rules))
				for _, v := range c.verdicts() {
					if v.subject.offloaded && v.got != v.want {
						t.Fatalf("seed %d: %s", seed, v)
					}
				}
			}
		})
	}
}

type comparison struct {
	*clusterPair
	texts             []string
	originals, copies cni
	snapshot          *reachability.Snapshot
}

func newComparison(t *testing.T, e *clusterPair, policies ...string) *comparison {
	t.Helper()
	api := reachabilitytest.API{Objects: append([]string{provider}, policies...)}
	snapshot, err := api.Load(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	c := &comparison{clusterPair: e, texts: policies, snapshot: snapshot}
	for _, text := range policies {
		c.originals = append(c.originals, parse[networkingv1.NetworkPolicy](t, text))
		c.copies = append(c.copies, e.copyOf(t, parse[networkingv1.NetworkPolicy](t, text)))
	}
	return c
}

// verdict is the decision of the policies of one pod on one connection.
type verdict struct {
	direction      networkingv1.PolicyType
	subject, other actor
	protocol       corev1.Protocol
	port           int32
	want, got      bool
}

func (v verdict) String() string {
	return fmt.Sprintf("%s of %s with %s at %s %d is %s", v.direction, v.subject.name, v.other.name, v.protocol, v.port, v.outcome())
}

func (v verdict) outcome() string {
	place := "at home"
	if v.subject.offloaded {
		place = "in the peer"
	}

	switch {
	case v.got && v.want:
		return "allowed"
	case v.got:
		return "looser " + place
	case v.want:
		return "stricter " + place
	}
	return "denied"
}

func (v verdict) isAllowed(policies cni, subject, other endpoint) bool {
	if v.direction == networkingv1.PolicyTypeIngress {
		return policies.allows(v.direction, connection{other, subject, v.protocol, v.port})
	}
	return policies.allows(v.direction, connection{subject, other, v.protocol, v.port})
}

// verdicts leaves out egress to nodes, which the packet filter drops whatever the policies say.
func (c *comparison) verdicts() []verdict {
	outside := at(nil, "203.0.113.9")
	targets := append(slices.Clone(c.pods), actor{name: "a public address", one: outside, home: outside, peer: outside})

	var out []verdict
	for _, subject := range c.pods {
		for _, other := range slices.Concat(targets, c.nodes) {
			out = append(out, c.decideAtEachPort(verdict{direction: networkingv1.PolicyTypeIngress, subject: subject, other: other})...)
		}
		for _, other := range targets {
			out = append(out, c.decideAtEachPort(verdict{direction: networkingv1.PolicyTypeEgress, subject: subject, other: other})...)
		}

		toAPI := verdict{direction: networkingv1.PolicyTypeEgress, subject: subject, other: c.api, protocol: corev1.ProtocolTCP, port: 6443}
		out = append(out, c.decide(toAPI))
	}
	return out
}

func (c *comparison) decideAtEachPort(v verdict) (out []verdict) {
	for _, v.protocol = range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
		for _, v.port = range []int32{443, 8080} {
			out = append(out, c.decide(v))
		}
	}
	return out
}

func (c *comparison) decide(v verdict) verdict {
	v.want = v.isAllowed(c.originals, v.subject.one, v.other.one)
	if !v.subject.offloaded {
		v.got = v.isAllowed(c.originals, v.subject.home, v.other.home)
		return v
	}

	dialed := v
	if v.other.name == c.api.name {
		dialed.port = 443 // that of the Service: only home's gateway chooses an endpoint
	}
	v.got = dialed.isAllowed(c.copies, v.subject.peer, v.other.peer)
	return v
}

// isWarned reports whether the move of either pod warns about a policy that explains the difference.
func (c *comparison) isWarned(v verdict) bool {
	var findings []reachability.Finding
	for _, a := range []actor{v.subject, v.other} {
		if a.offloaded {
			findings = append(findings, c.snapshot.Check([]*corev1.Pod{a.one.pod}, []string{"west"})...)
		}
	}

	for i, policy := range c.originals {
		alone := comparison{clusterPair: c.clusterPair, originals: c.originals[i : i+1], copies: c.copies[i : i+1]}
		namesPolicy := func(f reachability.Finding) bool { return strings.Contains(f.Problem, "/"+policy.Name+" ") }
		if alone.decide(v).outcome() == v.outcome() && slices.ContainsFunc(findings, namesPolicy) {
			return true
		}
	}
	return false
}

func TestCheck_Meaning(t *testing.T) {
	const podCIDR = "{ipBlock: {cidr: 192.168.0.0/16}}"
	from := func(namespace, peers string) string {
		return networkPolicy(namespace, "ingress: [{from: ["+peers+"]}]")
	}
	allBut := func(cidrs string) string { return from("shop", "{ipBlock: {cidr: 0.0.0.0/0, except: ["+cidrs+"]}}") }
	for name, row := range map[string]struct{ policy, other, want string }{
		"the pod CIDR":           {policy: from("shop", podCIDR), want: "Advisory:false"},
		"in another namespace":   {policy: from("data", podCIDR), want: "Advisory:true"},
		"under Cilium":           {policy: from("shop", podCIDR), other: ciliumNode},
		"with a selector":        {policy: from("shop", podCIDR+", "+webPods)},
		"with the peer's CIDR":   {policy: from("shop", podCIDR+", {ipBlock: {cidr: 100.70.0.0/16}}")},
		"a part of the pod CIDR": {policy: from("shop", "{ipBlock: {cidr: 192.168.3.0/24}}"), want: "Advisory:true"},
		"a tunnel address":       {policy: from("shop", "{ipBlock: {cidr: 192.168.3.0/32}}")},
		"all addresses":          {policy: allBut("")},
		"all but the pod CIDR":   {policy: allBut("192.168.0.0/16"), want: "add [100.70.0.0/16] to the exceptions"},
		"all but both pod CIDRs": {policy: allBut("192.168.0.0/16, 100.70.0.0/16")},
		"a label of the node": {policy: networkPolicy("shop", "podSelector: {matchLabels: {topology.kubernetes.io/zone: a}}"),
			want: "do not keep the label topology.kubernetes.io/zone"},
		"a label that Calico derives": {policy: networkPolicy("shop", "podSelector: {matchLabels: {projectcalico.org/serviceaccount: db}}"),
			want: "do not keep the label projectcalico.org/serviceaccount"},
		"labels with one provider":  {policy: from("shop", webPods)},
		"labels with two providers": {policy: from("shop", webPods), other: strings.Replace(provider, "west", "far", 1), want: "another peer"},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, reachabilitytest.API{Objects: []string{namespace, provider, row.policy, row.other}}, "", row.want)
		})
	}

	t.Run("for the owner of a namespace", func(t *testing.T) {
		api := reachabilitytest.API{Objects: []string{namespace, provider, from("shop", podCIDR)},
			Errors: map[string]int{"/apis/networking.k8s.io/v1/networkpolicies": http.StatusForbidden}}
		if s := expect(t, api, "", "by an ipBlock"); s.Incomplete() != "" {
			t.Error(s.Incomplete())
		}
	})
}
