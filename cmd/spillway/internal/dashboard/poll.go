package dashboard

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// polled holds the data that the dashboard lists periodically instead of watching it, because a watch would keep the
// metadata of all Secrets and ConfigMaps in memory.
type polled struct {
	mistakes  []peerings.Mistake
	handovers []*handover.Summary
}

// poll updates cache.polled until ctx is done. After an error it keeps the last result; the probe reports outages.
func (m *monitor) poll(ctx context.Context, s scope) {
	for delay := m.intervals.retry; wait(ctx, delay); {
		current := m.cache.snapshot()
		if current.loading {
			continue
		}
		delay = m.intervals.permissions
		if result, err := m.readPolled(ctx, s, current.peerings); err == nil {
			m.cache.update(func() { m.cache.polled = result })
		}
	}
}

func (m *monitor) readPolled(ctx context.Context, s scope, all []v1alpha1.Peering) (result polled, _ error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()

	namespaces := s.namespaces
	if namespaces == nil {
		namespaces = []string{metav1.NamespaceAll}
		for i := range all {
			summary, err := handover.Summarize(ctx, m.cluster, &all[i])
			if err != nil {
				return result, err
			}
			if summary != nil {
				result.handovers = append(result.handovers, summary)
			}
		}
	}

	for _, namespace := range namespaces {
		restrictions, err := peerings.ReadRestrictions(ctx, m.cluster, namespace)
		if err != nil {
			return result, err
		}
		result.mistakes = append(result.mistakes, restrictions.Mistakes...)
	}
	return result, nil
}
