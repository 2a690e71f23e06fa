//go:build linux

package soak

import (
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// departure is a way to leave the round's peer. It has its own phase, because it would also remove stuck pods.
type departure struct {
	name string
	run  func(*round) error // nil if home stays
}

func pickDeparture(random random) departure {
	if random.chance(55) {
		return departure{}
	}

	return pick(random,
		departure{"drain", (*round).drain},
		departure{"unpeer", (*round).unpeer},
		departure{"delete the Peering", (*round).deletePeering},
		departure{"unpeer during an outage", (*round).unpeerDuringOutage},
	)
}

// depart lets all replacements run at home, so that the departure has to succeed.
func (r *round) depart() error {
	r.record("", "delete all policies and Migrations")
	if err := errors.Join(inParallel(r.users, (*user).optOut), r.batch.delete(policies, policyName)); err != nil {
		return err
	}

	pause(r.ctx, r.random.between(time.Second, 2*time.Second))
	r.record("", "leave %s", r.peer)
	return r.departure.run(r)
}

func (r *round) drain() error {
	return errors.Join(r.spillway(r.ctx, "drain", r.peer, "--timeout", timeout.String()), r.spillway(r.ctx, "uncordon", r.peer))
}

func (r *round) unpeer() error {
	return r.spillway(r.ctx, "unpeer", r.peer, "--remote-context", r.peer, "--yes")
}

func (r *round) deletePeering() error {
	peerings := r.clusters[home].Peerings
	if err := peerings.Delete(r.ctx, r.peer, metav1.DeleteOptions{}); err != nil {
		return err
	}

	gone := r.await(timeout, func() bool {
		_, err := peerings.Get(r.ctx, r.peer, metav1.GetOptions{})
		return apierrors.IsNotFound(err)
	})
	if !gone {
		return fmt.Errorf("the Peering %s was not removed within %s", r.peer, timeout)
	}
	return r.removeTenant()
}

func (r *round) removeTenant() error {
	return r.spillway(r.ctx, "unpeer", home, "--context", r.peer, "--yes")
}

func (r *round) unpeerDuringOutage() error {
	link := r.clusters[r.peer].Link()
	if err := link.Cut(lab.Refuse); err != nil {
		return err
	}

	if err := errors.Join(r.unpeerUnreachable(), link.Restore()); err != nil {
		return err
	}
	return r.removeTenant()
}

// unpeerUnreachable uses --force only if the command asks for it. Without it, budgets must hold, and no
// StatefulSet's pod may run twice.
func (r *round) unpeerUnreachable() error {
	noticed := r.await(timeout, func() bool {
		peering, err := r.clusters[home].Peerings.Get(r.ctx, r.peer, metav1.GetOptions{})
		return err == nil && !meta.IsStatusConditionTrue(peering.Status.Conditions, v1alpha1.ConditionReady)
	})
	if !noticed {
		return fmt.Errorf("the Peering %s stays Ready although its link is cut", r.peer)
	}

	for _, name := range r.namespaces() {
		waiver := r.waiver(name, timeout)
		waiver.OnlyMaxUnavailable = true
		r.recorder.Waive(waiver)
	}

	err := r.spillway(r.ctx, "unpeer", r.peer, "--yes")
	if err != nil && strings.Contains(err.Error(), "--force") {
		r.record("", "unpeer --force")
		for _, name := range r.namespaces() {
			r.recorder.Waive(r.waiver(name, timeout))
		}
		return r.spillway(r.ctx, "unpeer", r.peer, "--yes", "--force")
	}

	pause(r.ctx, 5*time.Second) // replacements start while the twins still run
	return err
}
