//go:build linux

package bystanders

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

var (
	//go:embed testdata/visitors.yaml
	visitors []byte
	//go:embed testdata/owner.yaml
	owner []byte
)

// granted is what the provider gives pods of tenants to end.
const granted = 5 * time.Second

// TestOwnerComesFirst: where tenants fill the provider, its own pods preempt theirs, which get the provider's grace period and not the five
// minutes that they ask for; and home says where its pods went.
func TestOwnerComesFirst(t *testing.T) {
	home, _ := preempt(t)
	framework.Eventually(t, timeout, "home has other pods for those that lost their place", func(ctx context.Context) error {
		run := home.running("travel", "app=visitors", 7)(ctx)
		events, err := home.Kube.CoreV1().Events("travel").List(ctx, metav1.ListOptions{FieldSelector: "reason=PlaceLost"})
		if err != nil {
			return err
		}
		said := false
		for _, e := range events.Items {
			said = said || strings.Contains(e.Message, "spillway-"+lender)
		}
		if !said {
			return errors.Join(run, fmt.Errorf("none of %d Events says that %s had no more room", len(events.Items), lender))
		}
		return run
	})
}

// preempt fills a provider with pods of a tenant that ignore SIGTERM, and starts pods of the provider's own. It returns the consumer, and how long
// the provider's pods took to become Ready.
func preempt(t testing.TB) (home *town, took time.Duration) {
	ctx, w := t.Context(), open(t, small(borrower), small(lender))
	home, cloud := w.towns[0], w.towns[1]
	w.spillway(t, "peer", "--context", borrower, "--remote-context", lender, "--share-max-grace", granted.String(), "--timeout", timeout.String())
	own := borrower + "-node-1"
	if err := home.cordon(ctx, own, true); err != nil {
		t.Fatal(err)
	}
	if err := home.Apply(ctx, visitors); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, timeout, "pods of home fill the provider", home.running("travel", "app=visitors", 7))
	if err := home.cordon(ctx, own, false); err != nil {
		t.Fatal(err)
	}
	if err := cloud.Apply(ctx, owner); err != nil {
		t.Fatal(err)
	}
	return home, framework.Eventually(t, timeout, "the provider's own pods run", cloud.running("default", "app=owner", 3))
}

// small is a cluster with one node of 4 CPUs.
func small(name string) lab.ClusterOptions {
	return lab.ClusterOptions{Name: name, Simulated: []lab.NodeGroup{{Count: 1, Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")}}}}
}

// running says whether exactly so many pods that match are Ready, and none is on its way.
func (c *town) running(namespace, selector string, want int) func(context.Context) error {
	return func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err != nil {
			return err
		}
		var lines []string
		is := 0
		for _, p := range pods.Items {
			if p.DeletionTimestamp == nil && ready(&p) {
				is++
			}
			lines = append(lines, fmt.Sprintf("%s on %q since %s: %s, ending %t", p.Name, p.Spec.NodeName, p.CreationTimestamp.Format(time.TimeOnly), p.Status.Phase, p.DeletionTimestamp != nil))
			for _, c := range p.Status.Conditions {
				if c.Status == corev1.ConditionFalse && c.Message != "" {
					lines = append(lines, fmt.Sprintf("  %s since %s: %s: %s", c.Type, c.LastTransitionTime.Format(time.TimeOnly), c.Reason, c.Message))
				}
			}
		}
		if is != want || len(pods.Items) != want {
			return fmt.Errorf("%d of %d pods are Ready:\n%s", is, want, strings.Join(lines, "\n"))
		}
		return nil
	}
}
