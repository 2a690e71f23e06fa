//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const statefulSetReplicas = 3

// deploymentReplicas is the number of pods on the virtual node in addition to those of the StatefulSet.
func deploymentReplicas() int32 { return framework.ShortOrLong[int32](17, 97) }

// TestDisruptions runs a series of operational failures. After each, all expected pods run, no pod has two twins, and
// Events report what happened.
func TestDisruptions(t *testing.T) {
	s := newScenario(t)
	s.createRemoteDeployment("web", deploymentReplicas(), withShortTolerations)
	s.createStatefulSet("db", func(spec *appsv1.StatefulSetSpec) {
		spec.Replicas = ptr.To[int32](statefulSetReplicas)
		spec.PodManagementPolicy = appsv1.ParallelPodManagement
		spec.Template.Spec = remoteSpec()
		withShortTolerations(&spec.Template.Spec)
	})

	s.awaitAllRunning()
	// The storm precedes any cut of the link. A twin that disappears while its watch is down is recreated instead.
	t.Run("EvictionStorm", func(t *testing.T) { s.withT(t).testEvictionStorm() })
	t.Run("NodeDeleted", func(t *testing.T) { s.withT(t).testNodeDeleted() })
	t.Run("DrainWithBudget", func(t *testing.T) { s.withT(t).testDrainWithBudget() })
	t.Run("ProviderRestored", func(t *testing.T) { s.withT(t).testRestoredFromBackup(s.provider) })
	t.Run("HomeRestored", func(t *testing.T) { s.withT(t).testRestoredFromBackup(s.consumer) })
	t.Run("ProviderNodeDies", func(t *testing.T) { s.withT(t).testProviderNodeDies() })
}

// withShortTolerations makes pods tolerate an unreachable or NotReady node for only five seconds.
func withShortTolerations(spec *corev1.PodSpec) {
	for _, taint := range []string{corev1.TaintNodeUnreachable, corev1.TaintNodeNotReady} {
		spec.Tolerations = append(spec.Tolerations, corev1.Toleration{
			Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](5),
		})
	}
}

// awaitAllRunning waits until all expected pods run, and returns a map from pod UID to twin UID.
func (s *scenario) awaitAllRunning() map[types.UID]types.UID {
	s.Helper()
	var twinOf map[types.UID]types.UID
	s.eventually(longTimeout, "all pods run, each with one twin", func(ctx context.Context) (err error) {
		twinOf, err = s.checkAllRunning(ctx)
		return err
	})
	return twinOf
}

func (s *scenario) checkAllRunning(ctx context.Context) (map[types.UID]types.UID, error) {
	pods, err := s.listPods(ctx)
	if err != nil {
		return nil, err
	}
	if want := int(deploymentReplicas()) + statefulSetReplicas; len(pods) != want {
		return nil, fmt.Errorf("found %d pods, want %d", len(pods), want)
	}

	for i := range pods {
		if err := checkReady(&pods[i]); err != nil {
			return nil, err
		}
	}

	if err := s.checkOneTwinEach(ctx, pods); err != nil {
		return nil, err
	}

	twins, err := s.listTwins(ctx)
	if err != nil {
		return nil, err
	}

	out := map[types.UID]types.UID{}
	for i := range twins {
		if err := checkReady(&twins[i]); err != nil {
			return nil, err
		}
		out[originUID(&twins[i])] = twins[i].UID
	}
	return out, nil
}

// testNodeDeleted deletes the virtual node, first with the peer reachable and then with the link cut. Kubernetes
// garbage-collects the pods of a node that is missing for 40 s.
func (s *scenario) testNodeDeleted() {
	before := s.awaitAllRunning()
	link := s.provider.Link()
	for _, cut := range []bool{false, true} {
		if cut {
			s.Cleanup(func() { s.must(link.Restore()) })
			s.must(link.Cut(lab.Refuse))
		}

		old, err := s.getVirtualNode(s.ctx)
		s.must(err)
		s.must(s.consumer.Kube.CoreV1().Nodes().Delete(s.ctx, nodeName, metav1.DeleteOptions{}))
		s.eventually(shortTimeout, fmt.Sprintf("the node is recreated, link cut: %v", cut), func(ctx context.Context) error {
			node, err := s.getVirtualNode(ctx)
			if err == nil && node.UID == old.UID {
				return errors.New("the node still has its old UID")
			}
			if err != nil {
				return err
			}

			csiNode, err := s.consumer.Kube.StorageV1().CSINodes().Get(ctx, nodeName, getOptions())
			if err == nil && (len(csiNode.OwnerReferences) != 1 || csiNode.OwnerReferences[0].UID != node.UID) {
				return fmt.Errorf("its CSINode has the owners %v", csiNode.OwnerReferences)
			}
			return err
		})
	}

	s.must(link.Restore())
	s.eventually(shortTimeout, "the node is Ready", func(ctx context.Context) error { return s.checkNodeReady(ctx, corev1.ConditionTrue) })
	if current := s.awaitAllRunning(); !maps.Equal(before, current) {
		s.Errorf("pods or twins were replaced:\n%v\n%v", before, current)
	}
}

// testEvictionStorm evicts all of the tenant's pods in the provider at once.
func (s *scenario) testEvictionStorm() {
	before := s.awaitAllRunning()
	twins, err := s.listTwins(s.ctx)
	s.must(err)
	for _, twin := range twins {
		s.must(s.provider.Kube.PolicyV1().Evictions(twin.Namespace).Evict(s.ctx, &policyv1.Eviction{
			ObjectMeta: metav1.ObjectMeta{Name: twin.Name, Namespace: twin.Namespace},
		}))
	}

	s.eventually(shortTimeout, "each pod has an Event", func(ctx context.Context) error {
		return s.checkAllHaveEvent(ctx, slices.Collect(maps.Keys(before)), "DisruptedAtProvider")
	})
	for uid := range s.awaitAllRunning() {
		if before[uid] != "" {
			s.Errorf("pod %s was not replaced, as it would be after an eviction at home", uid)
		}
	}
}

// checkAllHaveEvent returns an error unless each pod has an Event with the given reason.
func (s *scenario) checkAllHaveEvent(ctx context.Context, pods []types.UID, reason string) error {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	hasEvent := map[types.UID]bool{}
	others := map[types.UID][]string{}
	for _, e := range events.Items {
		if e.Reason == reason {
			hasEvent[e.InvolvedObject.UID] = true
		}
		others[e.InvolvedObject.UID] = append(others[e.InvolvedObject.UID], e.Reason+": "+e.Message)
	}

	for _, uid := range pods {
		if !hasEvent[uid] {
			return fmt.Errorf("%d of %d pods have an Event %s, not %s, which has %q", len(hasEvent), len(pods), reason, uid, others[uid])
		}
	}
	return nil
}

// testRestoredFromBackup restores a cluster's etcd from a backup, after pods were created and deleted.
func (s *scenario) testRestoredFromBackup(cluster *testCluster) {
	old := s.awaitAllRunning()
	s.must(cluster.Backup(s.ctx))
	s.ensureSpillwaydRunning(cluster)
	deleted := slices.Collect(maps.Keys(old))[:3]
	for _, uid := range deleted {
		s.deleteByUID(uid)
	}

	s.expectTwinsKept("after the backup", old, s.awaitAllRunning(), deleted)
	s.advanceResourceVersion(cluster) // otherwise resource versions would quickly catch up after the restore
	s.must(cluster.RestoreBackup(s.ctx))
	s.ensureSpillwaydRunning(cluster)
	start := time.Now()
	current := s.awaitAllRunning()
	s.Logf("recovered %s after the restore", time.Since(start).Round(time.Second))
	s.expectTwinsKept("after the restore", old, current, deleted)
}

// expectTwinsKept fails the test unless every pod that was not deleted still has its original twin. It logs the Events
// of those that do not.
func (s *scenario) expectTwinsKept(when string, old, current map[types.UID]types.UID, deleted []types.UID) {
	s.Helper()
	for local, twin := range old {
		if current[local] == twin || slices.Contains(deleted, local) {
			continue
		}

		s.Errorf("%s: pod %s had the twin %s and has %q", when, local, twin, current[local])
		for cluster, uid := range map[*testCluster]types.UID{s.consumer: local, s.provider: twin} {
			events, err := cluster.Kube.CoreV1().Events(metav1.NamespaceAll).List(s.ctx,
				metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(uid)})
			s.must(err)
			for _, e := range events.Items {
				s.Logf("%s, %s: %s: %s: %s", cluster.Name(), e.CreationTimestamp.Format(time.TimeOnly),
					e.InvolvedObject.Name, e.Reason, e.Message)
			}
		}
	}
}

// advanceResourceVersion raises a cluster's resource version by 1000 writes.
func (s *scenario) advanceResourceVersion(cluster *testCluster) {
	s.Helper()
	configMaps := cluster.Kube.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	for i := range 1000 {
		_, err := configMaps.Patch(s.ctx, "kube-root-ca.crt", types.MergePatchType,
			fmt.Appendf(nil, `{"metadata":{"annotations":{"n":"%d"}}}`, i), metav1.PatchOptions{})
		s.must(err)
	}
}

func (s *scenario) deleteByUID(uid types.UID) {
	s.Helper()
	pods, err := s.listPods(s.ctx)
	s.must(err)
	for _, pod := range pods {
		if pod.UID == uid {
			s.deletePod(pod.Name, metav1.DeleteOptions{})
		}
	}
}

// testProviderNodeDies kills a node of the provider. As with a dead node at home, its pods are replaced when their
// tolerations expire. StatefulSet pods are not replaced while a twin with their name exists.
func (s *scenario) testProviderNodeDies() {
	s.awaitAllRunning()
	twins, err := s.listTwins(s.ctx)
	s.must(err)
	dead := ""
	podsByNode := map[string][]types.UID{}
	for i := range twins {
		node := twins[i].Spec.NodeName
		podsByNode[node] = append(podsByNode[node], originUID(&twins[i]))
		if twins[i].Labels["app"] == "db" {
			dead = node
		}
	}

	s.must(s.provider.Kill(s.ctx, dead))
	s.Cleanup(func() { s.must(s.provider.Restart(s.ctx, dead)) })
	s.eventually(longTimeout, fmt.Sprintf("the %d pods on the dead node have an Event", len(podsByNode[dead])),
		func(ctx context.Context) error {
			return s.checkAllHaveEvent(ctx, podsByNode[dead], "NodeTaintedAtProvider")
		})
	s.eventually(shortTimeout, "their replacements run",
		func(ctx context.Context) error { return s.checkReplicas(ctx, "web", deploymentReplicas()) })
	s.must(s.checkStatefulSetIdentity(s.ctx))
	s.restartProviderNode(dead)
	s.awaitAllRunning()
}

// restartProviderNode restarts a node and keeps it cordoned until the node controller has noticed. Until then, the
// controller marks new pods as not Ready, which a kubelet reverts but a simulated node does not.
func (s *scenario) restartProviderNode(name string) {
	s.Helper()
	s.cordonProvider(true, name)
	defer s.cordonProvider(false, name)

	s.must(s.provider.Restart(s.ctx, name))
	s.eventually(longTimeout, "the node controller has seen that "+name+" is back", func(ctx context.Context) error {
		node, err := s.provider.Kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
		if err == nil && slices.ContainsFunc(node.Spec.Taints,
			func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }) {
			err = fmt.Errorf("it has the taints %v", node.Spec.Taints)
		}
		return err
	})
}

// checkStatefulSetIdentity returns an error if two twins share a name, or if a StatefulSet pod is gone or is
// terminating without a twin.
func (s *scenario) checkStatefulSetIdentity(ctx context.Context) error {
	twins, err := s.listTwins(ctx)
	if err != nil {
		return err
	}

	hasTwin := map[string]bool{}
	for _, twin := range twins {
		if hasTwin[twin.Name] {
			return fmt.Errorf("%s runs twice", twin.Name)
		}
		hasTwin[twin.Name] = true
	}

	for i := range statefulSetReplicas {
		pod, err := s.getPod(ctx, fmt.Sprintf("db-%d", i))
		if apierrors.IsNotFound(err) {
			return fmt.Errorf("db-%d is gone before its twin has terminated", i)
		}
		if err != nil {
			return err
		}
		if terminating := pod.DeletionTimestamp != nil; terminating && !hasTwin[pod.Name] {
			return fmt.Errorf("%s waits for a twin that is gone", pod.Name)
		}
	}

	return nil
}
