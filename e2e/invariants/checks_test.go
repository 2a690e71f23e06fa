package invariants

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// script builds a History. It begins with three Ready pods in the peer cloud, whose workload may lack one.
type script struct {
	History
	kind        string
	pods, twins []*corev1.Pod
}

type step func(*script)

func play(kind string, steps ...step) *script {
	s := &script{History: History{Now: time.Unix(0, 0)}, kind: kind}
	for _, do := range slices.Concat([]step{scale(3), start("p-0"), start("p-1"), start("p-2"), wait}, steps, []step{wait}) {
		do(s)
	}
	return s
}

func (s *script) tick() time.Time {
	s.Now = s.Now.Add(time.Millisecond)
	return s.Now
}

func clusterOf(pod *corev1.Pod) string {
	if pod.Namespace == "shop" {
		return "home"
	}
	return "cloud"
}

func (s *script) observe(pod *corev1.Pod, deleted bool) {
	list := &s.Twins
	if clusterOf(pod) == "home" {
		list = &s.Pods
	}
	*list = recordPod(*list, clusterOf(pod), pod.DeepCopy(), change{at: s.tick(), deleted: deleted})
}

func selector() *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: map[string]string{"app": "p"}}
}

func objectMeta() metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "shop", Name: "p"} }

func wait(s *script) { s.Now = s.Now.Add(time.Minute) }

func scale(replicas int32) step { return deploy(replicas, "40%") }

func deploy(replicas int32, maxUnavailable string) step {
	return func(s *script) {
		spec := appsv1.DeploymentSpec{Replicas: &replicas, Selector: selector()}
		spec.Strategy.RollingUpdate = &appsv1.RollingUpdateDeployment{MaxUnavailable: ptr.To(intstr.Parse(maxUnavailable))}
		s.recordDeployment(&appsv1.Deployment{ObjectMeta: objectMeta(), Spec: spec}, change{at: s.tick()})
	}
}

func budget(minAvailable, maxUnavailable *intstr.IntOrString) step {
	return func(s *script) {
		spec := policyv1.PodDisruptionBudgetSpec{Selector: selector(), MinAvailable: minAvailable, MaxUnavailable: maxUnavailable}
		s.recordBudget(&policyv1.PodDisruptionBudget{ObjectMeta: objectMeta(), Spec: spec}, change{at: s.tick()})
	}
}

func start(name string) step {
	return func(s *script) {
		p := &corev1.Pod{ObjectMeta: objectMeta()}
		p.Name = name
		p.UID = types.UID(fmt.Sprint("p", len(s.pods)))
		p.Labels = selector().MatchLabels
		p.OwnerReferences = []metav1.OwnerReference{{Kind: s.kind, Controller: ptr.To(true)}}

		p.Spec.NodeName = "spillway-cloud"
		p.Status.Phase = corev1.PodRunning
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}

		s.pods = append(s.pods, p)
		s.observe(p, false)
		startTwin(len(s.pods) - 1)(s)
	}
}

func startTwin(i int) step {
	return func(s *script) {
		p := s.pods[i].DeepCopy()
		p.Annotations = map[string]string{v1alpha1.AnnotationOriginUID: string(p.UID), v1alpha1.AnnotationOriginNamespace: "shop"}
		p.Namespace = "shop-home"
		p.UID = types.UID(fmt.Sprint("t", len(s.twins)))

		s.twins = append(s.twins, p)
		s.observe(p, false)
	}
}

type target func(*script) *corev1.Pod

func pod(i int) target  { return func(s *script) *corev1.Pod { return s.pods[i] } }
func twin(i int) target { return func(s *script) *corev1.Pod { return s.twins[i] } }

func (find target) edit(change func(*corev1.Pod)) step {
	return func(s *script) {
		change(find(s))
		s.observe(find(s), false)
	}
}

func (find target) enters(phase corev1.PodPhase) step {
	return find.edit(func(p *corev1.Pod) { p.Status = corev1.PodStatus{Phase: phase} })
}

func (find target) deletedBy(client string) step {
	return func(s *script) {
		p := find(s)
		s.Writes = append(s.Writes, Write{
			At: s.tick(), Cluster: clusterOf(p), Client: client, Verb: "delete", Resource: "pods", Namespace: p.Namespace, Name: p.Name,
		})
		p.DeletionTimestamp = &metav1.Time{}
		s.observe(p, false)
	}
}

func (find target) gone(s *script) { s.observe(find(s), true) }

func remove(i int) step { return pod(i).deletedBy("spillwayd") }

func waive(peer string) step {
	return func(s *script) {
		s.Waivers = append(s.Waivers, Waiver{Period: Period{s.Now, s.Now.Add(time.Second)}, Namespace: "shop", Peer: peer})
	}
}

func limitWaiver(s *script) { s.Waivers[0].OnlyMaxUnavailable = true }

type cases map[string]struct {
	steps []step
	want  string // the classes
}

func (c cases) run(t *testing.T, kind string, check func(*History) []Violation) {
	for name, tc := range c {
		t.Run(name, func(t *testing.T) {
			var classes []string
			for _, v := range check(&play(kind, tc.steps...).History) {
				classes = append(classes, v.Class)
			}

			if got := strings.Join(classes, "; "); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestCheckSafety_Availability(t *testing.T) {
	const unavailable = "below its availability after delete by spillwayd"
	const overBudget = "below its budget after delete by spillwayd"
	needsAll := budget(ptr.To(intstr.Parse("70%")), nil)
	allowsOne := budget(nil, ptr.To(intstr.Parse("1")))

	cases{
		"one pod":                    {[]step{allowsOne, wait, remove(0)}, ""},
		"two at once":                {[]step{remove(0), remove(1)}, unavailable},
		"one after the other":        {[]step{remove(0), start("p-3"), remove(1)}, ""},
		"none may be unavailable":    {[]step{deploy(3, "0"), wait, remove(0)}, unavailable},
		"minAvailable rounds up":     {[]step{needsAll, wait, remove(0)}, overBudget},
		"maxUnavailable of a budget": {[]step{allowsOne, wait, allowsOne, remove(0), remove(1)}, overBudget},
		"a new budget":               {[]step{needsAll, remove(0)}, ""},
		"after a scale-down":         {[]step{scale(1), wait, remove(0), remove(1)}, ""},
		"just after a scale-up":      {[]step{scale(9), remove(0)}, ""},
		"long after a scale-up":      {[]step{scale(9), wait, remove(0)}, unavailable},
		"a pod that is not Ready":    {[]step{remove(0), pod(1).enters(corev1.PodPending), remove(1)}, ""},
		"the final deletion":         {[]step{remove(0), pod(1).deletedBy("kubectl"), remove(1)}, ""},
		"just after a user":          {[]step{pod(0).deletedBy("kubectl"), remove(1)}, ""},
		"long after a user":          {[]step{pod(0).deletedBy("kubectl"), wait, remove(1)}, unavailable},
		"a provider's removal":       {[]step{remove(0), twin(1).deletedBy("kubectl"), remove(1)}, ""},
		"a twin that was replaced":   {[]step{remove(0), twin(1).gone, startTwin(1), remove(1)}, unavailable},
		"a predecessor's removal":    {[]step{remove(0), pod(0).gone, start("p-0"), remove(1), pod(3).deletedBy("kubectl")}, ""},
		"waived":                     {[]step{waive("cloud"), remove(0), remove(1)}, ""},
		"waived for another peer":    {[]step{waive("edge"), remove(0), remove(1)}, unavailable},
		"a limited waiver":           {[]step{waive("cloud"), limitWaiver, remove(0), remove(1)}, ""},
		"a budget despite it":        {[]step{needsAll, wait, waive("cloud"), limitWaiver, remove(0)}, overBudget},
		"an expired waiver":          {[]step{waive("cloud"), wait, remove(0), remove(1)}, unavailable},
	}.run(t, "ReplicaSet", (*History).CheckSafety)
}

func TestCheckSafety_RunsOnce(t *testing.T) {
	const twice = "a StatefulSet's pod ran twice"
	cases{
		"the twin stops first": {[]step{twin(0).gone, pod(0).gone, start("p-0")}, ""},
		"a late watch":         {[]step{pod(0).gone, start("p-0"), twin(0).gone}, ""},
		"the twin has failed":  {[]step{twin(0).enters(corev1.PodFailed), pod(0).gone, start("p-0")}, ""},
		"the twin still runs":  {[]step{pod(0).gone, start("p-0")}, twice},
		"the twin terminates":  {[]step{twin(0).deletedBy("spillwayd"), pod(0).gone, start("p-0"), wait, twin(0).gone}, twice},
		"a limited waiver":     {[]step{waive("cloud"), limitWaiver, pod(0).gone, start("p-0")}, twice},
		"two twins":            {[]step{startTwin(0)}, twice},
		"waived":               {[]step{waive("cloud"), pod(0).gone, start("p-0")}, ""},
	}.run(t, "StatefulSet", (*History).CheckSafety)
}

func TestCheckSafety_Result(t *testing.T) {
	const lost = "a Job's result was lost"
	succeeds := twin(0).enters(corev1.PodSucceeded)
	fails := pod(0).enters(corev1.PodFailed)

	cases{
		"reported":             {[]step{succeeds, twin(0).gone, pod(0).enters(corev1.PodSucceeded), pod(0).gone}, ""},
		"not reported yet":     {[]step{succeeds, twin(0).gone}, ""},
		"reported as failed":   {[]step{succeeds, twin(0).gone, fails, pod(0).gone}, lost},
		"deleted as if lost":   {[]step{succeeds, twin(0).gone, remove(0), pod(0).gone}, lost},
		"run again":            {[]step{succeeds, twin(0).gone, startTwin(0)}, lost},
		"deleted by its user":  {[]step{succeeds, pod(0).deletedBy("kubectl"), fails}, ""},
		"lost before it ended": {[]step{twin(0).gone, fails}, ""},
	}.run(t, "Job", (*History).CheckSafety)
}

func TestCheckConverged(t *testing.T) {
	gate := pod(0).edit(func(p *corev1.Pod) { p.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "gate"}} })
	unbind := pod(0).edit(func(p *corev1.Pod) { p.Spec.NodeName = "" })
	release := pod(0).edit(func(p *corev1.Pod) { p.Labels[v1alpha1.LabelMoving] = "" })

	cases{
		"at rest":        {nil, ""},
		"scaled down":    {[]step{scale(2), twin(0).gone, pod(0).gone}, ""},
		"gated":          {[]step{unbind, gate}, "a pod stays gated"},
		"unbound":        {[]step{unbind}, "a pod stays unbound"},
		"moving":         {[]step{release}, "a pod stays moving"},
		"terminating":    {[]step{remove(0)}, "a pod stays terminating"},
		"without a twin": {[]step{twin(0).gone}, "a pod stays bound without a twin"},
		"starting":       {[]step{pod(0).enters(corev1.PodPending)}, "a pod stays not Ready"},
		"an orphan":      {[]step{scale(2), pod(0).gone}, "a twin is left"},
		"too few":        {[]step{scale(4)}, "wrong number of pods"},
		"too many":       {[]step{scale(0)}, "wrong number of pods"},
	}.run(t, "ReplicaSet", (*History).CheckConverged)
}

func TestCheckUntouched(t *testing.T) {
	s := play("ReplicaSet", remove(0), pod(1).deletedBy("kubectl"))
	if got := s.CheckUntouched("shop"); len(got) != 4 {
		t.Errorf("got %v, want one write and three offloaded pods", got)
	}
	if got := s.CheckUntouched("control"); len(got) != 0 {
		t.Errorf("got %v for a namespace without pods", got)
	}
}

func TestDescribe(t *testing.T) {
	s := play("StatefulSet", remove(0), pod(0).gone, start("p-0"))
	var got []string
	for line := range strings.SplitSeq(s.Describe(s.Pods[0]), "\n") {
		got = append(got, line[len(TimeFormat)+1:])
	}

	want := []string{
		"home  p-0 (p0) Running on spillway-cloud, Ready",
		"cloud p-0 (t0) Running on spillway-cloud, Ready",
		"home  p-0 (p0) delete by spillwayd",
		"home  p-0 (p0) Running on spillway-cloud, terminating",
		"home  p-0 (p0) gone",
		"home  p-0 (p3) Running on spillway-cloud, Ready",
		"cloud p-0 (t3) Running on spillway-cloud, Ready",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
