//go:build linux

package observe

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkWatches counts the consumer's watches at the peer. Empty namespaces add none, and a Service adds one.
func (f *fixture) checkWatches() {
	const empty = 5
	f.expectWatches("pods in one namespace", 1, map[string]float64{"pods": 1, "events": 1})
	for i := range empty {
		_, err := f.home.CoreV1().Namespaces().Create(f.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: fmt.Sprintf("empty-%d", i), Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled},
		}}, metav1.CreateOptions{})
		f.must(err)
	}

	f.expectWatches("more namespaces are open", 1+empty, map[string]float64{"pods": 1, "events": 1})
	_, err := f.home.CoreV1().Services("empty-0").Create(f.Context(), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}},
	}, metav1.CreateOptions{})
	f.must(err)
	f.expectWatches("one of them has a Service", 1+empty, map[string]float64{"pods": 1, "events": 1, "services": 1})
}

// expectWatches waits until that many tenant namespaces were listed, and they have exactly these watches by resource.
func (f *fixture) expectWatches(when string, namespaces float64, want map[string]float64) {
	f.Helper()
	f.must(framework.PollUntil(f.Context(), timeout, func(ctx context.Context) error {
		got, err := f.scrape(ctx, framework.East)
		if err != nil {
			return err
		}

		lists := map[string]string{"cluster": "peer", "verb": "list", "resource": "ingresses", "code": "200"}
		if n := sum(got, "spillway_api_requests_total", lists); n < namespaces {
			return fmt.Errorf("%s: %v of %v tenant namespaces were listed", when, n, namespaces)
		}

		total := 1.0 // the peering itself has one watch
		for resource, n := range want {
			total += n
			if open := sum(got, "spillway_api_watches", map[string]string{"cluster": "peer", "resource": resource}); open != n {
				return fmt.Errorf("%s: %v watches of %s at the peer, want %v", when, open, resource, n)
			}
		}

		if open := sum(got, "spillway_api_watches", map[string]string{"cluster": "peer"}); open != total {
			return fmt.Errorf("%s: %v watches at the peer, want %v: %v", when, open, total, got["spillway_api_watches"].GetMetric())
		}
		return nil
	}))
}
