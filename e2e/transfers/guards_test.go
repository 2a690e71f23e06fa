//go:build linux

package transfers

import (
	"context"
	"errors"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestGuards checks that neither side removes the only current copy of a volume without the flag that names the loss.
// It then un-peers the clusters with that flag, and peers them again.
func TestGuards(t *testing.T) {
	const discard = "--discard-volumes"
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	f.migrate(statefulSet, peer)
	pod := f.expectServing(peer, w)
	t.Cleanup(func() { f.check(f.Peer(context.Background())) })

	commands := []struct {
		cluster string
		args    []string
	}{
		{home, []string{"unpeer", peer}},
		{home, []string{"unpeer", peer, "--force"}},
		{home, []string{"drain", peer, "--force"}},
		{home, []string{"uninstall", "--pods", "home", "--yes"}},
		{peer, []string{"unpeer", home}},
		{peer, []string{"uninstall", "--evict-tenants", "--yes"}},
	}
	expectRefusals := func() {
		t.Helper()
		for _, c := range commands {
			f.expectRefusal(c.cluster, c.args, statefulPVC, discard)
		}
		f.expectNeverStopped(w, pod)
	}
	expectRefusals()
	f.release()
	f.deleteMigration()
	f.expectNoTransfers()
	expectRefusals() // now only the volume says that it was transferred

	for _, c := range commands {
		_, err := f.RunCLI(t.Context(), timeout, c.cluster, slices.Concat(c.args, []string{discard, "--dry-run"})...)
		f.check(err)
	}
	f.expectNeverStopped(w, pod)

	w.stopLoad()
	f.spillway("unpeer", peer, discard, "--timeout", timeout.String())
	f.eventually("the virtual node is gone", func(ctx context.Context) error {
		if _, err := f.Home.CoreV1().Nodes().Get(ctx, framework.VirtualNode, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("it exists"), err)
		}
		return nil
	})
	f.expectDeletionLeavesNothing()
}
