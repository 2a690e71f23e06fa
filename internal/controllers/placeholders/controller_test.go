package placeholders

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const tenantNamespace = "shop-home"

// freeCPUs is what the share of the only tenant has left.
type freeCPUs int64

func (freeCPUs) TenantOf(namespace string) string {
	return map[string]string{tenantNamespace: "home"}[namespace]
}

func (free freeCPUs) Admit(pod *corev1.Pod, _ bool) string {
	if requests := requestsOf(pod); requests.Cpu().Value() > int64(free) {
		return "exceeded quota"
	}
	return ""
}

type cluster struct {
	*fake.Clientset
	t *testing.T
}

// run runs a test beside a Controller, and a Job controller that only creates pods.
func run(t *testing.T, free freeCPUs, test func(c cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{fake.NewSimpleClientset(), t}
		c.PrependReactor("create", "jobs", func(action clienttesting.Action) (bool, runtime.Object, error) {
			job := action.(clienttesting.CreateAction).GetObject().(*batchv1.Job)
			job.CreationTimestamp = metav1.Now()

			pod := &corev1.Pod{ObjectMeta: job.Spec.Template.ObjectMeta, Spec: job.Spec.Template.Spec}
			pod.Namespace = job.Namespace
			pod.Name = job.Name
			return false, nil, c.Tracker().Add(pod)
		})

		go New(c.Clientset, free, "spillwayd", zap.NewNop()).Run(t.Context())
		<-time.After(time.Second)
		test(c)
	})
}

func (c cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	synctest.Wait()
}

// add creates a pod that requests one CPU. Without a node, it has the gate.
func (c cluster) add(namespace, label, node string) {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: label, Labels: map[string]string{v1alpha1.LabelReservation: label}},
		Spec:       corev1.PodSpec{NodeName: node, Overhead: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}},
	}
	if node == "" {
		pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GateReservation}}
	}
	c.check(c.Tracker().Add(pod))
}

func (c cluster) expectPlaceholders(want int) {
	c.t.Helper()
	jobs, err := c.BatchV1().Jobs(v1alpha1.SystemNamespace).List(c.t.Context(), metav1.ListOptions{})
	c.check(err)
	pods, err := c.CoreV1().Pods(v1alpha1.SystemNamespace).List(c.t.Context(), metav1.ListOptions{})
	c.check(err)

	nominated := slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool { return !isNominated(&pod) })
	if len(jobs.Items) != want || len(nominated) != want {
		c.t.Errorf("there are %d Jobs and %d nominated placeholders, want %d", len(jobs.Items), len(nominated), want)
	}
}

func TestController_PassesTheNode(t *testing.T) {
	run(t, 0, func(c cluster) {
		pods := c.CoreV1().Pods(tenantNamespace)
		c.add(tenantNamespace, "from-a", "node")
		c.check(pods.Delete(c.t.Context(), "from-a", metav1.DeleteOptions{}))
		c.expectPlaceholders(1)

		c.add(tenantNamespace, "to-a", "")
		c.expectPlaceholders(0)
		successor, err := pods.Get(c.t.Context(), "to-a", metav1.GetOptions{})
		c.check(err)
		if isGated(successor) || successor.Status.NominatedNodeName != "node" {
			c.t.Errorf("the successor is %v", successor)
		}
	})
}

func TestController_KeepsTheShare(t *testing.T) {
	for free, want := range map[freeCPUs]int{0: 0, 2: 2} {
		t.Run(fmt.Sprint(free, " CPUs are free"), func(t *testing.T) {
			run(t, free, func(c cluster) {
				c.add(tenantNamespace, "from-a", "node")
				c.add(tenantNamespace, "from-b", "node")
				c.expectPlaceholders(2)

				<-time.After(overlapTimeout + 3*pollInterval)
				c.expectPlaceholders(want)
			})
		})
	}
}

func TestController_LimitsPlaceholders(t *testing.T) {
	run(t, 0, func(c cluster) {
		c.add("not-a-tenant", "from-a", "node")
		c.add(tenantNamespace, "from-unscheduled", "")
		c.expectPlaceholders(0)

		for i := range placeholderBurst + 5 {
			c.add(tenantNamespace, fmt.Sprint("from-", i), "node")
		}
		c.expectPlaceholders(placeholderBurst)
	})
}
