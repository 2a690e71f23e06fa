package dashboard

import (
	"context"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
)

const (
	// maxNamespaces limits the namespaces that are watched one by one. Each takes six watches.
	maxNamespaces = 50
	// maxReviewedNamespaces limits the search for the user's namespaces. Each takes one or two access reviews.
	maxReviewedNamespaces = 500
	reviewWorkers         = 8
	searchTimeout         = time.Minute
)

// scope is the part of the cluster that the dashboard shows.
type scope struct {
	namespaces []string // sorted; nil means all
	truncated  bool     // the search has reached a limit
}

func (s scope) includes(namespace string) bool {
	return s.namespaces == nil || slices.Contains(s.namespaces, namespace)
}

// findScope returns the namespaces of --namespace, or else those whose pods the user may watch, or else the context's.
func (m *monitor) findScope(ctx context.Context) (scope, error) {
	if len(m.namespaces) > 0 {
		return scope{namespaces: m.namespaces}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	if allowed, err := m.mayWatchPods(ctx, metav1.NamespaceAll); allowed || err != nil {
		return scope{}, err
	}

	list, err := cluster.IgnoreForbidden(m.cluster.Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{Limit: maxReviewedNamespaces}))
	if list == nil {
		return scope{namespaces: []string{m.contextNamespace}}, err
	}

	candidates := []string{m.contextNamespace}
	for i := range list.Items {
		if name := list.Items[i].Name; name != m.contextNamespace {
			candidates = append(candidates, name)
		}
	}

	found, err := m.filterNamespaces(ctx, candidates)
	if len(found) == 0 {
		found = []string{m.contextNamespace}
	}
	return scope{slices.Sorted(slices.Values(found[:min(len(found), maxNamespaces)])), list.Continue != "" || len(found) > maxNamespaces}, err
}

// filterNamespaces returns the candidates in which the user may watch pods.
func (m *monitor) filterNamespaces(ctx context.Context, candidates []string) (found []string, err error) {
	allowed := make([]bool, len(candidates))
	errs := make([]error, len(candidates))
	workqueue.ParallelizeUntil(ctx, reviewWorkers, len(candidates), func(i int) { allowed[i], errs[i] = m.mayWatchPods(ctx, candidates[i]) })
	for i, name := range candidates {
		if errs[i] != nil {
			return nil, errs[i]
		}
		if allowed[i] {
			found = append(found, name)
		}
	}

	return found, ctx.Err()
}

func (m *monitor) mayWatchPods(ctx context.Context, namespace string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, m.intervals.probeTimeout)
	defer cancel()

	for _, verb := range []string{"list", "watch"} {
		denied, err := cluster.IsDenied(ctx, m.cluster, cluster.Permission{Verb: verb, Resource: resourcePods, Namespace: namespace})
		if denied || apierrors.IsForbidden(err) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}

	return true, nil
}
