//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// refuseWorkload makes the provider reject the twin of the StatefulSet's pod, but not that of a mover.
const refuseWorkload = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: %[1]s}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  validations: [{expression: "object.metadata.name != 'db-0' || !request.namespace.startsWith('%[1]s')"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: %[1]s}
spec: {policyName: %[1]s, validationActions: [Deny]}
`

// TestRollback_PodCannotStart returns to the retained disk, without a copy, from a peer in which the pod has never run.
func TestRollback_PodCannotStart(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	f.check(f.Lab.Cluster(peer).Apply(t.Context(), fmt.Appendf(nil, refuseWorkload, f.namespace)))
	w, _ := f.startDefaultWriter()
	retained := f.disks(home)
	f.migrate(statefulSet, peer, "--no-wait")

	f.eventually("the pod is bound to the virtual node", func(ctx context.Context) error {
		pod, err := f.Home.CoreV1().Pods(f.namespace).Get(ctx, w.name, metav1.GetOptions{})
		if err == nil && (pod.Spec.NodeName != framework.VirtualNode || pod.Status.StartTime != nil) {
			err = fmt.Errorf("it is %s on node %q", pod.Status.Phase, pod.Spec.NodeName)
		}
		return err
	})

	f.control("rollback", "--max-downtime", "1us")
	if unused := f.disks(peer); len(unused) != 1 {
		t.Errorf("the peer has the disks %v, want the unused one until the release", unused)
	}

	f.finishRun(w, home)
	f.expectDisks(home, retained)
}

// TestRollback_MigrationAppliedAgain rolls back and releases with a Migration that was deleted and created again.
func TestRollback_MigrationAppliedAgain(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	f.migrate(statefulSet, peer)
	old, err := f.Migrations(f.namespace).Get(t.Context(), migration, metav1.GetOptions{})
	f.check(err)
	f.deleteMigration()
	_, err = f.Migrations(f.namespace).Create(t.Context(),
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: migration}, Spec: old.Spec}, metav1.CreateOptions{})
	f.check(err)
	f.awaitEnd(v1alpha1.MigrationCompleted)
	f.expectText(f.control("release", "--dry-run"), statefulPVC)
	f.control("rollback")
	f.finishRun(w, home)
}

// TestRollback_PodNotReady fetches a pod that writes but is not Ready, despite maxDowntime and a PodDisruptionBudget.
func TestRollback_PodNotReady(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	f.migrate(statefulSet, peer)
	f.release()
	f.deleteMigration()
	f.expectNoTransfers()

	before := f.expectServing(peer, w)
	_, err := f.Home.AppsV1().StatefulSets(f.namespace).Patch(t.Context(), "db", types.MergePatchType,
		[]byte(`{"spec":{"template":{"spec":{"readinessGates":[{"conditionType":"example.com/never"}]}}}}`), metav1.PatchOptions{})
	f.check(err)
	f.check(f.Lab.Cluster(home).Apply(t.Context(), fmt.Appendf(nil, `{apiVersion: policy/v1, kind: PodDisruptionBudget,
  metadata: {name: db, namespace: %s}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}}`, f.namespace)))

	f.eventually("the pod is replaced, and status says that it is down", func(ctx context.Context) error {
		out, _ := f.RunCLI(ctx, timeout, home, "status")
		if pod, err := f.ReadyPod(peer, f.namespace, w.name); err != nil || pod.UID == before.UID || !strings.Contains(out, f.namespace+"/db-0") {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})

	f.migrate(statefulSet, home, "--max-downtime", "1us", "--no-wait")
	f.awaitTransfer("completes", isCompleted)
	f.expectServing(home, w)
}

func isCompleted(t v1alpha1.VolumeTransfer) bool { return t.Status.Phase == v1alpha1.TransferCompleted }

// TestRollback_DeadPeer follows the manual's way back to the retained disk. It then peers the clusters again.
func TestRollback_DeadPeer(t *testing.T) {
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	retained := f.disks(home)
	f.migrate(statefulSet, peer)
	f.expectServing(peer, w)
	w.stopLoad()

	provider := f.Lab.Cluster(peer)
	restore := sync.OnceValue(func() error {
		ctx := context.Background()
		if err := provider.Restart(ctx, lab.APIServer); err != nil {
			return err
		}
		_, err := f.RunCLI(ctx, timeout, peer, "unpeer", home, "--discard-volumes", "--timeout", timeout.String())
		return errors.Join(err, f.Peer(ctx))
	})
	t.Cleanup(func() { f.check(restore()) })
	f.check(provider.Kill(t.Context(), lab.APIServer))
	f.eventually("the virtual node is NotReady", func(ctx context.Context) error {
		node, err := f.Home.CoreV1().Nodes().Get(ctx, framework.VirtualNode, metav1.GetOptions{})
		if err == nil && isReady(node) {
			err = errors.New("it is Ready")
		}
		return err
	})
	f.expectRefusal(home, []string{"unpeer", peer, "--force"}, statefulPVC, "--discard-volumes")
	f.spillway("unpeer", peer, "--discard-volumes", "--timeout", timeout.String())
	f.control("rollback", "--discard-writes")
	f.check(restore()) // ends the twin, which the test could still reach

	w.ledger.Discard(peer)
	f.startLoad(w)
	f.finishRun(w, home)
	f.expectDisks(home, retained)
}

// TestRollback_PeeringDeleted copies a volume home although the Peering was deleted without the CLI's checks.
func TestRollback_PeeringDeleted(t *testing.T) {
	f := newFixture(t, nil)
	w, _ := f.startDefaultWriter()
	f.migrate(statefulSet, peer)
	f.expectServing(peer, w)
	t.Cleanup(func() { f.check(f.Peer(context.Background())) })

	peerings, err := peeringclient.New(f.Lab.Cluster(home).Config())
	f.check(err)
	f.check(peerings.Delete(t.Context(), peer, metav1.DeleteOptions{}))
	f.eventually("the removal waits for the volume", func(ctx context.Context) error {
		p, err := peerings.Get(ctx, peer, metav1.GetOptions{})
		if err == nil && !meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionVolumesRemoved) {
			err = fmt.Errorf("its conditions are %v", p.Status.Conditions)
		}
		return err
	})
	f.control("rollback")
	f.expectServing(home, w)
	f.release()
	f.eventually("the Peering is gone", func(ctx context.Context) error {
		if _, err := peerings.Get(ctx, peer, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("it exists"), err)
		}
		return nil
	})
	f.expectServing(home, w)
}
