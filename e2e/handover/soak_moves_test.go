//go:build linux

package handover

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// stage is how far a namespace has got on its way to the cloud.
type stage int

const (
	atHome   stage = iota
	migrated       // home retains its disk
	returned       // a handover was rolled back, so the pods are twins again
	native
	finished
)

// owner returns the cluster that has the user's workloads.
func (u *user) owner() string {
	if u.stage >= native {
		return cloud
	}
	return home
}

// move leads from one stage to another. It can be repeated after a failure.
type move struct {
	name string
	to   stage
	run  func() error
}

// moves returns the moves that are possible now. Only the last one may finish the handover, because nothing follows that.
func (u *user) moves(last bool) []move {
	start := move{"handover start", native, func() error { return u.cli(handover("start", u.namespace)) }}
	switch {
	case u.stage == atHome:
		return []move{{"migrate", migrated, func() error { return u.migrate(cloud) }}}
	case u.stage == migrated:
		return []move{
			{"migrate rollback", atHome, func() error { return u.cli("migrate rollback move -n " + u.namespace) }},
			{"migrate release and handover start", native, u.releaseAndStart},
		}
	case u.stage == returned:
		return []move{start, {"migrate home", atHome, func() error { return u.migrate("home") }}}
	case last:
		return []move{{"handover finish", finished, func() error { return u.cli(handover("finish", u.namespace)) }}}
	}

	return []move{{"handover rollback", returned, func() error { return u.cli(handover("rollback", u.namespace)) }}}
}

func (u *user) cli(command string) error {
	_, err := u.RunCLI(u.Context(), timeout/3, home, strings.Fields(command)...)
	return err
}

func (u *user) tryKubectl(cluster, command string) (string, error) {
	return u.try(u.kubectlPath, strings.Fields("--context "+cluster+" -n "+u.namespace+" "+command)...)
}

func (u *user) releaseAndStart() error {
	if err := u.release(); err != nil {
		return err
	}
	return u.cli(handover("start", u.namespace))
}

// release frees the retained disks, if there are any.
func (u *user) release() error {
	transfers, err := u.TransfersOf(u.Context(), u.namespace)
	for _, t := range transfers {
		if t.Status.Phase == v1alpha1.TransferCompleted {
			return u.cli("migrate release move -n " + u.namespace)
		}
	}
	return err
}

// migrate replaces the previous Migration, once that has ended.
func (u *user) migrate(to string) error {
	if err := framework.PollUntil(u.Context(), timeout/4, u.checkMigrationEnded); err != nil {
		return err
	}
	if err := u.release(); err != nil {
		return err
	}
	if _, err := u.tryKubectl(home, "delete migration move --ignore-not-found --timeout 2m"); err != nil {
		return err
	}

	return u.cli("migrate deployment/web statefulset/db --name move --steps 100 --soak 1s --volumes --to " + to + " -n " + u.namespace)
}

func (u *user) checkMigrationEnded(ctx context.Context) error {
	m, err := u.Migrations(u.namespace).Get(ctx, "move", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	switch m.Status.Phase {
	case v1alpha1.MigrationCompleted, v1alpha1.MigrationRolledBack, v1alpha1.MigrationRefused:
		return nil
	}
	return fmt.Errorf("the Migration is %s: %s", m.Status.Phase, m.Status.Message)
}
