package placer

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/reachability/reachabilitytest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const servicesPath = "/api/v1/namespaces/shop/services"

func TestMigrations_UnreachableBeforeStart(t *testing.T) {
	allowed := toWest()
	home := v1alpha1.MigrationSpec{To: v1alpha1.Destination{Home: true}}
	allowed.AllowUnreachable = true
	for name, row := range map[string]struct {
		spec  v1alpha1.MigrationSpec
		code  int // of the list of Services
		phase v1alpha1.MigrationPhase
		event string
	}{
		"refused":              {toWest(), 0, v1alpha1.MigrationRefused, "spec.allowUnreachable"},
		"allowed":              {allowed, 0, v1alpha1.MigrationCompleted, "deployment/web loses traffic in west"},
		"home":                 {home, 0, v1alpha1.MigrationCompleted, ""},
		"forbidden list":       {toWest(), http.StatusForbidden, v1alpha1.MigrationCompleted, "cannot list all services"},
		"failed list":          {toWest(), http.StatusInternalServerError, v1alpha1.MigrationPending, ""},
		"failed list, allowed": {allowed, http.StatusInternalServerError, v1alpha1.MigrationCompleted, ""},
		"failed list, home":    {home, http.StatusInternalServerError, v1alpha1.MigrationCompleted, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newMigrationFixture(t, 2, row.spec)
				c.network = reachabilitytest.API{Objects: []string{reachabilitytest.NEGService},
					Errors: map[string]int{servicesPath: row.code}}
				c.until(row.phase)
				if events := c.drainEvents(); !strings.Contains(events, row.event) {
					t.Errorf("Events lack %q:\n%s", row.event, events)
				}
			})
		})
	}
}

func TestMigrations_UnreachableAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 4, toWest(50, 100))
		c.until(v1alpha1.MigrationGating)
		c.network.Objects = []string{reachabilitytest.NEGService}
		c.restart()
		monitor := &reachabilityMonitor{cfg: c.m.cfg, caches: c, load: c.network.Load, changed: func() {}}
		c.m.reachability = monitor

		expect := func(unreachable bool) {
			t.Helper()
			monitor.cfg.Policies = &fakePolicies{sets: map[string]policy.Set{"shop": c.rules(c.mg)}}
			c.clock.Step(reachabilityResyncInterval)
			monitor.sync(t.Context())
			c.tick()
			if meta.IsStatusConditionFalse(c.mg.Status.Conditions, v1alpha1.ConditionReachable) != unreachable {
				t.Errorf("conditions are %+v, want unreachable: %t", c.mg.Status.Conditions, unreachable)
			}
		}

		expect(true)
		c.until(v1alpha1.MigrationCompleted)
		expect(true)
		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Rollback = true })
		c.until(v1alpha1.MigrationRolledBack)
		expect(false)
		if events := c.drainEvents(); strings.Count(events, "Warning UnreachableInPeer") != 1 {
			t.Errorf("want one warning, got:\n%s", events)
		}
	})
}

func TestBursts_Unreachable(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	api := &reachabilitytest.API{Objects: []string{reachabilitytest.NEGService}}
	monitor := &reachabilityMonitor{cfg: w.cfg, caches: w.caches, load: api.Load, changed: w.changed.notify}
	w.statuses.reachability = monitor

	resync := func() *metav1.Condition {
		w.clock.Step(reachabilityResyncInterval)
		monitor.sync(t.Context())
		w.reconcile(t.Context())
		return meta.FindStatusCondition(w.status.applied[len(w.status.applied)-1], v1alpha1.ConditionReachable)
	}

	c := resync()
	events := w.drainEvents()
	if c == nil || !strings.Contains(c.Message, "Service web") || len(events) != 1 {
		t.Fatalf("before the burst: condition %v, Events %q", c, events)
	}

	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west"}}
	resync()
	if len(w.patches()) != 1 {
		t.Error("the pod did not overflow")
	}

	api.Objects = nil
	monitor.sync(t.Context())
	if len(monitor.messages) != 1 {
		t.Error("checked again before the resync interval")
	}

	api.Errors = map[string]int{servicesPath: http.StatusInternalServerError}
	resync()
	if len(w.status.applied) != 1 {
		t.Errorf("a repeated or failed check changed the status: %v", w.status.applied)
	}

	api.Errors = nil
	if c := resync(); c != nil {
		t.Errorf("without the load balancer, the condition is %v", c)
	}
}
