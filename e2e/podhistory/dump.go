package podhistory

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// DumpNamespace dumps the state of a namespace to help debug a failed test: nodes, pods, PodDisruptionBudgets,
// non-routine Events, policies and Migrations. Read errors are included in the output.
func DumpNamespace(ctx context.Context, config *rest.Config, namespace string) string {
	config = rest.CopyConfig(config)
	config.ContentType = ""
	config.AcceptContentTypes = ""
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err.Error()
	}

	var text strings.Builder
	for _, describe := range []func(context.Context, kubernetes.Interface, string) (string, error){describeNodes,
		describePods, describePDBs, describeEvents} {
		section, err := describe(ctx, kube, namespace)
		if err != nil {
			section += err.Error() + "\n"
		}
		text.WriteString(section)
	}

	text.WriteString(describeCustomResources(ctx, config, namespace))
	return text.String()
}

func describeNodes(ctx context.Context, kube kubernetes.Interface, _ string) (string, error) {
	list, err := kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}

	text := "nodes:\n"
	for _, n := range list.Items {
		text += fmt.Sprintf("  %s: allocatable cpu %s, memory %s, pods %s; unschedulable %t, taints %s\n", n.Name,
			n.Status.Allocatable.Cpu(),
			n.Status.Allocatable.Memory(), n.Status.Allocatable.Pods(), n.Spec.Unschedulable, toJSON(n.Spec.Taints))
	}
	return text, nil
}

func describePods(ctx context.Context, kube kubernetes.Interface, namespace string) (string, error) {
	list, err := kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}

	text := fmt.Sprintf("pods of %s:\n", namespace)
	for _, p := range list.Items {
		text += fmt.Sprintf("  %s on %s, %s, terminating %t, gates %s, labels %s\n", p.Name,
			cmp.Or(p.Spec.NodeName, "(no node)"), p.Status.Phase,
			p.DeletionTimestamp != nil, toJSON(p.Spec.SchedulingGates), toJSON(p.Labels))
		for _, c := range p.Status.Conditions {
			if c.Status != corev1.ConditionTrue {
				text += fmt.Sprintf("    %s=%s %s %s\n", c.Type, c.Status, c.Reason, c.Message)
			}
		}

		for _, key := range []string{v1alpha1.AnnotationPlacement, v1alpha1.AnnotationBurst, v1alpha1.AnnotationMoving,
			v1alpha1.AnnotationPolicy} {
			if value := p.Annotations[key]; value != "" {
				text += fmt.Sprintf("    %s: %s\n", key, value)
			}
		}

		if p.Spec.NodeName == "" {
			text += fmt.Sprintf("    tolerations %s\n    nodeSelector %s, affinity %s\n", toJSON(p.Spec.Tolerations),
				toJSON(p.Spec.NodeSelector), toJSON(p.Spec.Affinity))
		}
	}

	return text, nil
}

func describePDBs(ctx context.Context, kube kubernetes.Interface, namespace string) (string, error) {
	list, err := kube.PolicyV1().PodDisruptionBudgets(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}
	text := ""
	for _, b := range list.Items {
		text += fmt.Sprintf("budget %s: %s\n", b.Name, toJSON(b.Status))
	}
	return text, nil
}

// routineReasons returns the Event reasons that DumpNamespace omits.
func routineReasons() []string {
	return []string{"Scheduled", "Pulled", "Created", "Started", "SuccessfulCreate", "SuccessfulDelete", "Killing", "ScalingReplicaSet"}
}

func describeEvents(ctx context.Context, kube kubernetes.Interface, namespace string) (string, error) {
	list, err := kube.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}

	slices.SortStableFunc(list.Items, func(a, b corev1.Event) int { return lastSeen(a).Compare(lastSeen(b)) })
	text := fmt.Sprintf("Events of %s:\n", namespace)
	for _, e := range list.Items {
		if slices.Contains(routineReasons(), e.Reason) {
			continue
		}
		text += fmt.Sprintf("  %s %s/%s %s (%s, %d times): %s\n", lastSeen(e).UTC().Format(time.TimeOnly),
			e.InvolvedObject.Kind, e.InvolvedObject.Name,
			e.Reason, cmp.Or(e.Source.Component, e.ReportingController), max(1, e.Count), e.Message)
	}

	return text, nil
}

// lastSeen returns when an Event last occurred. Which field is set depends on the API that reported it.
func lastSeen(e corev1.Event) time.Time {
	for _, t := range []time.Time{e.LastTimestamp.Time, e.EventTime.Time} {
		if !t.IsZero() {
			return t
		}
	}
	return e.CreationTimestamp.Time
}

// describeCustomResources describes the policies and Migrations in a namespace.
func describeCustomResources(ctx context.Context, config *rest.Config, namespace string) string {
	text := ""
	if client, err := peeringclient.NewPolicies(config); err != nil {
		text += err.Error() + "\n"
	} else if list, err := client(namespace).List(ctx, metav1.ListOptions{}); err != nil {
		text += err.Error() + "\n"
	} else {
		for _, p := range list.Items {
			text += fmt.Sprintf("policy %s: %s\n  spec %s\n  status %s\n", p.Name, toJSON(p.Annotations), toJSON(p.Spec), toJSON(p.Status))
		}
	}

	if client, err := peeringclient.NewMigrations(config); err != nil {
		text += err.Error() + "\n"
	} else if list, err := client(namespace).List(ctx, metav1.ListOptions{}); err != nil {
		text += err.Error() + "\n"
	} else {
		for _, m := range list.Items {
			text += fmt.Sprintf("migration %s:\n  spec %s\n  status %s\n", m.Name, toJSON(m.Spec), toJSON(m.Status))
		}
	}

	return text
}

// toJSON formats a value as one line of JSON.
func toJSON(value any) string {
	data, err := json.Marshal(value)
	if err != nil {
		return err.Error()
	}
	return string(data)
}
