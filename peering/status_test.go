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

// storedPeering is an API server with one Peering.
type storedPeering struct {
	peeringclient.Peerings
	now     *v1alpha1.Peering
	version int
	writes  int
	reads   int
	silent  bool // it stores a patch, and its answer is lost
}

func (s *storedPeering) Get(context.Context, string, metav1.GetOptions) (*v1alpha1.Peering, error) {
	s.reads++
	return s.now.DeepCopy(), nil
}

func (s *storedPeering) Patch(_ context.Context, _ string, _ types.PatchType, patch []byte, _ metav1.PatchOptions, _ ...string) (*v1alpha1.Peering, error) {
	data, err := json.Marshal(s.now)
	if err != nil {
		return nil, err
	}
	if data, err = jsonpatch.MergePatch(data, patch); err != nil {
		return nil, err
	}
	s.now = &v1alpha1.Peering{}
	if err := json.Unmarshal(data, s.now); err != nil {
		return nil, err
	}
	s.writes++
	stored := s.change(func(*v1alpha1.Peering) {})
	if s.silent {
		return nil, context.DeadlineExceeded
	}
	return stored, nil
}

// change stores a new version, and returns it as a watch would.
func (s *storedPeering) change(edit func(*v1alpha1.Peering)) *v1alpha1.Peering {
	edit(s.now)
	s.version++
	s.now.ResourceVersion = strconv.Itoa(s.version)
	return s.now.DeepCopy()
}

// measure is a gateway that writes its path.
func (s *storedPeering) measure(up bool) *v1alpha1.Peering {
	return s.change(func(p *v1alpha1.Peering) {
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{{Up: up}}}
	})
}

func (s *storedPeering) saysUp() bool {
	return meta.IsStatusConditionTrue(s.now.Status.Conditions, v1alpha1.ConditionTunnelUp)
}

// followPath is a pass that makes TunnelUp follow the path.
func followPath(ctx context.Context, w *statusWriter, watched *v1alpha1.Peering) error {
	p := w.current(ctx, watched)
	status, v := p.Status.DeepCopy(), verdict{metav1.ConditionFalse, v1alpha1.ReasonProbesLost, ""}
	if status.Tunnel.Paths[0].Up {
		v = verdict{metav1.ConditionTrue, v1alpha1.ReasonTunnelUp, ""}
	}
	set(&status.Conditions, v1alpha1.ConditionTunnelUp, v, 1)
	return w.write(ctx, p, status)
}

// A path is down for a moment. The gateway takes that back before the controller has written it down, and the pass for that comes before the watch
// shows the controller's write. There is no further pass.
func TestStatus_IsTakenBackThoughTheWatchIsBehind(t *testing.T) {
	for name, silent := range map[string]bool{"the write is answered": false, "the answer is lost": true} {
		t.Run(name, func(t *testing.T) {
			server := &storedPeering{now: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}, version: 5} // versions pass 9
			w := newStatusWriter(server)
			if err := followPath(t.Context(), w, server.measure(true)); err != nil {
				t.Fatal(err)
			}
			down, up := server.measure(false), server.measure(true)
			server.silent = silent
			if err := followPath(t.Context(), w, down); (err != nil) != silent || server.saysUp() {
				t.Fatalf("the pass that sees the path down: %v, %+v", err, server.now.Status)
			}
			server.silent = false
			for range 2 {
				if err := followPath(t.Context(), w, up); err != nil {
					t.Fatal(err)
				}
			}
			if !server.saysUp() || server.writes != 3 {
				t.Errorf("after %d writes, of 3 that are needed, the status is %+v", server.writes, server.now.Status)
			}
		})
	}
}

func TestStatus_IsNotReadWhileTheWatchKeepsUp(t *testing.T) {
	server := &storedPeering{now: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}}
	w := newStatusWriter(server)
	for _, up := range []bool{true, false, true} {
		if err := followPath(t.Context(), w, server.measure(up)); err != nil || server.saysUp() != up {
			t.Fatalf("with the path up: %v, the status is %+v: %v", up, server.now.Status, err)
		}
	}
	if server.reads != 0 {
		t.Errorf("%d reads", server.reads)
	}
}

func TestStatus_IsWrittenAgainAfterABackupCameBack(t *testing.T) {
	server := &storedPeering{now: &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "away", UID: "a"}}}
	w := newStatusWriter(server)
	backup := server.measure(true)
	server.version += 1000
	if err := followPath(t.Context(), w, backup); err != nil {
		t.Fatal(err)
	}
	server.now, server.version = backup.DeepCopy(), 1
	if err := followPath(t.Context(), w, backup); err != nil || !server.saysUp() {
		t.Errorf("the status is %+v: %v", server.now.Status, err)
	}
}
