//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podPair is a pod in the home cluster and its twin, if any.
type podPair struct {
	pod  corev1.Pod  // at home
	twin *corev1.Pod // in cloud; nil if the pod runs in home or has no twin yet
}

func (w podPair) isOffloaded() bool { return w.pod.Spec.NodeName == virtualNode }

// running returns the pod that runs the containers, or nil if the twin does not exist yet.
func (w podPair) running() *corev1.Pod {
	if w.isOffloaded() {
		return w.twin
	}
	return &w.pod
}

func isReady(pod *corev1.Pod) bool {
	if pod == nil || pod.DeletionTimestamp != nil {
		return false
	}
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// listWebPods calls listPods for the web Deployment.
func (d *demo) listWebPods(ctx context.Context) ([]podPair, error) {
	return d.listPods(ctx, deployment)
}

// listPods returns a Deployment's pods and their twins, sorted by node and name.
func (d *demo) listPods(ctx context.Context, name string) ([]podPair, error) {
	pods, err := d.clusters[home].kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "app=" + name})
	if err != nil {
		return nil, fmt.Errorf("list the pods at home: %w", err)
	}

	twins, err := d.listTwins(ctx)
	if err != nil {
		return nil, err
	}

	var all []podPair
	for _, pod := range pods.Items {
		all = append(all, podPair{pod, twinOf(&pod, twins)})
	}

	slices.SortFunc(all, func(a, b podPair) int {
		return cmp.Or(cmp.Compare(a.pod.Spec.NodeName, b.pod.Spec.NodeName), cmp.Compare(a.pod.Name, b.pod.Name))
	})
	return all, nil
}

// listTwins returns all pods that Spillway created in cloud.
func (d *demo) listTwins(ctx context.Context) ([]corev1.Pod, error) {
	twins, err := d.clusters[cloud].kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin})
	if err != nil {
		return nil, fmt.Errorf("list the twins in the cloud: %w", err)
	}
	return twins.Items, nil
}

func twinOf(pod *corev1.Pod, twins []corev1.Pod) *corev1.Pod {
	for i := range twins {
		if twins[i].Annotations[v1alpha1.AnnotationOriginUID] == string(pod.UID) {
			return &twins[i]
		}
	}
	return nil
}

// printPods prints where each pod runs.
func (d *demo) printPods(all []podPair) {
	title := "POD AT HOME\tITS NODE THERE\tTWIN IN THE CLOUD\tRUNS ON"
	if d.realNodes {
		title += "\tAS PROCESS"
	}

	rows := []string{title}
	for _, w := range all {
		twin := "–"
		node := ""
		if w.isOffloaded() && w.twin != nil {
			twin = w.twin.Namespace + "/" + w.twin.Name
		}
		if pod := w.running(); pod != nil {
			node = pod.Spec.NodeName
		}

		row := fmt.Sprintf("%s\t%s\t%s\t%s", w.pod.Name, w.pod.Spec.NodeName, twin, node)
		if d.realNodes {
			row += "\t" + hostProcess(w.running())
		}
		rows = append(rows, row)
	}
	d.out.table(rows)
}

// hostProcess returns the host PID and name of the main process of a pod's first container, such as "4711 (app)". It
// picks the lowest PID whose cgroup contains the container ID.
func hostProcess(pod *corev1.Pod) string {
	if pod == nil || len(pod.Status.ContainerStatuses) == 0 {
		return "?"
	}

	_, id, ok := strings.Cut(pod.Status.ContainerStatuses[0].ContainerID, "://")
	groups, err := filepath.Glob("/proc/[0-9]*/cgroup")
	if !ok || err != nil {
		return "?"
	}

	first := 0
	for _, file := range groups {
		text, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(text, []byte(id)) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil && (first == 0 || pid < first) {
			first = pid
		}
	}

	if first == 0 {
		return "?"
	}

	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", first))
	if err != nil {
		return "?" // the process has exited
	}
	return fmt.Sprintf("%d (%s)", first, bytes.TrimSpace(name))
}
