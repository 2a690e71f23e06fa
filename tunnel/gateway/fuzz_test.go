//go:build linux

package gateway

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/spillway-dev/spillway/internal/runtime/recovery/recoverytest"
)

// The callbacks that FuzzDelegate selects.
const (
	callMsg byte = iota
	callMerge
	callJoin
	callUpdate
	callLeave
	callbacks
)

// fuzzCall encodes a step of FuzzDelegate: the callback, the node, the length of the payload, the payload.
func fuzzCall(callback, node byte, payload []byte) []byte {
	return append([]byte{callback, node, byte(len(payload))}, payload...)
}

// FuzzDelegate: no sequence of payloads panics the delegate or the code that reads the table afterwards.
func FuzzDelegate(f *testing.F) {
	meta := announcement{session: 2, version: 1, gateway: true, claims: claims(1, math.MaxUint64)}.encode()
	join := fuzzCall(callJoin, 1, meta)
	f.Add(slices.Concat(join, fuzzCall(callUpdate, 1, announcement{session: 2, version: 2, leaving: true}.encode()),
		fuzzCall(callLeave, 1, nil)))
	f.Add(slices.Concat(fuzzCall(callMerge, 0, encodeHolders([]Holder{{"a", 7}, {"", 2}, {"x", 3}})), fuzzCall(callLeave, 2, nil)))
	for kind := msgAnnouncement; kind <= msgHeartbeat; kind++ {
		f.Add(slices.Concat(join, fuzzCall(callMsg, 0, message{kind: kind, from: "b", target: "b", announcement: meta}.encode())))
	}
	f.Fuzz(func(t *testing.T, steps []byte) {
		p := New(Config{Node: "a", Log: recoverytest.Forbid(t)})
		p.SetCluster([]string{"a", "b", "c"}, nil, 3)
		d := delegate{p}
		now := time.Now().Add(time.Minute)
		for len(steps) >= 3 {
			end := min(3+int(steps[2]), len(steps))
			payload := steps[3:end]
			node := &memberlist.Node{Name: []string{"a", "b", "c", "other", ""}[steps[1]%5], Meta: payload}
			map[byte]func(){
				callMsg: func() { d.NotifyMsg(payload) }, callMerge: func() { d.MergeRemoteState(payload, false) },
				callJoin: func() { d.NotifyJoin(node) }, callUpdate: func() { d.NotifyUpdate(node) },
				callLeave: func() { d.NotifyLeave(node) },
			}[steps[0]%callbacks]()
			steps = steps[end:]

			for _, slot := range p.table.slotsToTake(now) {
				p.table.takeoverReason(slot, now)
				p.table.finishTake(slot, 0, ErrUnreachable, now)
			}
			p.table.pingTargets(now, true)
			p.table.tcpProbeTargets(now)
			p.Members()
			if _, err := decodeAnnouncement(d.NodeMeta(memberlist.MetaMaxSize)); err != nil {
				t.Fatalf("own announcement: %v", err)
			}
			if _, err := decodeHolders(d.LocalState(false)); err != nil {
				t.Fatalf("own state: %v", err)
			}
		}
	})
}

// TestDelegate_RecoversFromPanic: each callback survives a panic and releases the pool's lock.
func TestDelegate_RecoversFromPanic(t *testing.T) {
	node := &memberlist.Node{Name: "b", Meta: announcement{}.encode()}
	for name, call := range map[string]func(delegate){
		"NodeMeta":         func(d delegate) { d.NodeMeta(0) },
		"NotifyMsg":        func(d delegate) { d.NotifyMsg(message{kind: msgHeartbeat}.encode()) },
		"LocalState":       func(d delegate) { d.LocalState(false) },
		"MergeRemoteState": func(d delegate) { d.MergeRemoteState(encodeHolders(nil), false) },
		"NotifyJoin":       func(d delegate) { d.NotifyJoin(node) },
		"NotifyUpdate":     func(d delegate) { d.NotifyUpdate(node) },
		"NotifyLeave":      func(d delegate) { d.NotifyLeave(node) },
		"NotifyConflict":   func(d delegate) { d.NotifyConflict(nil, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			p := New(Config{Node: "a", Log: recoverytest.Expect(t, 1)})
			p.table = nil
			call(delegate{p})
			if !p.mu.TryLock() {
				t.Error("the lock is still held")
			}
		})
	}
}
