// Package cnipolicy finds the network policies that cannot follow a pod into a peer: those of Calico, Cilium and Antrea,
// and the cluster-wide kinds of Kubernetes. It reads only which pods a policy applies to, and translates nothing.
//
// Selectors have a third result, maybe, for unknown labels and unknown syntax. The invariant is that knowing less about a
// pod never hides a policy that selects it.
package cnipolicy

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Policy is one network policy, or a placeholder for all those of a kind that could not be listed.
type Policy struct {
	// ID is RESOURCE.GROUP/NAMESPACE/NAME, without the parts that the policy lacks.
	ID string

	namespace string // empty for a cluster-wide policy
	selector  selector
	source    source
}

// source says how much is known about a Policy.
type source int

const (
	listed source = iota
	unreadable
	unchecked
)

// Parse returns the Policy of an object. One that cannot be decoded may select every pod in its scope.
func (k Kind) Parse(o *unstructured.Unstructured) Policy {
	p := Policy{ID: path.Join(k.String(), o.GetNamespace(), o.GetName()), namespace: o.GetNamespace(), selector: constant(maybe)}

	decoded := k.newObject()
	data, err := json.Marshal(o.Object)
	if err == nil && json.Unmarshal(data, decoded) == nil {
		p.selector = decoded.selector()
	}
	return p
}

// Unreadable returns the placeholder for a kind that the controller cannot list. It counts as a policy for every pod.
func Unreadable(kind string) Policy {
	return Policy{ID: kind, selector: constant(maybe), source: unreadable}
}

// Unchecked returns the placeholder for a kind that a command cannot list, although the controller probably can.
func Unchecked(kind string) Policy {
	return Policy{ID: kind, selector: constant(maybe), source: unchecked}
}

// Selecting returns the policies that may select a subject, in their order.
func Selecting(policies []Policy, s Subject) (out []Policy) {
	for _, p := range policies {
		inScope := p.namespace == "" || p.namespace == s.namespace.Name
		if inScope && p.selector(&s) != no {
			out = append(out, p)
		}
	}
	return out
}

// Subject is what is known about a pod, or about a group of pods.
type Subject struct {
	namespace      *corev1.Namespace
	labels         map[string]string
	mayAlsoHave    func(key string) bool // reports whether the pod may have a label that is not in labels
	serviceAccount string                // empty if unknown
}

// PodsWith returns the Subject for all pods of a namespace that have at least these labels. A namespace without labels
// counts as unread, because the API server gives each one a label.
func PodsWith(namespace *corev1.Namespace, labels map[string]string) Subject {
	return Subject{namespace: namespace, labels: labels, mayAlsoHave: func(string) bool { return true }}
}

// Pod returns the Subject for a pod. A pod that has no name, or is named KIND/NAME, represents a template.
func Pod(namespace *corev1.Namespace, pod *corev1.Pod) Subject {
	isTemplate := pod.Name+pod.GenerateName == "" || strings.Contains(pod.Name, "/")
	return Subject{
		namespace: namespace, labels: pod.Labels,
		mayAlsoHave:    func(key string) bool { return isTemplate && isAddedByController(key) },
		serviceAccount: cmp.Or(pod.Spec.ServiceAccountName, pod.Spec.DeprecatedServiceAccount, "default"),
	}
}

func isAddedByController(key string) bool {
	return strings.HasPrefix(key, batchv1.GroupName+".kubernetes.io/") || slices.Contains([]string{
		appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey, appsv1.StatefulSetPodNameLabel,
		appsv1.PodIndexLabel, "job-name", "controller-uid",
	}, key)
}
