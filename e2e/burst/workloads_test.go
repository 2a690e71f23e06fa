//go:build linux

package burst

import (
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
)

const port = 8080

// drainPeriod is how long a terminating pod keeps serving. It exceeds the time that both clusters take to remove its
// endpoint.
func drainPeriod() time.Duration { return framework.ShortOrLong(5*time.Second, 8*time.Second) }

// server returns a pod that responds with its name and node, and keeps serving for drain when it is terminated. It has
// no resource requests, so that a test depends on capacity only if it adds some.
func server(drain time.Duration) corev1.PodSpec {
	from := func(name, field string) corev1.EnvVar {
		return corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: field}}}
	}
	c := corev1.Container{
		Name: "app", Image: framework.AppImage(), ImagePullPolicy: framework.PullPolicy(), Args: []string{"serve"},
		Env: []corev1.EnvVar{from("POD", "metadata.name"), from("NODE", "spec.nodeName")},
		ReadinessProbe: &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 30, ProbeHandler: corev1.ProbeHandler{
			HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(port)},
		}},
	}

	grace := int64(2)
	if drain > 0 {
		c.Lifecycle = &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: int64(drain.Seconds())}}}
		grace += int64(drain.Seconds())
	}
	return corev1.PodSpec{Containers: []corev1.Container{c}, TerminationGracePeriodSeconds: &grace}
}

// sleeper returns an idle pod that requests cpu and terminates promptly.
func sleeper(cpu resource.Quantity) corev1.PodSpec {
	return corev1.PodSpec{TerminationGracePeriodSeconds: ptr.To[int64](1), Containers: []corev1.Container{{
		Name: "app", Image: framework.AppImage(), ImagePullPolicy: framework.PullPolicy(), Args: []string{"sleep"},
		Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: cpu}},
	}}}
}

func appLabels(app string) map[string]string { return map[string]string{"app": app} }

func (s *scenario) createDeployment(name string, replicas int, spec corev1.PodSpec) {
	s.Helper()
	_, err := s.Home.AppsV1().Deployments(s.ns).Create(s.Context(), &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: appLabels(name)},
		Spec: appsv1.DeploymentSpec{
			Replicas: ptr.To(int32(replicas)), Selector: &metav1.LabelSelector{MatchLabels: appLabels(name)},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: appLabels(name)}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.check(err)
}

func (s *scenario) createStatefulSet(name string, replicas int, spec corev1.PodSpec) {
	s.Helper()
	_, err := s.Home.AppsV1().StatefulSets(s.ns).Create(s.Context(), &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: appLabels(name)},
		Spec: appsv1.StatefulSetSpec{
			Replicas: ptr.To(int32(replicas)), Selector: &metav1.LabelSelector{MatchLabels: appLabels(name)}, ServiceName: name,
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: appLabels(name)}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.check(err)
}

// createService creates a Service for an app and returns its cluster IP.
func (s *scenario) createService(app string) string {
	s.Helper()
	created, err := s.Home.CoreV1().Services(s.ns).Create(s.Context(), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: app, Labels: appLabels(app)},
		Spec: corev1.ServiceSpec{
			Selector: appLabels(app), Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(port)}},
		},
	}, metav1.CreateOptions{})
	s.check(err)
	return created.Spec.ClusterIP
}

// createPDB creates a PodDisruptionBudget for an app.
func (s *scenario) createPDB(app string, minPods int) {
	s.Helper()
	_, err := s.Home.PolicyV1().PodDisruptionBudgets(s.ns).Create(s.Context(), &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: app},
		Spec: policyv1.PodDisruptionBudgetSpec{
			MinAvailable: ptr.To(intstr.FromInt(minPods)), Selector: &metav1.LabelSelector{MatchLabels: appLabels(app)},
		},
	}, metav1.CreateOptions{})
	s.check(err)
}
