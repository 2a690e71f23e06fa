package pods

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// Any user can bind pods of a megabyte each to a virtual node. So twins count against the budget of their namespace,
// and so do large local pods. A large pod that may not run or does not fit is cached as a stub.

const (
	// largePodCost is the cost above which a local pod counts against the budget.
	largePodCost = 32 << 10
	// maxStubContainers and maxStubLabels limit what a stub keeps.
	maxStubContainers = 16
	maxStubLabels     = 64
)

// TwinCost estimates the cost of a pod's twin, with its status and managed fields.
func TwinCost(local *corev1.Pod) int { return 2 * core.Cost(local) }

// TrimPod turns a large pod into its stub, unless it is needed in full.
func (c *Controller) TrimPod(pod *corev1.Pod) {
	informer.DropManagedFields(pod)
	size := core.Cost(pod)
	if core.IsStub(pod) || size <= largePodCost || c.reservePod(pod, size) {
		return
	}
	c.home.Budget.Release(core.LocalPodKey(pod))
	*pod = podStub(pod, size)
}

// podStub keeps what is needed to select a pod's policy, to report why it waits, and to delete it.
func podStub(pod *corev1.Pod, size int) corev1.Pod {
	stub := corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion, Generation: pod.Generation,
			CreationTimestamp: pod.CreationTimestamp, DeletionTimestamp: pod.DeletionTimestamp,
			DeletionGracePeriodSeconds: pod.DeletionGracePeriodSeconds,
			Finalizers:                 slices.Clone(pod.Finalizers[:min(len(pod.Finalizers), 1)]),
		},
		Spec: corev1.PodSpec{
			NodeName: pod.Spec.NodeName, RestartPolicy: pod.Spec.RestartPolicy,
			TerminationGracePeriodSeconds: pod.Spec.TerminationGracePeriodSeconds,
		},
		Status: pod.Status,
	}

	stub.SetSelfLink(strconv.Itoa(size))
	if len(pod.Labels) <= maxStubLabels {
		stub.Labels = pod.Labels
	}

	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		truncate := func(text string) string {
			return strings.Clone(text[:min(len(text), validation.DNS1123SubdomainMaxLength)])
		}
		stub.OwnerReferences = []metav1.OwnerReference{
			{APIVersion: truncate(owner.APIVersion), Kind: truncate(owner.Kind), Name: truncate(owner.Name),
				UID: types.UID(truncate(string(owner.UID))), Controller: new(true)},
		}
	}

	for _, c := range pod.Spec.Containers[:min(len(pod.Spec.Containers), maxStubContainers)] {
		stub.Spec.Containers = append(stub.Spec.Containers, corev1.Container{Name: c.Name})
	}
	return stub
}

// reservePod charges a large pod, or the pod of a stub, to the budget of its namespace, and reports whether to cache it
// in full. A pod that has a twin always is.
func (c *Controller) reservePod(pod *corev1.Pod, size int) bool {
	if core.IsReportedRunning(pod) || c.pair.TwinOf(pod) != nil {
		c.home.Budget.Reserve(core.LocalPodKey(pod), size) // best effort: an existing twin is never refused
		return true
	}
	o := residency.Object{Kind: residency.Pod, Wanted: !podstatus.IsTerminal(pod) && !core.IsIdle(pod)}
	// The twin must fit too. Otherwise waiting pods could fill the budget, and none would start.
	g := c.home.Grant(pod.Namespace, pod.Spec.NodeName)
	o.HasVolume = g.Rule.Mistyped && c.pair.PodRules(pod).Exempt
	return residency.Decide(g, o) == residency.Sync && c.home.Budget.Fits(core.LocalPodKey(pod), 3*size) &&
		c.home.Budget.Reserve(core.LocalPodKey(pod), size)
}

// loadPod replaces a stub by its pod.
func (c *Controller) loadPod(ctx context.Context, stub *corev1.Pod) error {
	full, err := c.home.Config.Client.CoreV1().Pods(stub.Namespace).Get(ctx, stub.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("get pod %s/%s: %w", stub.Namespace, stub.Name, err)
	}
	if full.ResourceVersion == stub.ResourceVersion {
		c.pair.Pods.Swap(stub, full)
	}

	return nil
}

// chargeTwin updates the cost of a pod's twin in the budget. It reports whether the pod has a twin, or one would fit.
// Either pod may be nil. What a provider adds to a twin, or forges, does not count, because the namespace shares its
// budget with other peers.
func (c *Controller) chargeTwin(k core.Key, local, twin *corev1.Pod) bool {
	if local != nil && twin != nil {
		c.home.Budget.Reserve(k, min(core.Cost(twin), TwinCost(local))) // best effort: an existing twin is never refused
		return true
	}
	c.home.Budget.Release(k)
	return local == nil || (!core.IsStub(local) && c.home.Budget.Fits(k, TwinCost(local)))
}
