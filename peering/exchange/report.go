package exchange

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A Service is imported only where its namespace exists, which the exporter cannot see. Each side therefore writes an
// import report: a ConfigMap that lists the namespaces it lacks and the exports it refuses.

const (
	// reportPrefix and the side form the name of an import report. Released versions read it.
	reportPrefix = "missing-"
	missingKey   = "namespaces.json"
	// refusedKey lists refused exports as NAMESPACE/NAME, at most maxRefusedNames. It is absent if there are none.
	refusedKey      = "refused.json"
	maxRefusedNames = 4000
)

// reportQueueKey is the key of the import report in the send queue. It names no Service.
func reportQueueKey() types.NamespacedName { return types.NamespacedName{} }

// lacksNamespace reports whether the peer's import report lists a namespace as missing.
func (s *peerSyncer) lacksNamespace(namespace string) bool {
	return s.reportContains(missingKey, namespace)
}

// refuses reports whether the peer's import report lists an export as refused.
func (s *peerSyncer) refuses(key types.NamespacedName) bool {
	return s.reportContains(refusedKey, key.String())
}

func (s *peerSyncer) reportContains(list, name string) bool {
	_, theirs := s.current().Place.sides()
	message, ok := s.messages.Get(s.current().Place.Namespace, reportPrefix+theirs)
	if !ok {
		return false
	}
	var names []string
	return json.Unmarshal([]byte(message.Data[list]), &names) == nil && slices.Contains(names, name)
}

// missingNamespaces returns the namespaces of the peer's exports that do not exist in this cluster.
func (s *peerSyncer) missingNamespaces() []string {
	p := s.current()
	out := []string{}
	_, theirs := p.Place.sides()
	for _, message := range s.messages.List() {
		name := serviceKey(message).Namespace
		if name == "" || message.Labels[v1alpha1.LabelExchange] != theirs || !s.exchangesNamespace(name) || slices.Contains(out, name) {
			continue
		}
		if _, exists := s.exchange.namespaces.Get("", name); !exists {
			out = append(out, name)
		}
	}

	slices.Sort(out)
	return out
}

// sendReport writes this cluster's import report. It does not create an empty one.
func (s *peerSyncer) sendReport(ctx context.Context) error {
	p := s.current()
	ours, _ := p.Place.sides()
	names, err := json.Marshal(s.missingNamespaces())
	if err != nil {
		return err
	}

	data := map[string]string{missingKey: string(names)}
	if refused, _ := s.quota.refusals(); len(refused) > 0 {
		text, err := json.Marshal(refused[:min(len(refused), maxRefusedNames)])
		if err != nil {
			return err
		}
		data[refusedKey] = string(text)
	}

	have, exists := s.messages.Get(p.Place.Namespace, reportPrefix+ours)
	upToDate := exists && maps.Equal(have.Data, data)
	nothingToReport := !exists && string(names) == "[]" && len(data) == 1
	if upToDate || nothingToReport {
		return nil
	}

	want := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: p.Place.Namespace, Name: reportPrefix + ours,
			Labels: map[string]string{v1alpha1.LabelExchange: ours}},
		Data: data,
	}

	messages := p.Place.Client.CoreV1().ConfigMaps(p.Place.Namespace)
	if exists {
		_, err = messages.Update(ctx, want, updateOptions())
	} else {
		_, err = messages.Create(ctx, want, createOptions())
	}
	if err != nil {
		return fmt.Errorf("report missing namespaces and refused exports to peer %s: %w", s.name, err)
	}
	return nil
}

// isReport reports whether a message is an import report.
func isReport(message *corev1.ConfigMap) bool { return strings.HasPrefix(message.Name, reportPrefix) }
