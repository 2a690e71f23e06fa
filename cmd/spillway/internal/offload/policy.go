package offload

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	defaultName = "default"
	anyPeer     = "*"
)

// findPolicy returns the existing OffloadPolicy that the command updates, or nil if it has to create one.
func findPolicy(policies []*v1alpha1.OffloadPolicy, o options) (*v1alpha1.OffloadPolicy, error) {
	named := slices.IndexFunc(policies, func(p *v1alpha1.OffloadPolicy) bool { return p.Name == cmp.Or(o.name, defaultName) })
	same := slices.IndexFunc(policies, func(p *v1alpha1.OffloadPolicy) bool {
		return apiequality.Semantic.DeepEqual(&p.Spec.PodSelector, cmp.Or(o.selector, &metav1.LabelSelector{}))
	})
	switch {
	case o.name == "" && same >= 0:
		return policies[same], nil
	case named < 0:
		return nil, nil
	case o.name == "":
		return nil, console.Problemf("Add another policy with --name NAME, or change that one with --name "+defaultName+".",
			"the OffloadPolicy %s selects other pods", defaultName)
	}

	return policies[named], nil
}

// desiredPolicy returns existing, which may be nil, with the options applied.
func desiredPolicy(existing *v1alpha1.OffloadPolicy, o options) *v1alpha1.OffloadPolicy {
	p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: o.namespace, Name: cmp.Or(o.name, defaultName)}}
	if existing != nil {
		p = existing.DeepCopy()
	}

	spec := &p.Spec
	before := p.Spec.When
	spec.When = cmp.Or(o.when, before, v1alpha1.OffloadBurst)
	if o.selector != nil {
		spec.PodSelector = *o.selector
	}
	if o.peers != nil {
		spec.Peers = choosePeers(spec.Peers, o.peers)
	}

	switch {
	case spec.When != v1alpha1.OffloadBurst: // the API rejects the fields for bursts
		spec.Burst = nil
		for i := range spec.Peers {
			spec.Peers[i].Weight = nil
			spec.Peers[i].MaxPods = nil
			spec.Peers[i].MaxRequests = nil
		}
	case before != v1alpha1.OffloadBurst:
		spec.Burst = &v1alpha1.Burst{Wait: v1alpha1.BurstWaitIfCapacityExpected}
	}

	return p
}

// choosePeers returns the named peers, with the settings that they already have.
func choosePeers(existing []v1alpha1.PeerChoice, names []string) (peers []v1alpha1.PeerChoice) {
	for i, name := range names {
		if name == anyPeer {
			return nil
		}
		if slices.Contains(names[:i], name) {
			continue
		}

		kept := slices.DeleteFunc(slices.Clone(existing), func(c v1alpha1.PeerChoice) bool { return c.Name != name })
		if len(kept) == 0 {
			kept = []v1alpha1.PeerChoice{{Name: name}}
		}
		peers = append(peers, kept...)
	}

	return peers
}

// checkPeers returns an error if a name is not that of a peer from which the cluster borrows.
func checkPeers(names []string, peerings []*v1alpha1.Peering) error {
	var known []string
	for _, p := range peerings {
		if p.Spec.Borrow != nil {
			known = append(known, p.Name)
		}
	}

	for _, name := range names {
		if name != anyPeer && !slices.Contains(known, name) {
			return console.Problemf("It borrows from: "+cmp.Or(console.JoinNames(known, 10), "none")+".", "this cluster does not borrow from a peer %q", name)
		}
	}
	return nil
}

// manifestOf returns a policy without the fields that the cluster sets.
func manifestOf(p *v1alpha1.OffloadPolicy) *v1alpha1.OffloadPolicy {
	out := &v1alpha1.OffloadPolicy{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "OffloadPolicy"},
		ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name, Labels: p.Labels}, Spec: p.Spec,
	}
	for key, value := range p.Annotations {
		if key != corev1.LastAppliedConfigAnnotation && !strings.HasPrefix(key, v1alpha1.KeyPrefix) {
			metav1.SetMetaDataAnnotation(&out.ObjectMeta, key, value)
		}
	}
	return out
}
