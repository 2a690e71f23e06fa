//go:build linux

package pools

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// poolLabel tells the pools of a scenario apart on the provider's nodes.
const poolLabel = "pool"

// pool describes a pool, on both sides.
type pool struct {
	name   string // at most 6 characters
	nodes  nodes  // those that exist at first
	grows  string // the fields of share.pools[].grows
	labels map[string]string
}

// place is a virtual node.
type place struct {
	node string
	name string // as in messages
}

func (c *cluster) patchPeering(ctx context.Context, name string, kind types.PatchType, patch string) error {
	data, err := yaml.YAMLToJSON([]byte(patch))
	if err == nil {
		_, err = c.Peerings.Patch(ctx, name, kind, data, metav1.PatchOptions{})
	}
	return err
}

// updatePeering changes the Peering of cluster c with another one.
func (s *scenario) updatePeering(c, with *cluster, change func(*v1alpha1.PeeringSpec)) {
	s.Helper()
	c.peerings.Lock()
	defer c.peerings.Unlock()

	backoff := retry.DefaultRetry
	backoff.Steps = 50 // Spillway writes the status
	s.must(retry.RetryOnConflict(backoff, func() error {
		p, err := c.Peerings.Get(s.ctx, with.Name(), metav1.GetOptions{})
		if err == nil {
			change(&p.Spec)
			_, err = c.Peerings.Update(s.ctx, p, metav1.UpdateOptions{})
		}
		return err
	}))
}

// lend offers nodes of the provider to the scenario's pods: as a pool, unless the provider has none.
func (s *scenario) lend(n nodes) place {
	s.Helper()
	if s.provider != s.plain && s.provider != s.old {
		return s.addPool(s.provider, pool{name: "nodes", nodes: n})
	}
	s.addNodes(s.provider, n)
	return s.borrowAll(n.count * n.cpu)
}

// borrowAll lets the scenario's pods use the provider's own virtual node, and waits until it has this many CPUs.
func (s *scenario) borrowAll(cpu int) place {
	s.Helper()
	s.updatePeering(s.consumer, s.provider, func(spec *v1alpha1.PeeringSpec) { spec.Borrow.Labels = map[string]string{caseLabel: s.ns} })
	at := place{node: "spillway-" + s.provider.Name(), name: s.provider.Name()}
	s.awaitOffer(at, cpu)
	return at
}

// sharePool adds a pool to a provider's share until the test ends, and returns it.
func (s *scenario) sharePool(provider *cluster, p pool) v1alpha1.SharedPool {
	s.Helper()
	shared := v1alpha1.SharedPool{Name: s.ns + "-" + p.name, NodeSelector: map[string]string{caseLabel: s.ns, poolLabel: p.name}}
	if p.nodes.tainted {
		shared.Taints = []string{gpu}
	}
	if p.grows != "" {
		shared.Grows = decode(&v1alpha1.PoolGrowth{}, "{"+p.grows+"}")
	}

	s.addPoolNodes(provider, p.name, p.nodes)
	s.updatePeering(provider, s.consumer, func(spec *v1alpha1.PeeringSpec) { spec.Share.Pools = append(spec.Share.Pools, shared) })
	s.Cleanup(func() {
		s.updatePeering(provider, s.consumer, func(spec *v1alpha1.PeeringSpec) {
			spec.Share.Pools = slices.DeleteFunc(spec.Share.Pools, func(p v1alpha1.SharedPool) bool { return p.Name == shared.Name })
		})
	})
	return shared
}

func (s *scenario) addPoolNodes(provider *cluster, pool string, n nodes) {
	s.Helper()
	labels := map[string]string{poolLabel: pool}
	maps.Copy(labels, n.labels)
	n.labels = labels
	if n.count > 0 {
		s.addNodes(provider, n)
	}
}

// borrowPool adds a pool to the consumer's Peering until the test ends.
func (s *scenario) borrowPool(provider *cluster, name string, labels map[string]string) place {
	s.Helper()
	borrowed := v1alpha1.BorrowedPool{Name: name, Labels: map[string]string{caseLabel: s.ns}}
	maps.Copy(borrowed.Labels, labels)
	at := place{name: "pool " + name + " of " + provider.Name()}
	s.updatePeering(s.consumer, provider, func(spec *v1alpha1.PeeringSpec) {
		spec.Borrow.Pools = append(spec.Borrow.Pools, borrowed)
		at.node = v1alpha1.PoolNodeOf(provider.Name(), spec.Borrow, name)
	})
	s.Cleanup(func() {
		s.updatePeering(s.consumer, provider, func(spec *v1alpha1.PeeringSpec) {
			spec.Borrow.Pools = slices.DeleteFunc(spec.Borrow.Pools, func(p v1alpha1.BorrowedPool) bool { return p.Name == name })
		})
	})
	return at
}

// addPool shares and borrows a pool, and waits until its virtual node offers all of it.
func (s *scenario) addPool(provider *cluster, p pool) place {
	s.Helper()
	shared := s.sharePool(provider, p)
	cpu := p.nodes.count * p.nodes.cpu
	if shared.Grows != nil {
		cpu = int(shared.Grows.UpTo.Cpu().Value())
	}
	at := s.borrowPool(provider, shared.Name, p.labels)
	s.awaitOffer(at, cpu)
	return at
}

// awaitOffer waits until a virtual node accepts the scenario's pods and has this many CPUs.
func (s *scenario) awaitOffer(at place, cpu int) (node *corev1.Node) {
	s.Helper()
	s.eventually(fmt.Sprintf("%s offers %d CPUs", at.name, cpu), func(ctx context.Context) (err error) {
		if node, err = s.consumer.Kube.CoreV1().Nodes().Get(ctx, at.node, metav1.GetOptions{}); err != nil {
			return err
		}
		if got := node.Status.Allocatable.Cpu(); got.CmpInt64(int64(cpu)) != 0 || node.Labels[caseLabel] != s.ns {
			return fmt.Errorf("node %s has %s CPUs and the labels %v", at.node, got, node.Labels)
		}
		return checkUsable(node)
	})
	return node
}
