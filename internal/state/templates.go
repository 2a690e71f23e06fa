package state

import (
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// PodTemplates returns a new pod for each Deployment, StatefulSet, DaemonSet and CronJob of a namespace, and for each
// unfinished Job that is no CronJob's. The pods are named KIND/NAME, and belong to the caller.
func (l *Live) PodTemplates(namespace string) (pods []*corev1.Pod, known bool) {
	apps := l.clients.Kube.AppsV1()
	batch := l.clients.Kube.BatchV1()
	all := metav1.ListOptions{}
	deployments, deploymentsKnown := List[appsv1.Deployment](l, "Deployments", namespace, apps.Deployments(namespace).List, all)
	statefulSets, statefulSetsKnown := List[appsv1.StatefulSet](l, "StatefulSets", namespace, apps.StatefulSets(namespace).List, all)
	daemonSets, daemonSetsKnown := List[appsv1.DaemonSet](l, "DaemonSets", namespace, apps.DaemonSets(namespace).List, all)
	cronJobs, cronJobsKnown := List[batchv1.CronJob](l, "CronJobs", namespace, batch.CronJobs(namespace).List, all)
	jobs, jobsKnown := List[batchv1.Job](l, "Jobs", namespace, batch.Jobs(namespace).List, all)

	add := func(name string, t *corev1.PodTemplateSpec) *corev1.Pod {
		t = t.DeepCopy()
		t.Namespace = namespace
		t.Name = name
		pods = append(pods, &corev1.Pod{ObjectMeta: t.ObjectMeta, Spec: t.Spec})
		return pods[len(pods)-1]
	}

	for _, o := range deployments {
		add("deployment/"+o.Name, &o.Spec.Template)
	}

	for _, o := range statefulSets {
		pod := add("statefulset/"+o.Name, &o.Spec.Template)
		for _, claim := range o.Spec.VolumeClaimTemplates {
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: corev1.VolumeSource{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + o.Name + "-0"},
			}})
		}
	}

	for _, o := range daemonSets {
		add("daemonset/"+o.Name, &o.Spec.Template)
	}

	for _, o := range cronJobs {
		add("cronjob/"+o.Name, &o.Spec.JobTemplate.Spec.Template)
	}

	for _, o := range jobs {
		owner := metav1.GetControllerOfNoCopy(o)
		if (owner == nil || owner.Kind != "CronJob") && !slices.ContainsFunc(o.Status.Conditions, func(c batchv1.JobCondition) bool {
			return (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue
		}) {
			add("job/"+o.Name, &o.Spec.Template)
		}
	}

	appsKnown := deploymentsKnown && statefulSetsKnown && daemonSetsKnown
	return pods, appsKnown && cronJobsKnown && jobsKnown
}
