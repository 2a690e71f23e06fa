package peering

import (
	"context"
	"encoding/json"
	"strconv"
	"testing"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// fakePeeringClient stores one Peering.
type fakePeeringClient struct {
	peeringclient.Peerings
	stored       *v1alpha1.Peering
	version      int
	writes       int
	reads        int
	loseResponse bool // Patch stores the change but returns an error
}

func (s *fakePeeringClient) Get(context.Context, string, metav1.GetOptions) (*v1alpha1.Peering, error) {
	s.reads++
	return s.stored.DeepCopy(), nil
}

func (s *fakePeeringClient) Patch(_ context.Context, _ string, _ types.PatchType, patch []byte, _ metav1.PatchOptions,
	_ ...string) (*v1alpha1.Peering, error) {
	data, err := json.Marshal(s.stored)
	if err != nil {
		return nil, err
	}
	if data, err = jsonpatch.MergePatch(data, patch); err != nil {
		return nil, err
	}

	s.stored = &v1alpha1.Peering{}
	if err := json.Unmarshal(data, s.stored); err != nil {
		return nil, err
	}

	s.writes++
	stored := s.change(func(*v1alpha1.Peering) {})
	if s.loseResponse {
		return nil, context.DeadlineExceeded
	}
	return stored, nil
}

// change stores a new version, and returns it as a watch would.
func (s *fakePeeringClient) change(edit func(*v1alpha1.Peering)) *v1alpha1.Peering {
	edit(s.stored)
	s.version++
	s.stored.ResourceVersion = strconv.Itoa(s.version)
	return s.stored.DeepCopy()
}

// reportPath simulates a gateway that writes its path.
func (s *fakePeeringClient) reportPath(up bool) *v1alpha1.Peering {
	return s.change(func(p *v1alpha1.Peering) {
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{{Up: up}}}
	})
}

func (s *fakePeeringClient) isTunnelUp() bool {
	return meta.IsStatusConditionTrue(s.stored.Status.Conditions, v1alpha1.ConditionTunnelUp)
}

// reconcileTunnelUp is a minimal reconcile that derives TunnelUp from the path.
func reconcileTunnelUp(ctx context.Context, w *statusWriter, cached *v1alpha1.Peering) error {
	p := w.current(ctx, cached)
	status := p.Status.DeepCopy()
	v := conditionState{metav1.ConditionFalse, v1alpha1.ReasonProbesLost, ""}
	if status.Tunnel.Paths[0].Up {
		v = conditionState{metav1.ConditionTrue, v1alpha1.ReasonTunnelUp, ""}
	}
	setCondition(&status.Conditions, v1alpha1.ConditionTunnelUp, v, 1)
	return w.write(ctx, p, status)
}

// A path goes down briefly and is up again before the controller has written TunnelUp=False. The reconcile for the
// recovery runs before the cache has observed that write, and no further reconcile follows.
func TestStatusWriter_RevertsWithStaleCache(t *testing.T) {
	for name, loseResponse := range map[string]bool{"the write succeeds": false, "the response is lost": true} {
		t.Run(name, func(t *testing.T) {
			// versions will cross from one digit to two
			server := &fakePeeringClient{stored: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}, version: 5}
			w := newStatusWriter(server)
			if err := reconcileTunnelUp(t.Context(), w, server.reportPath(true)); err != nil {
				t.Fatal(err)
			}

			down := server.reportPath(false)
			up := server.reportPath(true)
			server.loseResponse = loseResponse
			if err := reconcileTunnelUp(t.Context(), w, down); (err != nil) != loseResponse || server.isTunnelUp() {
				t.Fatalf("reconcile with the path down: %v, %+v", err, server.stored.Status)
			}

			server.loseResponse = false
			for range 2 {
				if err := reconcileTunnelUp(t.Context(), w, up); err != nil {
					t.Fatal(err)
				}
			}

			if !server.isTunnelUp() || server.writes != 3 {
				t.Errorf("got %d writes, want 3; the status is %+v", server.writes, server.stored.Status)
			}
		})
	}
}

func TestStatusWriter_NoReadsWithFreshCache(t *testing.T) {
	server := &fakePeeringClient{stored: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}}
	w := newStatusWriter(server)
	for _, up := range []bool{true, false, true} {
		if err := reconcileTunnelUp(t.Context(), w, server.reportPath(up)); err != nil || server.isTunnelUp() != up {
			t.Fatalf("with the path up: %v, the status is %+v: %v", up, server.stored.Status, err)
		}
	}
	if server.reads != 0 {
		t.Errorf("%d reads", server.reads)
	}
}

func TestStatusWriter_RewritesAfterEtcdRestore(t *testing.T) {
	server := &fakePeeringClient{stored: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}}
	w := newStatusWriter(server)
	backup := server.reportPath(true)
	server.version += 1000
	if err := reconcileTunnelUp(t.Context(), w, backup); err != nil {
		t.Fatal(err)
	}

	server.stored = backup.DeepCopy()
	server.version = 1
	if err := reconcileTunnelUp(t.Context(), w, backup); err != nil || !server.isTunnelUp() {
		t.Errorf("the status is %+v: %v", server.stored.Status, err)
	}
}
