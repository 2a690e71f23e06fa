//go:build linux

package soak

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// reconnectTime is how long home may still consider a peer lost after the link is back.
const reconnectTime = 10 * time.Second

// fault is a disturbance that lasts while the users operate.
type fault struct {
	name    string
	percent int // of the rounds
	// run begins the fault, and ends it after about the duration.
	run func(*round, random, time.Duration) error
}

func allFaults() []fault {
	return []fault{
		{"the link is cut", 45, (*round).cutLink},
		{"the peer is cordoned", 35, (*round).cordonPeer},
		{"the peer is drained", 10, (*round).drainPeer},
		{"a pool of the provider is full", 15, (*round).fillPool},
		{"home is full", 15, (*round).fillHome},
		{"a controller fails", 35, (*round).failController},
	}
}

func (r *round) inject(f fault, random random) error {
	pause(r.ctx, random.between(0, 1500*time.Millisecond))
	r.record("", "begin: %s (the peer is %s)", f.name, r.peer)
	defer r.record("", "end: %s", f.name)

	return f.run(r, random, random.between(9*time.Second, 13*time.Second))
}

func (r *round) cutLink(random random, d time.Duration) error {
	if random.chance(50) {
		d += 12 * time.Second // long enough to detect the loss, and then for onPeerLost
	}

	for _, u := range r.users {
		if u.recreatesLostPods {
			r.recorder.Waive(r.waiver(u.name, d+reconnectTime))
		}
	}

	link := r.clusters[r.peer].Link()
	err := link.Cut(pick(random, lab.Refuse, lab.Blackhole))
	pause(r.ctx, d)
	return errors.Join(err, link.Restore())
}

// waiver lets Spillway give up a namespace's pods in the peer, from now on for a duration.
func (r *round) waiver(namespace string, d time.Duration) invariants.Waiver {
	now := time.Now()
	return invariants.Waiver{Period: invariants.Period{From: now, Until: now.Add(d)}, Namespace: namespace, Peer: r.peer}
}

func (r *round) cordonPeer(_ random, d time.Duration) error {
	err := r.spillway(r.ctx, "cordon", r.peer)
	pause(r.ctx, d)
	return errors.Join(err, r.spillway(r.ctx, "uncordon", r.peer))
}

// drainPeer accepts that the drain refuses or times out, because users pin pods to the peer meanwhile.
func (r *round) drainPeer(_ random, d time.Duration) error {
	if err := r.spillway(r.ctx, "drain", r.peer, "--timeout", d.String()); err != nil {
		r.record("", "%.300q", err)
	}
	return r.spillway(r.ctx, "uncordon", r.peer)
}

func (r *round) fillPool(random random, d time.Duration) error {
	return r.cordonNode(r.clusters[r.peer], random, d)
}

func (r *round) fillHome(random random, d time.Duration) error {
	return r.cordonNode(r.clusters[home], random, d)
}

func (r *round) cordonNode(c *cluster, random random, d time.Duration) error {
	node := pick(random, c.Nodes...)
	setUnschedulable := func(value bool) error {
		patch := fmt.Appendf(nil, `{"spec": {"unschedulable": %t}}`, value)
		_, err := c.Kube.CoreV1().Nodes().Patch(r.ctx, node, types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	}

	err := setUnschedulable(true)
	pause(r.ctx, d)
	return errors.Join(err, setUnschedulable(false))
}

// failController kills or freezes one replica at home, both, or the provider's controller, while pods are in motion.
func (r *round) failController(random random, d time.Duration) error {
	atHome := r.clusters[home].controllers
	victims := pick(random, atHome[:1], atHome[1:], atHome, r.clusters[r.peer].controllers)
	freeze := random.chance(30)
	delay := random.between(time.Second, d/2)
	pause(r.ctx, delay)

	return inParallel(victims, func(controller *lab.Proc) error {
		if freeze {
			r.record("", "freeze %s", controller.Name())
			err := syscall.Kill(controller.PID(), syscall.SIGSTOP)
			pause(r.ctx, d-delay)
			return errors.Join(err, syscall.Kill(controller.PID(), syscall.SIGCONT))
		}

		r.record("", "kill %s", controller.Name())
		err := controller.Kill()
		pause(r.ctx, d-delay)
		return errors.Join(err, controller.Restart())
	})
}
