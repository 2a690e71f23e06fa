package placer

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// restricted applies a selector, unless it is empty, to the peers west and east, both with region=us. Secret keys stays
// at home.
func restricted(set policy.Set, selector string) policy.Set {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	if selector != "" {
		ns.Annotations = map[string]string{residency.Annotation: selector}
	}

	var peerings []*v1alpha1.Peering
	for _, name := range []string{"west", "east"} {
		peerings = append(peerings, &v1alpha1.Peering{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"region": "us"}},
			Spec:       v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}})
	}
	return set.Restrict(ns, peerings, func(kind residency.Kind, name string) bool { return kind == residency.Secret && name == "keys" })
}

func (c *migrationFixture) restrict(selector string) {
	c.rules = func(m *v1alpha1.Migration) policy.Set {
		return restricted(policy.NewSet(nil, []*v1alpha1.Migration{m}), selector)
	}
}

// needsKeys refers to the Secret in a variable of an init container, and trims the pod as the cache does.
func needsKeys(pod *corev1.Pod) {
	pod.Spec.Containers = []corev1.Container{{Name: "web"}}
	pod.Spec.InitContainers = []corev1.Container{{Env: []corev1.EnvVar{{Name: "KEY", ValueFrom: &corev1.EnvVarSource{
		SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: "keys"}}}}}}}
	trimPod(pod)
	trimPod(pod)
}

func TestBursts_Residency(t *testing.T) {
	threshold := func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Burst = &v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: new(int32(0))}}
	}
	for name, row := range map[string]struct {
		pod             *corev1.Pod
		policy          func(*v1alpha1.OffloadPolicy)
		selector, event string
		overflows       bool
	}{
		"no rule applies": {pod: webPod("web", markUnschedulable), event: "Sent to", overflows: true},
		"a disabled Secret": {pod: webPod("web", markUnschedulable, needsKeys),
			event: "Warning KeptAtHome No capacity at home, and this pod needs secret keys"},
		"the same, over the threshold": {pod: webPod("web", withGate, needsKeys), policy: threshold,
			event: "Warning KeptAtHome This pod needs secret keys"},
		"excluded peers":      {pod: webPod("web", markUnschedulable), selector: "region=eu", event: "may not use peer east"},
		"an invalid selector": {pod: webPod("web", markUnschedulable), selector: "region=", event: "is invalid"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBurstFixture(t, row.policy, row.pod)
			w.burstController.decide = placement.Decide
			w.policies.sets["shop"] = restricted(w.policies.sets["shop"], row.selector)
			for _, n := range w.caches.nodes {
				n.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: resource.MustParse("110")}
				n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
			}

			w.reconcile(t.Context())
			if patches := strings.Join(w.patches(), "\n"); strings.Contains(patches, "tolerations") != row.overflows {
				t.Errorf("patches: %s", patches)
			}
			if events := w.drainEvents(); len(events) != 1 || !strings.Contains(events[0], row.event) {
				t.Errorf("Events %q, want one with %q", events, row.event)
			}
		})
	}
}

func TestMigrations_RefusedByResidency(t *testing.T) {
	for selector, want := range map[string]string{"region=eu": "may not use peer west", "region=": "is invalid",
		"region=us": "needs secret keys"} {
		t.Run(selector, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newMigrationFixture(t, 2, toWest(100))
				needsKeys(c.pods[0])
				c.rules = func(*v1alpha1.Migration) policy.Set { return policy.Set{} } // Policies has not seen the Migration yet
				c.until(v1alpha1.MigrationPending)
				c.restrict(selector)
				c.until(v1alpha1.MigrationRefused)
				if !strings.Contains(c.mg.Status.Message, want) {
					t.Errorf("%s: refused with %q", selector, c.mg.Status.Message)
				}
				c.expect(2, 0, 0)
			})
		})
	}
}

// expectStalled lets more than the step timeout pass, and checks that no pod is created meanwhile.
func (c *migrationFixture) expectStalled(phase v1alpha1.MigrationPhase, message string) {
	c.t.Helper()
	created := c.created
	for range 10 {
		c.tick()
		c.clock.Step(2 * time.Minute)
	}
	if s := c.mg.Status; s.Phase != phase || !strings.Contains(s.Message, message) || c.created != created {
		c.t.Fatalf("%s (%s), %d new pods; want %s with %q, and none", s.Phase, s.Message, c.created-created, phase, message)
	}
}

func TestMigrations_PauseWhileExcluded(t *testing.T) {
	for _, selector := range []string{"region=eu", "region="} {
		synctest.Test(t, func(t *testing.T) {
			c := newMigrationFixture(t, 4, toWest(50, 100))
			for c.created == 4 {
				c.m.reconcileAll(t.Context(), []*v1alpha1.Migration{c.mg})
				c.clock.Step(time.Second)
			}

			c.restrict(selector) // one pod is released, and its replacement is gated
			c.expectStalled(v1alpha1.MigrationPaused, residency.Annotation)
			c.expect(4, 0, 1)
			c.restart()
			c.restrict("region=us")
			c.until(v1alpha1.MigrationCompleted)
			c.expect(0, 4, 5)
		})
	}
}

func TestMigrations_PauseForDisabledSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 4, toWest(50, 100))
		c.until(v1alpha1.MigrationGating)
		for _, pod := range c.pods {
			needsKeys(pod)
		}

		c.restrict("")
		c.expectStalled(v1alpha1.MigrationPaused, "needs secret keys")
		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Rollback = true })
		c.until(v1alpha1.MigrationRolledBack)
		c.expect(4, 0, 4)
	})
}

func TestMigrations_AwayFromExcludedPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 2, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}, Steps: []int32{50, 99, 100}})
		for _, pod := range c.pods {
			pod.Spec.NodeName = "node-west"
			pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"}
		}

		c.restrict("region=eu")
		c.until(v1alpha1.MigrationCompleted)
		c.expect(2, 0, 2)
		if events := c.drainEvents(); !strings.Contains(events, "cannot be rolled back to west") {
			t.Errorf("Events: %s", events)
		}

		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Rollback = true })
		c.expectStalled(v1alpha1.MigrationRollingBack, "the rollback is paused")
		c.restrict("region=us")
		for i := 0; c.created == 4; i++ {
			c.tick()
			if i > 10 {
				t.Fatalf("the rollback did not resume: %s", c.mg.Status.Message)
			}
		}
	})
}
