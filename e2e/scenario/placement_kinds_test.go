//go:build linux

package scenario

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// oneCoreTemplate returns a pod template that requests one core and does not mention virtual nodes.
func oneCoreTemplate(app string, restart corev1.RestartPolicy) corev1.PodTemplateSpec {
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = nil
	spec.RestartPolicy = restart
	spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("1")
	return corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": app}}, Spec: spec}
}

// createManualReturnPolicy creates a burst policy for an app whose pods return home only on request.
func (s *scenario) createManualReturnPolicy(app string, burst v1alpha1.Burst) {
	s.Helper()
	burst.After = &metav1.Duration{Duration: time.Second}
	burst.ComeHome.When = v1alpha1.ComeHomeOnRequest
	_, err := s.policies().Create(s.ctx, &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: app, Namespace: s.ns},
		Spec: v1alpha1.OffloadPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": app}}, When: v1alpha1.OffloadBurst, Burst: &burst,
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

// TestBurstKinds verifies that a threshold splits pods although home has capacity, that StatefulSets and Jobs (also
// resumed ones) burst like Deployments, that repatriate brings back the pods that can move, and that a burst can wait
// for the cluster autoscaler.
func TestBurstKinds(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	s.createManualReturnPolicy("bounded", v1alpha1.Burst{Threshold: &v1alpha1.BurstThreshold{Pods: ptr.To[int32](2)}})
	s.createManualReturnPolicy("set", v1alpha1.Burst{})
	s.createManualReturnPolicy("work", v1alpha1.Burst{})
	s.createManualReturnPolicy("patient",
		v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerFirst, AutoscalerWait: &metav1.Duration{Duration: time.Hour}})

	s.createSizedDeployment("bounded", 5, "10m")
	s.awaitPlacement(history, "bounded", 2, 3)

	s.createBallast()
	s.createOneCoreStatefulSet("set", homeCapacity+1)
	s.awaitPlacement(history, "set", homeCapacity, 1)
	s.createLongRunningJob("work", 3)
	s.awaitPlacement(history, "work", 0, 3)
	s.suspendJob("work", true)
	s.awaitPlacement(history, "work", 0, 0)
	s.suspendJob("work", false)
	s.awaitPlacement(history, "work", 0, 3)
	s.expectAutoscalerFirst()

	s.must(s.scale("ballast", 0))
	s.eventually(shortTimeout, "the ballast is gone", func(ctx context.Context) error { return s.checkReplicas(ctx, "ballast", 0) })
	if r := s.spillway(s.ctx, "repatriate", "set", "work", "-n", s.ns, "--context", east, "--timeout", longTimeout.String()); r.code != 0 {
		t.Errorf("spillway repatriate: %s", r)
	}
	s.awaitPlacement(history, "set", homeCapacity+1, 0)
	s.awaitPlacement(history, "work", 0, 3) // Job pods finish where they are
	s.expectTotalPods(history, "set", homeCapacity+1, 1)
}

// expectAutoscalerFirst creates two pods that wait for the cluster autoscaler. Only the one with a NotTriggerScaleUp
// Event may burst.
func (s *scenario) expectAutoscalerFirst() {
	s.Helper()
	s.createSizedDeployment("patient", 2, "4")
	var pods []corev1.Pod
	list := func(ctx context.Context) error {
		l, err := s.consumer.Kube.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{LabelSelector: "app=patient"})
		if err == nil && len(l.Items) != 2 {
			err = fmt.Errorf("found %d pods", len(l.Items))
		}
		if err == nil {
			pods = l.Items
		}
		return err
	}

	sent := func(ctx context.Context) (names []string, err error) {
		err = list(ctx)
		for _, pod := range pods {
			if pod.Annotations[v1alpha1.AnnotationBurst] != "" {
				names = append(names, pod.Name)
			}
		}
		return names, err
	}

	s.eventually(shortTimeout, "two pods wait", list)
	framework.Consistently(s, 3*time.Second, "they wait for the autoscaler", func(ctx context.Context) error {
		names, err := sent(ctx)
		if err == nil && len(names) > 0 {
			err = fmt.Errorf("%v were sent to a peer", names)
		}
		return err
	})

	_, err := s.consumer.Kube.CoreV1().Events(s.ns).Create(s.ctx, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{GenerateName: "autoscaler-"},
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: s.ns, Name: pods[0].Name, UID: pods[0].UID, APIVersion: "v1"},
		Reason:         "NotTriggerScaleUp", Message: "pod didn't trigger scale-up", Type: corev1.EventTypeNormal,
		Source: corev1.EventSource{Component: "cluster-autoscaler"}, FirstTimestamp: metav1.Now(), LastTimestamp: metav1.Now(), Count: 1,
	}, metav1.CreateOptions{})
	s.must(err)

	first := pods[0].Name
	s.eventually(shortTimeout, "the pod without a scale-up bursts", func(ctx context.Context) error {
		names, err := sent(ctx)
		if err == nil && (len(names) != 1 || names[0] != first) {
			err = fmt.Errorf("%v were sent to a peer, want %s alone", names, first)
		}
		return err
	})
}

// createOneCoreStatefulSet creates a StatefulSet whose pods request one core each.
func (s *scenario) createOneCoreStatefulSet(name string, replicas int32) {
	s.Helper()
	_, err := s.consumer.Kube.AppsV1().StatefulSets(s.ns).Create(s.ctx, &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}},
		Spec: appsv1.StatefulSetSpec{
			Replicas: &replicas, ServiceName: name, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": name}},
			Template: oneCoreTemplate(name, corev1.RestartPolicyAlways),
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

// createLongRunningJob creates a Job whose pods keep running in the peer. The lab completes only pods that a Job owns,
// and twins have no such owner.
func (s *scenario) createLongRunningJob(name string, pods int32) {
	s.Helper()
	_, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Create(s.ctx, &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: batchv1.JobSpec{Parallelism: &pods, Completions: &pods, CompletionMode: ptr.To(batchv1.IndexedCompletion),
			Template: oneCoreTemplate(name, corev1.RestartPolicyNever)},
	}, metav1.CreateOptions{})
	s.must(err)
}

func (s *scenario) suspendJob(job string, suspend bool) {
	s.Helper()
	_, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Patch(s.ctx, job, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"suspend":%t}}`, suspend), metav1.PatchOptions{})
	s.must(err)
}

// TestMigrationKinds migrates workloads that match a selector, including a CronJob, with a Job gate and a Prometheus
// gate. On the way back, the Prometheus gate fails halfway, and the Migration pauses until it is resumed.
func TestMigrationKinds(t *testing.T) {
	s := newScenario(t)
	history := s.trackPods()
	var errorRate atomic.Int32
	prometheus := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, fmt.Sprintf(`{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"%d"]}]}}`,
			errorRate.Load()))
	}))
	t.Cleanup(prometheus.Close)
	front := map[string]string{"tier": "front"}
	s.runAtHome("site", 4, "10m")
	_, err := s.consumer.Kube.AppsV1().Deployments(s.ns).Patch(s.ctx, "site", types.MergePatchType,
		[]byte(`{"metadata":{"labels":{"tier":"front"}}}`), metav1.PatchOptions{})
	s.must(err)
	s.createCronJob("smoke", nil)
	report := s.createCronJob("report", front)

	choice := v1alpha1.WorkloadChoice{Selector: &metav1.LabelSelector{MatchLabels: front}}
	gate := v1alpha1.MigrationGate{
		Job:        &v1alpha1.JobGate{FromCronJob: "smoke"},
		Prometheus: &v1alpha1.PrometheusGate{URL: prometheus.URL, Query: "errors", Max: "0.5"},
	}
	s.migrateWorkloads("forward", choice, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: west}, Steps: []int32{50, 100}, Gate: gate})
	s.awaitMigrationResult("forward", v1alpha1.MigrationCompleted)
	s.awaitPlacement(history, "site", 0, 4)
	s.expectCronJobRun(report, "report-29384710", true)

	gate.Job = nil
	s.migrateWorkloads("back", choice, v1alpha1.MigrationSpec{
		To: v1alpha1.Destination{Home: true}, Steps: []int32{50, 100}, Gate: gate, OnFailure: v1alpha1.FailurePause,
	})
	errorRate.Store(1)
	m := s.awaitMigrationResult("back", v1alpha1.MigrationPaused)
	t.Logf("paused: %s", m.Status.Message)
	s.awaitPlacement(history, "site", 2, 2)
	errorRate.Store(0)
	if r := s.spillway(s.ctx, "migrate", "resume", "back", "-n", s.ns, "--context", east); r.code != 0 {
		t.Errorf("spillway migrate resume: %s", r)
	}
	s.eventually(longTimeout, "the Migration completes", func(ctx context.Context) error {
		m, err := s.migrations().Get(ctx, "back", getOptions())
		if err == nil && m.Status.Phase != v1alpha1.MigrationCompleted {
			err = fmt.Errorf("it is %q: %s", m.Status.Phase, m.Status.Message)
		}
		return err
	})
	s.awaitPlacement(history, "site", 4, 0)
	s.expectCronJobRun(report, "report-29384711", false)
	s.expectTotalPods(history, "site", 8, 4)
}

// migrateWorkloads creates a Migration of the selected workloads with a soak time of one second.
func (s *scenario) migrateWorkloads(name string, choice v1alpha1.WorkloadChoice, spec v1alpha1.MigrationSpec) {
	s.Helper()
	spec.Workloads = choice
	spec.Gate.Soak = &metav1.Duration{Duration: time.Second}
	_, err := s.migrations().Create(s.ctx,
		&v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns}, Spec: spec}, metav1.CreateOptions{})
	s.must(err)
}

// createCronJob creates a suspended CronJob.
func (s *scenario) createCronJob(name string, labels map[string]string) *batchv1.CronJob {
	s.Helper()
	job, err := s.consumer.Kube.BatchV1().CronJobs(s.ns).Create(s.ctx, &batchv1.CronJob{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels},
		Spec: batchv1.CronJobSpec{
			Schedule: "0 0 1 1 *", Suspend: ptr.To(true),
			JobTemplate: batchv1.JobTemplateSpec{Spec: batchv1.JobSpec{Template: oneCoreTemplate(name, corev1.RestartPolicyNever)}},
		},
	}, metav1.CreateOptions{})
	s.must(err)
	return job
}

// expectCronJobRun creates a Job as the CronJob controller would, and waits until its pod is bound in the peer or at
// home.
func (s *scenario) expectCronJobRun(cronJob *batchv1.CronJob, name string, remote bool) {
	s.Helper()
	_, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Create(s.ctx, &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{Name: name, OwnerReferences: []metav1.OwnerReference{
			*metav1.NewControllerRef(cronJob, batchv1.SchemeGroupVersion.WithKind("CronJob")),
		}},
		Spec: cronJob.Spec.JobTemplate.Spec,
	}, metav1.CreateOptions{})
	s.must(err)

	s.eventually(shortTimeout, name+" has a node", func(ctx context.Context) error {
		list, err := s.consumer.Kube.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{LabelSelector: batchv1.JobNameLabel + "=" + name})
		switch {
		case err != nil:
			return err
		case len(list.Items) != 1 || list.Items[0].Spec.NodeName == "":
			return fmt.Errorf("%d pods, or no node", len(list.Items))
		case (list.Items[0].Spec.NodeName == nodeName) != remote:
			return fmt.Errorf("it is on %s", list.Items[0].Spec.NodeName)
		}

		return nil
	})
}
