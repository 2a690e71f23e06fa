package admission

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/policy"
)

// maxPodWebhooks limits the number of pod webhooks, because the API server evaluates all of them for each new pod.
const maxPodWebhooks = 64

// maxConfigBytes bounds the selectors and namespace names in the webhook configuration. By default etcd accepts 1.5
// MiB, and each webhook also has a CA bundle and managed fields.
const maxConfigBytes = 768 << 10

// podMatch describes one pod webhook: it matches new pods by labels and namespace.
type podMatch struct {
	name       string
	pods       []metav1.LabelSelectorRequirement // empty matches all pods
	strict     bool                              // failurePolicy Fail
	namespaces []string                          // sorted
}

// podMatches returns the pod webhooks that the policies and Migrations need, sorted by name. They match no other pods,
// which therefore do not depend on Spillway. If the webhooks would be too many or too large, pod selectors are dropped:
// first in namespaces that fail open, then in all.
func (s *Server) podMatches(now time.Time) []podMatch {
	governed := maps.Clone(s.cfg.Policies.Governed())
	announced := s.announcedNamespaces(now)
	for _, namespace := range announced {
		governed[namespace] = s.cfg.Policies.Set(namespace)
	}

	var out []podMatch
	for _, keepSelectors := range []func(policy.Set) bool{
		func(policy.Set) bool { return true }, policy.Set.Strict, func(policy.Set) bool { return false },
	} {
		partitions := make(map[string][]policy.Partition, len(governed))
		for namespace, set := range governed {
			partitions[namespace] = []policy.Partition{{Strict: set.Strict()}}
			if keepSelectors(set) {
				partitions[namespace] = set.Partitions(slices.Contains(announced, namespace))
			}
		}

		out = groupPartitions(partitions)
		if len(out) <= maxPodWebhooks && estimateSize(out) <= maxConfigBytes {
			break
		}
	}

	return out
}

// estimateSize estimates the stored size of the selectors and namespace names, in bytes.
func estimateSize(matches []podMatch) int {
	size := 0
	for _, match := range matches {
		size += (&metav1.LabelSelector{MatchExpressions: match.pods}).Size()
		for _, namespace := range match.namespaces {
			size += len(namespace) + len(`"",`)
		}
	}
	return size
}

// groupPartitions merges namespaces with the same partition into one podMatch.
func groupPartitions(partitions map[string][]policy.Partition) []podMatch {
	byName := map[string]*podMatch{}
	for _, namespace := range slices.Sorted(maps.Keys(partitions)) {
		for _, n := range partitions[namespace] {
			match := podMatch{name: webhookName(n), pods: n.Pods, strict: n.Strict}
			if byName[match.name] == nil {
				byName[match.name] = &match
			}
			byName[match.name].namespaces = append(byName[match.name].namespaces, namespace)
		}
	}

	out := make([]podMatch, 0, len(byName))
	for _, match := range byName {
		out = append(out, *match)
	}

	slices.SortFunc(out, func(a, b podMatch) int { return cmp.Compare(a.name, b.name) })
	return out
}

// webhookName returns a webhook name that depends only on the partition's selector and failure policy.
func webhookName(n policy.Partition) string {
	name := "steer"
	if n.Strict {
		name = "steer-or-wait"
	}
	if len(n.Pods) > 0 {
		hash := fnv.New64a()
		fmt.Fprintf(hash, "%q", n.Pods)
		name += fmt.Sprintf("-%x", hash.Sum64())
	}
	return name + ".spillway.dev"
}
