//go:build linux

package access

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestKilledDuringHandover kills the controllers after their writes, while a consumer that has only files redeems an
// invitation, and while its credential is rotated. The state must be the one that an undisturbed consumer reaches.
//
// The short form kills both controllers after every write of one handover. The long form also repeats the handover for
// each controller and each write, with only that kill.
func TestKilledDuringHandover(t *testing.T) {
	s, undisturbed := newScenarios(t)
	t.Cleanup(func() { removePeerings(s, undisturbed) })
	undisturbed.apply(undisturbed.consumer, undisturbed.consumerFiles(undisturbed.inviteFromFile(undisturbed.providerFile()))...)
	redeemed := undisturbed.awaitSettled()
	undisturbed.requestRotation()
	rotated := undisturbed.awaitSettled()

	handover := func(name string, plan killPlan) (kills int) {
		s.step(name, func(s *scenario) {
			s.timeout = restartsTimeout
			plan.seen = &sync.Map{}
			files := s.consumerFiles(s.inviteFromFile(s.providerFile()))
			kills = s.withKills(plan, func() {
				s.apply(s.consumer, files...)
				s.awaitState(redeemed)
			})
			old := s.credential()
			kills += s.withKills(plan, func() {
				s.requestRotation()
				s.awaitState(rotated)
			})
			s.expectNewPodRuns(s.createNamespace())
			s.awaitUnauthorized("the old credential", old)
		})
		return kills
	}
	if handover("both after every write", killPlan{targets: []*cluster{s.provider, s.consumer}}) == 0 {
		t.Fatal("no controller was killed")
	}
	for _, target := range framework.ShortOrLong(nil, []*cluster{s.provider, s.consumer}) {
		for n, kills := 1, 1; kills > 0; n++ {
			removePeerings(s)
			kills = handover(fmt.Sprintf("%s after write %d", target.Name(), n), killPlan{targets: []*cluster{target}, only: n})
		}
	}
}

// killPlan says which controllers are killed, and when.
type killPlan struct {
	targets []*cluster
	only    int // the number of the write, from 1; 0 means every write
	// seen has the results of earlier writes. A restarted controller repeats writes that change nothing, and must get
	// past them.
	seen *sync.Map
}

// withKills runs do while the plan is in effect, and returns the number of kills.
func (s *scenario) withKills(plan killPlan, do func()) (kills int) {
	s.Helper()
	for _, target := range plan.targets {
		k := &killer{target: target, plan: plan, tenant: s.tenant}
		afterWrite := k.afterWrite
		target.local.afterWrite.Store(&afterWrite)
		target.remote.afterWrite.Store(&afterWrite)
		defer func() {
			target.local.afterWrite.Store(nil)
			target.remote.afterWrite.Store(nil)
			killedAfter, err := k.stop()
			s.Logf("killed spillwayd in %s %d times, after:\n%s", target.Name(), len(killedAfter), strings.Join(killedAfter, "\n"))
			kills += len(killedAfter)
			if err != nil || (plan.only == 0 && len(killedAfter) == 0) {
				s.Errorf("spillwayd in %s was not killed and restarted: %v", target.Name(), err)
			}
		}()
	}

	do()
	return kills
}

// killer kills and restarts a controller after writes of a handover, before the controller gets the response. It is
// safe for concurrent use.
type killer struct {
	target *cluster
	plan   killPlan
	tenant string

	mu          sync.Mutex // guards the following
	writes      int
	killedAfter []string
	err         error
	stopped     bool
}

func (k *killer) afterWrite(w write) {
	result, ok := k.resultOf(w)
	if !ok {
		return
	}

	_, repeated := k.plan.seen.LoadOrStore(w.method+w.path+result, true)
	k.mu.Lock()
	defer k.mu.Unlock()

	if repeated || k.stopped {
		return
	}

	k.writes++
	if k.plan.only == 0 || k.plan.only == k.writes {
		k.killedAfter = append(k.killedAfter, w.method+" "+w.path)
		k.err = errors.Join(k.err, k.target.spillwayd.Restart())
	}
}

// resultOf returns what a write has stored, and whether the write is part of the handover.
func (k *killer) resultOf(w write) (string, bool) {
	switch {
	case strings.HasSuffix(w.path, "/token"), strings.HasSuffix(w.path, "reviews"): // store nothing, but their responses vary
		return "", false
	case strings.HasSuffix(w.path, "/peerings/"+cloud+"/status"), strings.HasSuffix(w.path, "/peerings/"+k.tenant+"/status"):
		// Every restart changes the conditions.
		var p v1alpha1.Peering
		err := json.Unmarshal(w.response, &p)
		name := ""
		if p.Status.Tenant != nil {
			name = p.Status.Tenant.RenewalSecretName
		}
		return toYAML([]any{name, p.Status.Invitation, p.Status.Credential}), err == nil
	}

	text := w.path + string(w.response)
	return string(w.response), slices.ContainsFunc([]string{
		"/peerings/" + cloud, "/peerings/" + k.tenant, v1alpha1.TenantNamespacePrefix + k.tenant, v1alpha1.CredentialSecretPrefix + cloud,
	}, func(marker string) bool { return strings.Contains(text, marker) })
}

func (k *killer) stop() (killedAfter []string, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	return k.killedAfter, k.err
}
