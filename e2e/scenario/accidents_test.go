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

// members is the number of pods of the StatefulSet.
const members = 3

// crowd is how many pods are on the virtual node when an accident happens, beside those of a StatefulSet.
func crowd() int32 { return framework.Times[int32](17, 97) }

// TestAccidents: the bad days of an operator, in turn. After each of them every pod that is to run does, none has two twins, and the pods
// say what has happened to them.
func TestAccidents(t *testing.T) {
	s := begin(t)
	s.deployment("web", crowd(), impatient)
	s.statefulSet("db", func(spec *appsv1.StatefulSetSpec) {
		spec.Replicas, spec.PodManagementPolicy, spec.Template.Spec = ptr.To[int32](members), appsv1.ParallelPodManagement, remoteSpec()
		impatient(&spec.Template.Spec)
	})
	s.whole()
	t.Run("NodeDeleted", func(t *testing.T) { s.at(t).nodeDeleted() })
	t.Run("EvictionStorm", func(t *testing.T) { s.at(t).evictionStorm() })
	t.Run("DrainWithBudget", func(t *testing.T) { s.at(t).drainWithBudget() })
	t.Run("ProviderRestored", func(t *testing.T) { s.at(t).restored(s.provider) })
	t.Run("HomeRestored", func(t *testing.T) { s.at(t).restored(s.consumer) })
	t.Run("ProviderNodeDies", func(t *testing.T) { s.at(t).providerNodeDies() })
}

// impatient has pods leave a node that does not answer after five seconds.
func impatient(spec *corev1.PodSpec) {
	for _, taint := range []string{corev1.TaintNodeUnreachable, corev1.TaintNodeNotReady} {
		spec.Tolerations = append(spec.Tolerations, corev1.Toleration{
			Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](5),
		})
	}
}

// whole waits until all pods are there that there should be, and gives the UIDs of their twins by their own.
func (s *scenario) whole() map[types.UID]types.UID {
	s.Helper()
	var twinOf map[types.UID]types.UID
	s.eventually(slow, "all pods run, each with one twin", func(ctx context.Context) (err error) {
		twinOf, err = s.allRun(ctx)
		return err
	})
	return twinOf
}

func (s *scenario) allRun(ctx context.Context) (map[types.UID]types.UID, error) {
	pods, err := s.localPods(ctx)
	if err != nil {
		return nil, err
	}
	if want := int(crowd()) + members; len(pods) != want {
		return nil, fmt.Errorf("there are %d pods, want %d", len(pods), want)
	}
	for i := range pods {
		if err := ready(&pods[i]); err != nil {
			return nil, err
		}
	}
	if err := s.oneTwinEach(ctx, pods); err != nil {
		return nil, err
	}
	twins, err := s.twins(ctx)
	if err != nil {
		return nil, err
	}
	out := map[types.UID]types.UID{}
	for i := range twins {
		if err := ready(&twins[i]); err != nil {
			return nil, err
		}
		out[originOf(&twins[i])] = twins[i].UID
	}
	return out, nil
}

// nodeDeleted: somebody deletes the virtual node, also while the peer cannot be reached. Kubernetes collects the pods of a node that is away
// for 40 s.
func (s *scenario) nodeDeleted() {
	before := s.whole()
	link := s.provider.Link()
	for _, cut := range []bool{false, true} {
		if cut {
			s.Cleanup(func() { s.check(link.Restore()) })
			s.check(link.Cut(lab.Refuse))
		}
		old, err := s.node(s.ctx)
		s.check(err)
		s.check(s.consumer.Kube.CoreV1().Nodes().Delete(s.ctx, nodeName, metav1.DeleteOptions{}))
		s.eventually(soon, fmt.Sprintf("the node is back, peer cut: %v", cut), func(ctx context.Context) error {
			node, err := s.node(ctx)
			if err == nil && node.UID == old.UID {
				return errors.New("it is still the old one")
			}
			return err
		})
	}
	s.check(link.Restore())
	s.eventually(soon, "the node is Ready", func(ctx context.Context) error { return s.nodeIs(ctx, corev1.ConditionTrue) })
	if now := s.whole(); !maps.Equal(before, now) {
		s.Errorf("pods or twins are others:\n%v\n%v", before, now)
	}
}

// evictionStorm: the provider evicts all pods of the tenant at once.
func (s *scenario) evictionStorm() {
	before := s.whole()
	twins, err := s.twins(s.ctx)
	s.check(err)
	for _, twin := range twins {
		s.check(s.provider.Kube.PolicyV1().Evictions(twin.Namespace).Evict(s.ctx, &policyv1.Eviction{
			ObjectMeta: metav1.ObjectMeta{Name: twin.Name, Namespace: twin.Namespace},
		}))
	}
	s.eventually(soon, "each pod says so", func(ctx context.Context) error { return s.allTold(ctx, slices.Collect(maps.Keys(before)), "MadeAgain") })
	s.sameAtHome(before, s.whole())
}

// sameAtHome: pods have the same UIDs, and others twins.
func (s *scenario) sameAtHome(before, now map[types.UID]types.UID) {
	s.Helper()
	for local, twin := range before {
		if again, ok := now[local]; !ok || again == twin {
			s.Errorf("pod %s had the twin %s and has %s", local, twin, again)
		}
	}
}

// allTold says which of these pods has no Event with this reason; nil when all have.
func (s *scenario) allTold(ctx context.Context, pods []types.UID, reason string) error {
	events, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{FieldSelector: "reason=" + reason})
	if err != nil {
		return err
	}
	told := map[types.UID]bool{}
	for _, e := range events.Items {
		told[e.InvolvedObject.UID] = true
	}
	for _, uid := range pods {
		if !told[uid] {
			return fmt.Errorf("%d of %d pods have an Event %s, not %s", len(told), len(pods), reason, uid)
		}
	}
	return nil
}

// restored: the database of a cluster comes back from a backup. Since that was made pods have come, and others have gone.
func (s *scenario) restored(on *side) {
	old := s.whole()
	s.check(on.Backup(s.ctx))
	s.keepSpillwaydRunning(on)
	deleted := slices.Collect(maps.Keys(old))[:3]
	for _, uid := range deleted {
		s.deleteByUID(uid)
	}
	s.keptTwins("after the backup was made", old, s.whole(), deleted)
	s.writeMuch(on) // else the versions of objects were soon what they had been
	s.check(on.RestoreBackup(s.ctx))
	s.keepSpillwaydRunning(on)
	begun := time.Now()
	now := s.whole()
	s.Logf("%s after the backup all is in order", time.Since(begun).Round(time.Second))
	s.keptTwins("after the backup came back", old, now, deleted)
}

// keptTwins: but for those that were deleted, all pods are still there and have the twins that they had. Of any other it tells what Kubernetes noted.
func (s *scenario) keptTwins(when string, old, now map[types.UID]types.UID, deleted []types.UID) {
	s.Helper()
	for local, twin := range old {
		if now[local] == twin || slices.Contains(deleted, local) {
			continue
		}
		s.Errorf("%s: pod %s had the twin %s and has %q", when, local, twin, now[local])
		for on, uid := range map[*side]types.UID{s.consumer: local, s.provider: twin} {
			events, err := on.Kube.CoreV1().Events(metav1.NamespaceAll).List(s.ctx, metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(uid)})
			s.check(err)
			for _, e := range events.Items {
				s.Logf("%s, %s: %s: %s: %s", on.Name(), e.CreationTimestamp.Format(time.TimeOnly), e.InvolvedObject.Name, e.Reason, e.Message)
			}
		}
	}
}

// writeMuch counts the versions of objects up.
func (s *scenario) writeMuch(on *side) {
	s.Helper()
	configMaps := on.Kube.CoreV1().ConfigMaps(metav1.NamespaceDefault)
	for i := range 1000 {
		_, err := configMaps.Patch(s.ctx, "kube-root-ca.crt", types.MergePatchType, fmt.Appendf(nil, `{"metadata":{"annotations":{"n":"%d"}}}`, i), metav1.PatchOptions{})
		s.check(err)
	}
}

func (s *scenario) deleteByUID(uid types.UID) {
	s.Helper()
	pods, err := s.localPods(s.ctx)
	s.check(err)
	for _, pod := range pods {
		if pod.UID == uid {
			s.deletePod(pod.Name, metav1.DeleteOptions{})
		}
	}
}

// providerNodeDies: the pods on it are made elsewhere as those of a dead node at home, when they no longer tolerate it. Those of the
// StatefulSet wait until nobody runs under their names.
func (s *scenario) providerNodeDies() {
	s.whole()
	twins, err := s.twins(s.ctx)
	s.check(err)
	dead, on := "", map[string][]types.UID{}
	for i := range twins {
		node := twins[i].Spec.NodeName
		on[node] = append(on[node], originOf(&twins[i]))
		if twins[i].Labels["app"] == "db" {
			dead = node
		}
	}
	s.check(s.provider.Kill(s.ctx, dead))
	s.Cleanup(func() { s.check(s.provider.Restart(s.ctx, dead)) })
	s.eventually(slow, fmt.Sprintf("the %d pods on the dead node say so", len(on[dead])), func(ctx context.Context) error {
		return s.allTold(ctx, on[dead], "NodeTaintedAtProvider")
	})
	s.eventually(soon, "others run for them", func(ctx context.Context) error { return s.scaled(ctx, "web", crowd()) })
	s.check(s.neverTwice(s.ctx))
	s.reviveNode(dead)
	s.whole()
}

// reviveNode starts a node of the provider again, and keeps new pods off it until the node controller has seen that. Before, the controller marks them
// as not Ready: a kubelet takes that back, and a simulated node never does.
func (s *scenario) reviveNode(name string) {
	s.Helper()
	s.cordonProvider(true, name)
	defer s.cordonProvider(false, name)
	s.check(s.provider.Restart(s.ctx, name))
	s.eventually(slow, "the node controller has seen that "+name+" is back", func(ctx context.Context) error {
		node, err := s.provider.Kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
		if err == nil && slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Effect == corev1.TaintEffectNoExecute }) {
			err = fmt.Errorf("it has the taints %v", node.Spec.Taints)
		}
		return err
	})
}

// neverTwice: no name of the StatefulSet is that of two twins.
func (s *scenario) neverTwice(ctx context.Context) error {
	twins, err := s.twins(ctx)
	if err != nil {
		return err
	}
	there := map[string]bool{}
	for _, twin := range twins {
		if there[twin.Name] {
			return fmt.Errorf("%s runs twice", twin.Name)
		}
		there[twin.Name] = true
	}
	for i := range members {
		pod, err := s.local(ctx, fmt.Sprintf("db-%d", i))
		if apierrors.IsNotFound(err) {
			return fmt.Errorf("db-%d is gone before its twin has ended", i)
		}
		if err != nil {
			return err
		}
		if ended := pod.DeletionTimestamp != nil; ended && !there[pod.Name] {
			return fmt.Errorf("%s waits for a twin that is gone", pod.Name)
		}
	}
	return nil
}
