//go:build linux

package handover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/load"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	seedEnv = "SPILLWAY_SEED"
	// maxDelay is how long after the start of a move its disturbance may begin. A move takes about that long.
	maxDelay = 15 * time.Second
)

// TestSoak lets two users migrate a database and a web server, hand them over, and roll both back, in a random order. Each
// move meets one disturbance of its own, and the faults of the other user.
func TestSoak(t *testing.T) {
	seed := uint64(rand.Uint32())
	if text := os.Getenv(seedEnv); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("%s: %v", seedEnv, err)
		}
	}
	t.Logf("%s=%d", seedEnv, seed)

	f := newFixture(t, framework.Options{Overlapping: true, Audit: true})
	var faults sync.Mutex
	var users sync.WaitGroup
	for i, namespace := range []string{"books", "games"} {
		users.Go(func() {
			t.Run(namespace, func(t *testing.T) {
				own := &fixture{T: t, Testbed: f.Testbed, kubectlPath: f.kubectlPath}
				u := &user{store: own.installStore(namespace, "--set persistence=true"), faults: &faults}
				u.run(rand.New(rand.NewPCG(seed, uint64(i))))
			})
		})
	}
	users.Wait()
}

// user owns one namespace.
type user struct {
	store
	stage    stage
	recorder *invariants.Recorder
	// faults is held during a fault that affects all users, and while a user needs the clusters free of faults.
	faults *sync.Mutex
}

func (u *user) run(random *rand.Rand) {
	var err error
	u.recorder, err = invariants.Start(u.Context(), []string{u.namespace}, u.observed(home), u.observed(cloud))
	u.check(err)
	defer u.recorder.Stop()
	defer u.report()

	u.kubectl(home, "-n "+u.namespace+" expose deployment/web --port 80 --target-port 8080")
	u.startPod(home, "default", u.namespace+"-load", "--", "load", "http://web."+u.namespace, "5", "5s")
	u.startInserts()

	for left := framework.ShortOrLong(5, 15); left > 0; left-- {
		m := pick(random, u.moves(left == 1))
		d := pick(random, u.disturbances(m))
		u.check(u.scale(1 + random.IntN(3)))
		u.moveDuring(m, d, time.Duration(random.Int64N(int64(maxDelay))))
		u.expectConverged()
	}
}

func pick[T any](random *rand.Rand, choices []T) T { return choices[random.IntN(len(choices))] }

func (u *user) observed(cluster string) invariants.Cluster {
	return invariants.Cluster{Name: cluster, Kube: u.Kube(cluster), AuditLog: u.Lab.Cluster(cluster).AuditLog()}
}

func (u *user) record(format string, args ...any) {
	u.Helper()
	u.Log(time.Now().Format(invariants.TimeFormat), u.namespace, fmt.Sprintf(format, args...))
}

// moveDuring lets a disturbed move fail. Repeating it without faults must then succeed.
func (u *user) moveDuring(m move, d disturbance, delay time.Duration) {
	u.record("%s, and after %s: %s", m.name, delay.Round(time.Millisecond), d.name)
	disturbed := make(chan error, 1)
	time.AfterFunc(delay, func() { disturbed <- d.run() })

	err := m.run()
	u.check(<-disturbed)
	if err != nil {
		u.record("repeating %s after: %v", m.name, err)
		u.faults.Lock()
		defer u.faults.Unlock()
		framework.Eventually(u, timeout/4, m.name, func(context.Context) error { return m.run() })
	}

	u.stage = m.to
	u.record("%s has ended", m.name)
}

// isNative reports whether a pod of the cloud is not a twin. The Recorder takes every pod of a provider for one.
func isNative(pod *invariants.Pod) bool { return pod.Annotations[v1alpha1.AnnotationOriginUID] == "" }

func (u *user) expectConverged() {
	if u.owner() == cloud {
		u.kubectl(cloud, "-n "+u.namespace+" rollout status --timeout 2m deployment/web statefulset/db")
	}

	framework.Eventually(u, timeout/4, "the pods converge", func(context.Context) error {
		h := u.recorder.Objects()
		if u.owner() == cloud {
			h.Twins = slices.DeleteFunc(h.Twins, isNative)
		}

		var err error
		for _, v := range h.CheckConverged() {
			err = errors.Join(err, errors.New(v.String()))
		}
		return err
	})

	if _, err := u.ReadyPod(home, u.namespace, "db-0"); (err == nil) != (u.stage == atHome) {
		u.Errorf("the database is in the wrong cluster (%v)", err)
	}

	u.faults.Lock() // kubectl exec in a twin needs the controller and the link
	defer u.faults.Unlock()
	u.eventually(u.owner(), "-n "+u.namespace+" exec db-0 -- psql -h 127.0.0.1 -U postgres -At -c", "1", "SELECT 1")
	u.expectAllRows(u.owner())

	framework.Eventually(u, timeout/4, "all requests succeed again", func(context.Context) error {
		requests := &load.Collector{}
		_, _ = requests.Write([]byte(u.kubectl(home, "-n default logs --tail 10 "+u.namespace+"-load") + "\n"))
		if sum := requests.Since(time.Now().Add(-3 * time.Second)); sum.OK == 0 || sum.Failed > 0 {
			return fmt.Errorf("%s: %q", sum, sum.Errors)
		}
		return nil
	})
}

// report checks what must hold at all times, and describes the state after a failure.
func (u *user) report() {
	h, err := u.recorder.History()
	u.check(err)

	// A native pod counts as one of home's, so that it must not run beside its namesake.
	for _, pod := range h.Twins {
		if isNative(pod) {
			h.Pods = append(h.Pods, pod)
		}
	}
	for _, v := range h.CheckSafety() {
		u.Errorf("%s\n%s", v, h.Describe(v.Pod))
	}
	if !u.Failed() {
		return
	}

	for _, pod := range h.Pods {
		if h.StateOf(pod) != invariants.Settled {
			u.Log(h.Describe(pod))
		}
	}
	for _, cluster := range []string{home, cloud} {
		out, err := u.tryKubectl(cluster, "get pods,pvc,migrations,volumetransfers,events -o wide")
		u.Logf("%s (%v):\n%s", cluster, err, out)
	}
}
