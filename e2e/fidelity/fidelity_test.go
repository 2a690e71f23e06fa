//go:build linux

package fidelity

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// suiteTimeout bounds all test cases together, from the first pod creation. Two idle cores need a tenth of it.
const suiteTimeout = 16 * time.Minute

var namespace = framework.Namespace("fidelity")

// maxActiveCases is the number of test cases that have pods at the same time. With more, each pod starts later and the
// suite is no faster.
const maxActiveCases = 12

// convergeTimeout is how long two settled pods may differ before their test case fails.
const convergeTimeout = time.Minute

// podPair is the state of one test case. Arrays are indexed by side: home, then peer.
type podPair struct {
	testCase
	views     [2]view                  // the most recent settled views with equal restart counts, including Warning Events
	settled   [2]map[int32]*corev1.Pod // the most recent settled pod for each restart count
	failure   string                   // the result of the last comparison; empty if the pods match
	active    bool                     // the pods exist
	updated   [2]bool                  // testCase.update has been applied
	settledAt time.Time                // when both pods were first seen settled
	done      bool
	elapsed   time.Duration
}

// suite is one run of all test cases.
type suite struct {
	*fixture
	twinNamespace string
	pairs         []*podPair
	seen          map[difference]bool // the intended differences that were observed
	podHistory
	started time.Time
}

// TestFidelity creates the two pods of each test case and waits until they match.
func TestFidelity(t *testing.T) {
	s := &suite{fixture: getPortableFixture(t), seen: map[difference]bool{}}
	s.createNamespace(t, namespace)
	s.twinNamespace = s.tenantNamespace(t, namespace)
	for _, shape := range testCases() {
		if !framework.InLab() && !slices.Contains(portableCases(), shape.name) {
			t.Run(shape.name, func(t *testing.T) { framework.SkipUnlessLab(t) })
			continue
		}
		if framework.IsLong() || !shape.longOnly {
			s.pairs = append(s.pairs, &podPair{testCase: shape, failure: "never compared"})
		}
	}

	s.watchPods(t)
	s.started = time.Now()
	err := wait.PollUntilContextTimeout(t.Context(), 500*time.Millisecond, suiteTimeout, true, func(ctx context.Context) (bool, error) {
		if err := s.startCases(ctx); err != nil {
			return false, err
		}
		return s.poll(ctx)
	})
	if err != nil {
		t.Errorf("not all pods settled: %v", err)
	}

	t.Logf("%d cases after %s", len(s.pairs), time.Since(s.started).Round(time.Millisecond))
	for _, p := range s.pairs {
		t.Run(p.name, p.report)
	}

	// Defaulting and admission in the peer must not be mistaken for dropped fields.
	dropped, err := s.kube.CoreV1().Events(namespace).List(t.Context(), metav1.ListOptions{FieldSelector: "reason=FieldsDroppedByProvider"})
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range dropped.Items {
		t.Errorf("pod %s: %s", e.InvolvedObject.Name, e.Message)
	}

	if framework.InLab() {
		s.expectAllDifferences(t)
	}
}

func (s *suite) expectAllDifferences(t *testing.T) {
	for _, diff := range knownDifferences() {
		if !s.seen[diff] && diff != diffSandboxCondition { // depends on the order of the kubelet's last status updates
			t.Errorf("difference %q was not observed: remove it from docs/reference/differences.md and knownDifferences()", diff)
		}
	}
}

func (p *podPair) report(t *testing.T) {
	if p.failure != "" {
		t.Errorf("the pods differ:\n%s", p.failure)
		return
	}
	t.Logf("matched after %s", p.elapsed.Round(100*time.Millisecond))
}

// startCases creates the pods of further test cases, up to maxActiveCases.
func (s *suite) startCases(ctx context.Context) error {
	active := 0
	for _, p := range s.pairs {
		if p.active {
			active++
		}
	}

	var g errgroup.Group
	g.SetLimit(16)
	for _, p := range s.pairs {
		if p.done || p.active || active >= maxActiveCases {
			continue
		}

		p.active = true
		active++
		g.Go(func() error {
			for side, node := range map[string]string{atHome: s.homeNode, inPeer: "spillway-" + west} {
				pod, err := p.pod(side, node)
				if err != nil {
					return err
				}
				if _, err := s.kube.CoreV1().Pods(namespace).Create(ctx, pod, metav1.CreateOptions{}); err != nil {
					return fmt.Errorf("create pod %s: %w", pod.Name, err)
				}
			}

			return nil
		})
	}

	return g.Wait()
}

// poll compares the active pairs and deletes the pods of those that are done. It reports whether all pairs are done.
func (s *suite) poll(ctx context.Context) (bool, error) {
	found, err := s.kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return false, err
	}

	if err := checkImagePulls(found.Items); err != nil {
		return false, err
	}

	byName := map[string]*corev1.Pod{}
	for i := range found.Items {
		byName[found.Items[i].Name] = &found.Items[i]
	}

	events, err := s.listWarnings(ctx)
	if err != nil {
		return false, err
	}

	list, err := s.provider.CoreV1().Pods(s.twinNamespace).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin, ResourceVersion: "0"})
	if err != nil {
		return false, err
	}

	twins := map[string]*corev1.Pod{}
	for i := range list.Items {
		twins[list.Items[i].Name] = &list.Items[i]
	}

	history := s.drain()
	all := true
	for _, p := range s.pairs {
		if p.active {
			p.recordHistory(history)
			if err := s.applyUpdate(ctx, p, byName); err != nil {
				return false, err
			}
			p.compare(byName, twins, events, s.seen)
			p.elapsed = time.Since(s.started)
		}

		if p.active && p.done {
			p.active = false
			if err := s.deletePods(ctx, p); err != nil {
				return false, err
			}
		}
		all = all && p.done
	}

	return all, nil
}

// listWarnings lists the namespace's Warning Events, but only if an active test case expects one: the API server reads
// all Events from etcd for every list.
func (s *suite) listWarnings(ctx context.Context) ([]corev1.Event, error) {
	if !slices.ContainsFunc(s.pairs, func(p *podPair) bool { return p.active && p.wantWarning != "" }) {
		return nil, nil
	}
	list, err := s.kube.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{FieldSelector: "type=" + corev1.EventTypeWarning})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// deletePods deletes the pods of a pair. Terminated pods are deleted too, because they slow down every poll and the
// kubelets.
func (s *suite) deletePods(ctx context.Context, p *podPair) error {
	for _, side := range []string{atHome, inPeer} {
		err := s.kube.CoreV1().Pods(namespace).Delete(ctx, p.name+"-"+side, metav1.DeleteOptions{GracePeriodSeconds: new(int64(1))})
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// applyUpdate applies the test case's update once to each pod that is ready for it. It removes updated pods from
// byName, so that this poll does not compare them.
func (s *suite) applyUpdate(ctx context.Context, p *podPair, byName map[string]*corev1.Pod) error {
	for i, side := range []string{atHome, inPeer} {
		if p.update == nil || p.updated[i] {
			continue
		}

		pod := byName[p.name+"-"+side]
		if pod == nil || !p.updateWhen(pod) {
			continue
		}
		if err := p.update(ctx, s.kube.CoreV1().Pods(namespace), pod.Name); err != nil {
			return fmt.Errorf("update pod %s: %w", pod.Name, err)
		}

		p.updated[i] = true
		delete(byName, pod.Name)
	}

	return nil
}

// recordHistory records the pod states seen since the last poll. Test cases with an update ignore them, because a state
// may predate the update.
func (p *podPair) recordHistory(history map[string][]*corev1.Pod) {
	for i, side := range []string{atHome, inPeer} {
		for _, pod := range history[p.name+"-"+side] {
			if p.update == nil {
				p.recordIfSettled(i, pod)
			}
		}
	}
}

// recordIfSettled stores pod as the state of side i if it has settled.
func (p *podPair) recordIfSettled(i int, pod *corev1.Pod) {
	if !p.isSettled(pod) {
		return
	}
	if p.settled[i] == nil {
		p.settled[i] = map[int32]*corev1.Pod{}
	}
	p.settled[i][restartTotal(pod)] = pod
}

// compare compares the most recent settled states of the two pods that have equal restart counts, because on a busy
// machine one pod runs ahead of the other. twins holds the peer's pods by name.
func (p *podPair) compare(byName, twins map[string]*corev1.Pod, events []corev1.Event, seen map[difference]bool) {
	p.failure = ""
	for i, side := range []string{atHome, inPeer} {
		pod := byName[p.name+"-"+side]
		if pod == nil {
			p.failure += "pod not found: " + side + "\n"
			continue
		}
		if p.update == nil || p.updated[i] {
			p.recordIfSettled(i, pod)
		}
	}

	if p.failure != "" {
		return
	}

	restartCount := int32(-1)
	for n := range p.settled[0] {
		if p.settled[1][n] != nil {
			restartCount = max(restartCount, n)
		}
	}

	for i, side := range []string{atHome, inPeer} {
		pod := byName[p.name+"-"+side]
		var v view
		if settled := p.settled[i][restartCount]; settled != nil {
			v = viewOf(settled, twins[pod.Name])
		}
		if v != nil && p.wantWarning != "" { // Events may arrive after the pod's state has changed
			v.addWarnings(pod, events)
		}
		if v == nil || (p.wantWarning != "" && !v.hasWarning(p.wantWarning) && (!p.orSucceeds || v["phase"] != string(corev1.PodSucceeded))) {
			p.failure += fmt.Sprintf("not settled: %s: %v\n", side, viewOf(pod, twins[pod.Name]))
		}
		p.views[i] = v
	}

	if p.failure != "" {
		return
	}
	if p.settledAt.IsZero() {
		p.settledAt = time.Now()
	}
	if p.rejected {
		seen[diffPodSecurity] = true
		p.done = true
		return
	}

	p.failure = compareViews(p.views[0], p.views[1], p.differs, seen)
	for key, want := range p.want {
		if p.views[1][key] != want {
			p.failure += fmt.Sprintf("  %s: got %q, want %q: %v\n", key, p.views[1][key], want, p.views[1])
		}
	}
	p.done = p.failure == "" || time.Since(p.settledAt) > convergeTimeout
}
