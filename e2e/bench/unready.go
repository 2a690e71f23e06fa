//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// describeUnreadyPods returns the conditions and Events of a load's first pods that are not Ready. The clusters are gone
// by the time that the error is printed.
func describeUnreadyPods(ctx context.Context, client kubernetes.Interface, load string) string {
	const (
		maxPods = 3
		timeout = 30 * time.Second
	)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	pods, err := client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{LabelSelector: labelLoad + "=" + load})
	if err != nil {
		return fmt.Sprintf("\nlist pods: %v", err)
	}

	var b strings.Builder
	described := 0
	for _, pod := range pods.Items {
		if described == maxPods || isPodReady(&pod) {
			continue
		}

		described++
		fmt.Fprintf(&b, "\npod %s/%s is %s on node %q", pod.Namespace, pod.Name, pod.Status.Phase, pod.Spec.NodeName)
		for _, c := range pod.Status.Conditions {
			fmt.Fprintf(&b, "\n  %s=%s %s %s", c.Type, c.Status, c.Reason, c.Message)
		}

		events, err := client.CoreV1().Events(pod.Namespace).List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.name=" + pod.Name})
		if err != nil {
			fmt.Fprintf(&b, "\n  list Events: %v", err)
			continue
		}

		for _, e := range events.Items {
			fmt.Fprintf(&b, "\n  Event %s: %s", e.Reason, e.Message)
		}
	}

	return b.String()
}

func isPodReady(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}
