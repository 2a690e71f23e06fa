package handover

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

var seeds = flag.Uint64("seeds", 80, "the number of random histories of TestRandomUser")

// TestRandomUser hands over two namespaces that call each other, while a user acts between any two writes. In every
// second, no empty or second database may receive requests, and no data may be destroyed. At the end, following the
// advice of the commands has to lead each namespace to Finished or to home.
func TestRandomUser(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			u := newUser(newWorld(t, seed))
			for range 2 + u.rand.IntN(10) {
				u.runAndInterfere()
			}

			order := pick(u.world, []string{shop, billing}, []string{billing, shop})
			for _, namespace := range order {
				u.conclude(namespace, pick(u.world, Start, Rollback, Finish))
			}

			u.unblockPods()
			for _, namespace := range order {
				u.expectServed(namespace)
			}
		})
	}
}

// runAndInterfere runs a command for some writes, and then does something else.
func (u *user) runAndInterfere() {
	namespace := pick(u.world, shop, shop, shop, billing)
	goal := Start
	switch r := u.record(namespace); {
	case r == nil:
	case r.Phase == Starting:
		goal = pick(u.world, Start, Start, Start, Rollback)
	default:
		goal = pick(u.world, Start, Rollback, Finish)
	}

	// The Lease makes two commands for one namespace take turns, as successive calls do. A command for the other
	// namespace can write between a read and a write of this one.
	if u.rand.IntN(4) == 0 {
		other := map[string]string{shop: billing, billing: shop}[namespace]
		otherGoal := pick(u.world, Start, Start, Rollback, Finish)
		u.Logf("at the same time: %s %s", otherGoal, other)
		u.beforeWrite = func() {
			if s := u.nextStep(other, otherGoal); s.Object != nil {
				u.apply(s)
			}
		}
	}

	step := u.run(namespace, goal, 1+u.rand.IntN(pick(u.world, 10, 40, 200)))
	u.beforeWrite = nil
	u.Logf("%s %s until: %s", goal, namespace, describeStep(step))

	if u.record(namespace) != nil && u.rand.IntN(3) > 0 {
		u.act(namespace)
	}
	for range u.rand.IntN(2) * u.rand.IntN(30) {
		u.tick()
	}
}

// conclude runs a command, and follows the advice until the handover is finished or rolled back.
func (u *user) conclude(namespace string, goal Goal) {
	for range 30 {
		if r := u.record(namespace); r == nil || r.Phase == Finished {
			return
		}

		step := u.run(namespace, goal, unlimited)
		u.Logf("%s %s: %s", goal, namespace, describeStep(step))
		switch {
		case step.Action == Done:
			goal = Finish
			u.manifests = nil
		case step.Down && goal == Start && Allows(u.facts(namespace), u.record(namespace), Rollback):
			goal = Rollback // as the command does
		default:
			goal = u.follow(namespace, goal, step)
		}
	}
	u.Fatalf("the advice does not end the handover of %s", namespace)
}

// expectServed deploys a release in the cluster that has ended up with it, and checks that it serves its callers.
func (u *user) expectServed(namespace string) {
	if namespace == shop && len(u.givenUp) > 0 {
		return // the user has deleted the data outside of the handover's protection
	}

	side := Home
	if u.record(namespace) != nil {
		side = Cloud
		u.applyRelease(Home, namespace) // the forgotten pipeline
	}
	u.applyRelease(side, namespace)
	u.settle()
	u.settle()

	if pods := List[corev1.Pod](u.home, namespace); side == Cloud && len(pods) > 0 {
		u.Errorf("pod %s runs at home after finish", pods[0].Name)
	}

	callers := []Side{side}
	if !u.uninstalled[namespace] { // or the user has deleted the joined Services
		callers = append(callers, Home)
		if len(Records(u.home, "cloud")) > 0 {
			callers = append(callers, Cloud)
		}
	}

	p := &planner{Facts: u.facts(namespace)}
	for _, s := range List[corev1.Service](u.releases, namespace) {
		for _, caller := range callers {
			if native := u.cloud.Find(s); side == Home && caller == Cloud && native != nil && !isMirror(native) {
				continue // the user has deployed a Service of their own there
			}
			if clusterset.CountReady(slices.Concat(p.slicesOf(caller, s, ""), p.slicesOf(caller, s, v1alpha1.ExchangeJoined))) == 0 {
				u.Errorf("service/%s has no endpoint %s", s.Name, locative(caller))
			}
		}
	}
}

// checkRequests fails if a Service that the application's callers use leads to a pod whose disk lacks the data.
func (w *world) checkRequests() {
	if len(w.givenUp) > 0 {
		return
	}

	for _, side := range []Side{Home, Cloud} {
		for _, pod := range List[corev1.Pod](w.objects(side), shop) {
			app := pod.Labels["app"]
			if !isReady(pod) || !w.isEmpty(side, pod) || w.objects(side).Find(service(shop, app)) == nil {
				continue
			}
			if side == Home || w.cloud.get(exportKind(), shop, app) != nil {
				w.Fatalf("pod %s %s receives requests, and has an empty disk", pod.Name, locative(side))
			}
		}
	}
}

// isEmpty reports whether a pod has a new PVC in place of one that had data. The random user never scales up,
// so any new PVC counts then.
func (w *world) isEmpty(side Side, pod *corev1.Pod) bool {
	return slices.ContainsFunc(translate.Claims(&pod.Spec), func(name string) bool {
		pvc := Get[corev1.PersistentVolumeClaim](w.objects(side), pod.Namespace, name)
		return pvc != nil && pvc.Spec.VolumeName == "empty-"+name && (w.data["disk-"+name] || w.userDeploys)
	})
}
