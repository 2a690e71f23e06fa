//go:build linux

package pools

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/podhistory"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Where a pod is, other than running on a virtual node.
const (
	atHome  = "running at home"
	unbound = "unbound"
	hanging = "bound and not running"
)

// workload describes the pods of a Deployment or Job.
type workload struct {
	name                string
	pods, cpu           int
	limits              string // of the container
	spec                string // further fields of the pod's spec
	labels, annotations map[string]string
}

func (s *scenario) template(w workload) corev1.PodTemplateSpec {
	t := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels: map[string]string{"app": w.name, caseLabel: s.ns}, Annotations: map[string]string{},
		},
		Spec: decode(corev1.PodSpec{NodeSelector: map[string]string{caseLabel: s.ns}}, "{"+w.spec+"}"),
	}

	maps.Copy(t.Labels, w.labels)
	maps.Copy(t.Annotations, w.annotations)
	t.Spec.Containers = []corev1.Container{{Name: "app", Image: "app", Resources: corev1.ResourceRequirements{
		Requests: resources(fmt.Sprint("cpu: ", w.cpu)), Limits: resources(w.limits),
	}}}
	for _, claim := range t.Spec.ResourceClaims {
		t.Spec.Containers[0].Resources.Claims = []corev1.ResourceClaim{{Name: claim.Name}}
	}
	return t
}

func (s *scenario) deploy(w workload) {
	s.Helper()
	s.deployIn(s.consumer, w)
}

// deployIn creates a Deployment in the scenario's namespace of a cluster.
func (s *scenario) deployIn(c *cluster, w workload) {
	s.Helper()
	client := c.Kube.AppsV1().Deployments(s.ns)
	_, err := client.Create(s.ctx, &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: w.name}, Spec: appsv1.DeploymentSpec{
		Replicas: ptr.To(int32(w.pods)), Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": w.name}},
		Template: s.template(w),
	}}, metav1.CreateOptions{})
	s.must(err)
	s.deleteAtEnd(c, w.name, client.Delete)
}

// runJob creates a Job whose pods all run at once and until the test ends. One failed pod fails it.
func (s *scenario) runJob(w workload) {
	s.Helper()
	template := s.template(w)
	template.Spec.RestartPolicy = corev1.RestartPolicyNever
	template.Annotations[lab.RunForAnnotation] = "1h"
	client := s.consumer.Kube.BatchV1().Jobs(s.ns)
	pods := ptr.To(int32(w.pods))
	_, err := client.Create(s.ctx, &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: w.name}, Spec: batchv1.JobSpec{
		Parallelism: pods, Completions: pods, BackoffLimit: ptr.To[int32](0), Template: template,
	}}, metav1.CreateOptions{})
	s.must(err)
	s.deleteAtEnd(s.consumer, w.name, client.Delete)
}

// deleteAtEnd removes a workload and waits for its pods, before the cleanup of the nodes and pools that it uses.
func (s *scenario) deleteAtEnd(c *cluster, app string, remove func(context.Context, string, metav1.DeleteOptions) error) {
	s.Cleanup(func() {
		if s.Failed() && !s.dumped {
			s.dumped = true
			s.dump()
		}

		s.must(remove(s.ctx, app, metav1.DeleteOptions{PropagationPolicy: ptr.To(metav1.DeletePropagationBackground)}))
		s.eventually("the pods of "+app+" are gone", func(ctx context.Context) error {
			pods, err := s.listPods(ctx, c, app)
			if len(pods) > 0 {
				err = fmt.Errorf("%d are left in %s", len(pods), c.Name())
			}
			return err
		})
	})
}

func (s *scenario) scale(app string, replicas int) {
	s.Helper()
	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, app, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	s.must(err)
}

// listPods returns the pods of a workload, or in a provider their twins.
func (s *scenario) listPods(ctx context.Context, c *cluster, app string) ([]corev1.Pod, error) {
	list, err := c.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
		LabelSelector: "app=" + app + "," + caseLabel + "=" + s.ns,
	})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

// twins returns the twins of a workload in the provider, of which there must be some.
func (s *scenario) twins(app string) []corev1.Pod {
	s.Helper()
	twins, err := s.listPods(s.ctx, s.provider, app)
	s.must(err)
	if len(twins) == 0 {
		s.Fatalf("%s has no twins", app)
	}
	return twins
}

// counts is the number of pods by the virtual node on which they run, or by atHome, unbound or hanging.
type counts map[string]int

func (s *scenario) count(ctx context.Context, app string) (counts, error) {
	pods, err := s.listPods(ctx, s.consumer, app)
	got := counts{}
	for _, pod := range pods {
		switch node := pod.Spec.NodeName; {
		case pod.DeletionTimestamp != nil:
		case node == "":
			got[unbound]++
		case pod.Status.Phase != corev1.PodRunning:
			got[hanging]++
		case strings.HasPrefix(node, "spillway-"):
			got[node]++
		default:
			got[atHome]++
		}
	}

	return got, err
}

// placed returns a condition that holds if the pods of a workload are exactly as wanted.
func (s *scenario) placed(app string, want counts) func(context.Context) error {
	return func(ctx context.Context) error {
		got, err := s.count(ctx, app)
		if err == nil && !maps.Equal(got, want) {
			err = fmt.Errorf("they are %v", got)
		}
		return err
	}
}

func (s *scenario) await(app string, want counts) {
	s.Helper()
	s.eventually(fmt.Sprintf("the pods of %s are %v", app, want), s.placed(app, want))
}

// awaitStable is await for a state that pods also pass through.
func (s *scenario) awaitStable(app string, want counts) {
	s.Helper()
	s.settles(fmt.Sprintf("the pods of %s stay %v", app, want), s.placed(app, want))
}

// expectTwinsOn expects all twins of a workload on nodes of the provider that have a label.
func (s *scenario) expectTwinsOn(app, key, value string) {
	s.Helper()
	for _, twin := range s.twins(app) {
		node, err := s.provider.Kube.CoreV1().Nodes().Get(s.ctx, twin.Spec.NodeName, metav1.GetOptions{})
		s.must(err)
		if node.Labels[key] != value {
			s.Errorf("twin %s runs on a node with %s=%s, want %s", twin.Name, key, node.Labels[key], value)
		}
	}
}

// awaitEvent waits until a pod of a workload has an Event whose reason and message contain all parts.
func (s *scenario) awaitEvent(app string, parts ...string) {
	s.Helper()
	s.eventually(fmt.Sprintf("a pod of %s has an Event with %q", app, parts), func(ctx context.Context) error {
		list, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.kind=Pod"})
		if err != nil {
			return err
		}

		for _, e := range list.Items {
			if strings.HasPrefix(e.InvolvedObject.Name, app) && containsAll(e.Reason+": "+e.Message, parts...) {
				return nil
			}
		}
		return fmt.Errorf("none of %d Events has that", len(list.Items))
	})
}

func containsAll(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// expectNotSent expects that Spillway has sent no pod of a workload to a peer.
func (s *scenario) expectNotSent(app string) {
	s.Helper()
	pods, err := s.listPods(s.ctx, s.consumer, app)
	s.must(err)
	for _, pod := range pods {
		if to, sent := pod.Annotations[v1alpha1.AnnotationBurst]; sent {
			s.Errorf("pod %s was sent: %s", pod.Name, to)
		}
	}
}

// record records the history of the scenario's pods from now on.
func (s *scenario) record() *podhistory.Recorder {
	history := podhistory.New(s.consumer.Kube, s.ns)
	go history.Run(s.Context())
	<-history.Synced()
	return history
}

// expectNoneReplaced expects that a workload has only ever had this many pods.
func (s *scenario) expectNoneReplaced(history *podhistory.Recorder, app string, pods int) {
	s.Helper()
	if created, _, _ := history.Count(app); created != pods {
		s.Errorf("%s has had %d pods, want %d:\n%s", app, created, pods, history)
	}
}
