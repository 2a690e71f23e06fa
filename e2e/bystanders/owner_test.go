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
	preemptedWorkload []byte
	//go:embed testdata/owner.yaml
	providerWorkload []byte
)

// maxGrace is the provider's limit on the termination grace period of tenant pods.
const maxGrace = 5 * time.Second

// TestOwnerComesFirst checks that a provider's own pods preempt the tenant pods that fill it. Those get the provider's
// grace period instead of the five minutes that they request, and home records an Event that names the virtual node.
func TestOwnerComesFirst(t *testing.T) {
	home, _ := preempt(t)
	framework.Eventually(t, timeout, "home has replaced the preempted pods", func(ctx context.Context) error {
		readyErr := home.checkReady("travel", "app=visitors", 7)(ctx)
		events, err := home.Kube.CoreV1().Events("travel").List(ctx, metav1.ListOptions{FieldSelector: "reason=DisruptedAtProvider"})
		if err != nil {
			return err
		}

		found := false
		for _, e := range events.Items {
			found = found || strings.Contains(e.Message, "spillway-"+providerName)
		}

		if !found {
			return errors.Join(readyErr, fmt.Errorf("none of %d Events says that %s has preempted a pod", len(events.Items), providerName))
		}
		return readyErr
	})
}

// preempt fills a provider with tenant pods that ignore SIGTERM, and then starts the provider's own pods. It returns
// the consumer, and how long the provider's pods took to become Ready.
func preempt(t testing.TB) (home *cluster, took time.Duration) {
	ctx := t.Context()
	f := newFixture(t, smallCluster(consumerName), smallCluster(providerName))
	home = f.clusters[0]
	cloud := f.clusters[1]
	f.spillway(t, "peer", "--context", consumerName, "--remote-context", providerName, "--share-max-grace",
		maxGrace.String(), "--timeout", timeout.String())

	homeNode := consumerName + "-node-1"
	if err := home.cordon(ctx, homeNode, true); err != nil {
		t.Fatal(err)
	}
	if err := home.Apply(ctx, preemptedWorkload); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, timeout, "pods of home fill the provider", home.checkReady("travel", "app=visitors", 7))
	if err := home.cordon(ctx, homeNode, false); err != nil {
		t.Fatal(err)
	}
	if err := cloud.Apply(ctx, providerWorkload); err != nil {
		t.Fatal(err)
	}
	return home, framework.Eventually(t, timeout, "the provider's own pods run", cloud.checkReady("default", "app=owner", 3))
}

// smallCluster returns a cluster with one node of 4 CPUs.
func smallCluster(name string) lab.ClusterOptions {
	return lab.ClusterOptions{Name: name,
		Simulated: []lab.NodeGroup{{Count: 1, Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4")}}}}
}

// checkReady returns a check that exactly want pods match the selector, all of them Ready and none terminating.
func (c *cluster) checkReady(namespace, selector string, want int) func(context.Context) error {
	return func(ctx context.Context) error {
		pods, err := c.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err != nil {
			return err
		}

		var lines []string
		numReady := 0
		for _, p := range pods.Items {
			if p.DeletionTimestamp == nil && isReady(&p) {
				numReady++
			}

			lines = append(lines, fmt.Sprintf("%s on %q since %s: %s, terminating %t", p.Name, p.Spec.NodeName,
				p.CreationTimestamp.Format(time.TimeOnly), p.Status.Phase, p.DeletionTimestamp != nil))
			for _, c := range p.Status.Conditions {
				if c.Status == corev1.ConditionFalse && c.Message != "" {
					lines = append(lines,
						fmt.Sprintf("  %s since %s: %s: %s", c.Type, c.LastTransitionTime.Format(time.TimeOnly), c.Reason, c.Message))
				}
			}
		}

		if numReady != want || len(pods.Items) != want {
			return fmt.Errorf("%d of %d pods are Ready:\n%s", numReady, want, strings.Join(lines, "\n"))
		}
		return nil
	}
}
