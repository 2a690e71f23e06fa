package network

import (
	"encoding/base64"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// peerThatSaw returns a Peering whose peer has the key "peer" and has acknowledged the given keys.
func peerThatSaw(keys ...string) *v1alpha1.Peering {
	p := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{}}}
	p.Spec.Tunnel = &v1alpha1.Tunnel{Remote: gatewaysOf("peer")}
	p.Spec.Tunnel.Remote.KeyVersion = 5
	p.Spec.Tunnel.Remote.SeenKeys = keys
	return p
}

func TestRotation_NextStep(t *testing.T) {
	type peering = v1alpha1.Peering
	for name, row := range map[string]struct {
		rotation func(*Rotation)
		peer     func(*peering) // edits a peer that has seen only the current key
		step     RotationStep
		state    v1alpha1.PeerKeyState // empty if there is no status
	}{
		"no request": {rotation: func(r *Rotation) {
			r.Request = ""
			r.Keys.Next = nil
		}},
		"a new request":               {rotation: func(r *Rotation) { r.Keys.Next = nil }, step: RotationGenerate},
		"the request was withdrawn":   {rotation: func(r *Rotation) { r.Request = "" }, step: RotationCancel},
		"a peer has not acknowledged": {state: v1alpha1.PeerKeysPending},
		"forced":                      {rotation: func(r *Rotation) { r.Force = true }, step: RotationSwitch, state: v1alpha1.PeerKeysPending},
		"carried out": {rotation: func(r *Rotation) {
			r.Rotated = r.Request
			r.Keys.Next = nil
		},
			state: v1alpha1.PeerKeysAcknowledged},
		"all peers have acknowledged": {peer: func(p *peering) { p.Spec.Tunnel.Remote.SeenKeys = []string{"now-0", "next-0"} },
			step: RotationSwitch, state: v1alpha1.PeerKeysAcknowledged},
		"a peer acknowledges a canceled rotation": {peer: func(p *peering) { p.Spec.Tunnel.Remote.SeenKeys = []string{"now-0", "other"} },
			state: v1alpha1.PeerKeysPending},
		"a peer is too old": {peer: func(p *peering) { p.Spec.Tunnel.Remote = gatewaysOf("peer") }, state: v1alpha1.PeerKeysUnsupported},
		"a peer's network is unknown": {peer: func(p *peering) { p.Spec.Tunnel.Remote = nil },
			step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
		"a peer has no gateway": {peer: func(p *peering) { p.Spec.Tunnel.Remote.Gateways = nil },
			step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
		"a peer's tunnel is off": {peer: func(p *peering) { p.Spec.Tunnel.Mode = v1alpha1.TunnelModeOff },
			step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
		"a peer's access is revoked": {peer: func(p *peering) { p.Spec.Share = &v1alpha1.Share{Revoked: true} },
			step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
		"a duplicate Peering": {peer: func(p *peering) {
			p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Reason: v1alpha1.ReasonDuplicate}}
		}, step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
		"this cluster has no gateway": {rotation: func(r *Rotation) { r.Slots = 0 }, step: RotationSwitch, state: v1alpha1.PeerKeysNoTunnel},
	} {
		t.Run(name, func(t *testing.T) {
			r := Rotation{Request: "b", Rotated: "a", Slots: 1, Keys: Keys{Current: []string{"now-0", "now-1"}, Next: []string{"next-0", "next-1"}}}
			p := peerThatSaw("now-0")
			if row.rotation != nil {
				row.rotation(&r)
			}
			if row.peer != nil {
				row.peer(p)
			}
			if step := r.NextStep([]*peering{peerThatSaw("now-0", "next-0"), p}); step != row.step {
				t.Errorf("step %q, want %q", step, row.step)
			}

			var want *v1alpha1.KeyRotation
			if row.state != "" {
				want = &v1alpha1.KeyRotation{Request: "b", Switched: r.Rotated == "b", Peer: row.state}
			}
			if diff := cmp.Diff(want, r.Status(p)); diff != "" {
				t.Errorf("status (-want +got):\n%s", diff)
			}
		})
	}
}

// The keys that come into use are the ones that were announced, in whichever Secret holds them.
func TestSecrets_RotationData(t *testing.T) {
	for _, secret := range []string{v1alpha1.GatewaySecret, v1alpha1.TunnelSecret} {
		t.Run(secret, func(t *testing.T) {
			s, _, _ := CompleteKeys(nil)
			slots := s[v1alpha1.GatewaySecret]
			delete(s, v1alpha1.GatewaySecret)
			maps.Copy(slots, s[secret])
			s[secret] = slots

			apply := func(step RotationStep) (current, next []string) {
				maps.Copy(slots, s.RotationData(step))
				maps.DeleteFunc(slots, func(_ string, value []byte) bool { return value == nil })
				missing, current, err := CompleteKeys(s)
				if err != nil || len(missing) > 0 {
					t.Fatalf("after %q: %d Secrets lack keys, error %v", step, len(missing), err)
				}
				return current, s.NextPublic()
			}

			first, _ := apply(RotationNone)
			apply(RotationGenerate)
			if current, next := apply(RotationCancel); !slices.Equal(current, first) || next != nil {
				t.Errorf("canceled: current %v and next %v, want %v and none", current, next, first)
			}

			current, announced := apply(RotationGenerate)
			if !slices.Equal(current, first) || len(announced) != v1alpha1.MaxSlots || slices.Equal(announced, first) {
				t.Errorf("generated: current %v and next %v, want %v and new ones", current, announced, first)
			}
			if current, next := apply(RotationSwitch); !slices.Equal(current, announced) || next != nil {
				t.Errorf("switched: current %v and next %v, want %v and none", current, next, announced)
			}
		})
	}
}

func TestRemoteGateways(t *testing.T) {
	for name, row := range map[string]struct {
		statusVersion int64 // the spec has version 5
		want          string
	}{
		"Git has reverted the spec":               {6, "announced"},
		"the spec is up to date":                  {5, "peer"},
		"an administrator has written newer keys": {4, "peer"},
	} {
		t.Run(name, func(t *testing.T) {
			p := peerThatSaw()
			p.Status.Tunnel.RemoteKeys = &v1alpha1.RemoteKeys{KeyVersion: row.statusVersion, Gateways: gatewaysOf("announced").Gateways}
			if got := RemoteGateways(p)[0].PublicKey; got != row.want {
				t.Errorf("%s: key %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestIsOutdated(t *testing.T) {
	for name, row := range map[string]struct {
		key     string
		version int64 // the spec has the key "peer" in version 5
		want    bool
	}{
		"newer keys":                   {"other", 6, false},
		"replaced keys":                {"other", 4, true},
		"the same keys, older version": {"peer", 4, false},
		"a peer without key versions":  {"other", 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			announced := gatewaysOf(row.key)
			announced.KeyVersion = row.version
			if got := IsOutdated(announced, &peerThatSaw().Spec); got != row.want {
				t.Errorf("%s: outdated %v, want %v", name, got, row.want)
			}
		})
	}
}

func TestKeyTaken_NextKeys(t *testing.T) {
	other := peerThatSaw()
	other.Name = "other"
	other.Spec.Tunnel.Remote.Gateways[0].NextPublicKey = "peer-next"
	for name, row := range map[string]struct {
		announced v1alpha1.GatewaySlot
		taken     bool
	}{
		"unique keys":                        {v1alpha1.GatewaySlot{PublicKey: "a", NextPublicKey: "b"}, false},
		"the next key is a local one":        {v1alpha1.GatewaySlot{PublicKey: "a", NextPublicKey: "ours"}, true},
		"the next key is another peer's":     {v1alpha1.GatewaySlot{PublicKey: "a", NextPublicKey: "peer"}, true},
		"the key is another peer's next one": {v1alpha1.GatewaySlot{PublicKey: "peer-next"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			announced := &v1alpha1.ClusterNetwork{Gateways: []v1alpha1.GatewaySlot{row.announced}}
			err := KeyTaken(&v1alpha1.Peering{}, announced, []string{"ours"}, []*v1alpha1.Peering{other})
			if errors.Is(err, ErrKey) != row.taken {
				t.Errorf("%s: error %v, want one: %v", name, err, row.taken)
			}
		})
	}
}

func TestCheck_Keys(t *testing.T) {
	type announcement = v1alpha1.ClusterNetwork
	key := base64.StdEncoding.EncodeToString(make([]byte, keyBytes))
	for name, row := range map[string]struct {
		edit func(*announcement)
		want string // substring of the error; empty if there is none
	}{
		"valid keys": {func(n *announcement) {
			n.Gateways[0].NextPublicKey = key
			n.SeenKeys = []string{key}
		}, ""},
		"a bad next key":            {func(n *announcement) { n.Gateways[0].NextPublicKey = "x" }, "next key"},
		"another spelling of a key": {func(n *announcement) { n.Gateways[0].PublicKey = key[:42] + "B=" }, "key of gateway slot 0"},
		"a bad seen key":            {func(n *announcement) { n.SeenKeys = []string{"x"} }, "seen keys"},
		"too many seen keys":        {func(n *announcement) { n.SeenKeys = slices.Repeat([]string{key}, 17) }, "seen keys"},
		"a negative version":        {func(n *announcement) { n.KeyVersion = -1 }, "out of range"},
	} {
		t.Run(name, func(t *testing.T) {
			n := gatewaysOf(key)
			row.edit(n)
			if err := Check(n); (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("%s: error %v, want %q", name, err, row.want)
			}
		})
	}
}
