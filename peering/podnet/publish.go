package podnet

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Publisher writes the pod CIDRs to a ConfigMap, keyed by node name, which only gateways read. It is not safe for
// concurrent use.
type Publisher struct {
	Client kubernetes.Interface

	published map[string]string // the data last written; nil if unknown
}

// Publish updates the ConfigMap if the CIDRs have changed. It leaves the ConfigMap empty if spec.podCIDRs covers all
// pods.
func (p *Publisher) Publish(ctx context.Context, n Network) error {
	data := map[string]string{}
	if n.EffectiveSource() != PodCIDRs {
		data = format(n.Nodes)
	}
	if p.published != nil && maps.Equal(p.published, data) {
		return nil
	}

	name := v1alpha1.PodsConfigMap
	if _, err := p.Client.CoreV1().ConfigMaps(v1alpha1.SystemNamespace).Apply(ctx,
		coreac.ConfigMap(name, v1alpha1.SystemNamespace).WithData(data),
		metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}); err != nil {
		return fmt.Errorf("publish pod CIDRs in ConfigMap %s: %w", name, err)
	}

	p.published = data
	return nil
}

func format(nodes map[string][]netip.Prefix) map[string]string {
	out := map[string]string{}
	for node, cidrs := range nodes {
		texts := make([]string, len(cidrs))
		for i, cidr := range cidrs {
			texts[i] = cidr.String()
		}
		out[node] = strings.Join(texts, " ")
	}
	return out
}

// Parse parses one node's entry in the ConfigMap.
func Parse(text string) []netip.Prefix { return prefixes(strings.Fields(text)) }
