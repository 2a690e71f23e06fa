package explain

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/provider/placement"
)

// workloadKind returns the kind for a lower-case resource name or short name, or "".
func workloadKind(word string) string {
	word = strings.TrimSuffix(strings.TrimSuffix(word, ".apps"), ".batch")
	for kind, short := range map[string]string{
		"Deployment": "deploy", "StatefulSet": "sts", "DaemonSet": "ds", "ReplicaSet": "rs", "Job": "job", "CronJob": "cj",
	} {
		if word == short || strings.TrimSuffix(word, "s") == strings.ToLower(kind) {
			return kind
		}
	}
	return ""
}

// workloadReport is the output of explain for a workload.
type workloadReport struct {
	Command   string          `json:"command"`
	OK        bool            `json:"ok"`
	Context   string          `json:"context"`
	Kind      string          `json:"kind"`
	Namespace string          `json:"namespace"`
	Name      string          `json:"name"`
	Places    []podview.Place `json:"places"`
	Failure   string          `json:"failure,omitempty"` // why its controller cannot create pods
	Pod       *PodReport      `json:"pod,omitempty"`
}

func explainWorkload(ctx context.Context, opts options) (printer, error) {
	raw, home, namespace, err := openHome(ctx, opts)
	if err != nil {
		return nil, err
	}

	r := &workloadReport{Command: "explain", Context: home.Context, Kind: opts.kind, Namespace: namespace, Name: opts.name}
	pods, err := r.readPods(ctx, home)
	if err != nil {
		return nil, err
	}

	live := home.Read(ctx)
	r.Places = podview.ReadCluster(live).Places(pods)
	if live.Err() != nil {
		return nil, live.Err()
	}

	r.OK = r.Failure == ""
	if len(pods) == 0 {
		return r, nil
	}

	opts.namespace = namespace
	opts.name = choosePod(r.Places, pods).Name
	facts, err := readPodFacts(ctx, raw, home, opts)
	if err != nil {
		return nil, err
	}

	r.Pod = new(newPodReport(facts))
	r.OK = r.OK && r.Pod.OK
	return r, nil
}

// readPods returns the pods of the workload, and sets Failure.
func (r *workloadReport) readPods(ctx context.Context, c *cluster.Cluster) ([]*corev1.Pod, error) {
	client := c.Kube.AppsV1().RESTClient()
	if r.Kind == "Job" || r.Kind == "CronJob" {
		client = c.Kube.BatchV1().RESTClient()
	}

	resource := strings.ToLower(r.Kind) + "s"
	data, err := client.Get().Namespace(r.Namespace).Resource(resource).Name(r.Name).SetHeader("Accept", "application/json").Do(ctx).Raw()
	if apierrors.IsNotFound(err) {
		return nil, console.Problemf("To list them: "+c.Ref().Kubectl("get", resource, "-n", r.Namespace),
			"there is no %s %q in namespace %q of %s", r.Kind, r.Name, r.Namespace, c.Title())
	}

	var workload appsv1.ReplicaSet // all kinds but CronJob have its selector and conditions
	if err == nil {
		err = json.Unmarshal(data, &workload)
	}
	if err != nil {
		return nil, cluster.WrapError(c, fmt.Sprintf("read %s %s/%s", r.Kind, r.Namespace, r.Name), err)
	}
	if r.Kind == "CronJob" {
		return readCronJobPods(ctx, c, &workload)
	}

	for _, condition := range workload.Status.Conditions {
		if condition.Type == appsv1.ReplicaSetReplicaFailure && condition.Status == corev1.ConditionTrue {
			r.Failure = condition.Message
		}
	}

	list, err := c.Kube.CoreV1().Pods(r.Namespace).List(ctx, metav1.ListOptions{LabelSelector: metav1.FormatLabelSelector(workload.Spec.Selector)})
	if err != nil {
		return nil, cluster.WrapError(c, "list pods", err)
	}

	// The selectors of two workloads can overlap, so a pod that matches may belong to another workload.
	return slices.DeleteFunc(cluster.Pointers(list.Items), func(pod *corev1.Pod) bool {
		kind, name := podview.Controller(pod)
		return (kind != r.Kind || name != r.Name) && !metav1.IsControlledBy(pod, &workload)
	}), nil
}

// readCronJobPods returns the pods of all Jobs of a CronJob.
func readCronJobPods(ctx context.Context, c *cluster.Cluster, cronJob metav1.Object) ([]*corev1.Pod, error) {
	jobs, err := c.Kube.BatchV1().Jobs(cronJob.GetNamespace()).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, cluster.WrapError(c, "list Jobs", err)
	}

	owned := map[string]bool{}
	for _, job := range cluster.Pointers(jobs.Items) {
		owned[string(job.UID)] = metav1.IsControlledBy(job, cronJob)
	}

	pods, err := c.Kube.CoreV1().Pods(cronJob.GetNamespace()).List(ctx, metav1.ListOptions{LabelSelector: batchv1.ControllerUidLabel})
	if err != nil {
		return nil, cluster.WrapError(c, "list pods", err)
	}
	return slices.DeleteFunc(cluster.Pointers(pods.Items), func(pod *corev1.Pod) bool { return !owned[pod.Labels[batchv1.ControllerUidLabel]] }), nil
}

// choosePod returns the pod that most needs an explanation. If all have terminated, that is the newest.
func choosePod(places []podview.Place, all []*corev1.Pod) *corev1.Pod {
	chosen := slices.MaxFunc(all, func(a, b *corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	highest := 0
	for _, place := range places {
		for _, pod := range place.Pods {
			rank := 2
			switch {
			case pod.DeletionTimestamp != nil:
				rank = 1
			case !placement.Ready(pod):
				rank = 5
			case place.Ready == nil:
				rank = 4
			case place.Peer != "":
				rank = 3
			}

			if rank > highest {
				chosen = pod
				highest = rank
			}
		}
	}

	return chosen
}

func (r *workloadReport) print(w io.Writer) error {
	if len(r.Places) == 0 {
		fmt.Fprintf(w, "%s %s/%s has no running pods.\n", r.Kind, r.Namespace, r.Name)
	} else if err := podview.PrintPlaces(w, r.Places); err != nil {
		return err
	}
	if r.Failure != "" {
		fmt.Fprintf(w, "\nIts controller cannot create pods: %s\n", console.Sentence(r.Failure))
	}
	if r.Pod == nil {
		return nil
	}

	fmt.Fprintln(w)
	return r.Pod.print(w)
}
