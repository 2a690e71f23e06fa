package offload

import (
	"context"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// serviceAccounts has the identity annotations of all ServiceAccounts. Its watch starts with the first lookup.
type serviceAccounts struct {
	cache  *informer.Cache[*corev1.ServiceAccount]
	needed chan struct{}
}

func newServiceAccounts(client kubernetes.Interface) *serviceAccounts {
	return &serviceAccounts{needed: make(chan struct{}, 1), cache: informer.New(informer.Options[*corev1.ServiceAccount]{
		Name:      "cloud roles of ServiceAccounts",
		ListWatch: informer.IfAllowed(informer.ListWatch(client, client.CoreV1().ServiceAccounts(metav1.NamespaceAll), nil)),
		Trim: func(a *corev1.ServiceAccount) {
			maps.DeleteFunc(a.Annotations, func(key, _ string) bool { return !portability.IsIdentityAnnotation(key) })
			*a = corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{
				Namespace: a.Namespace, Name: a.Name, ResourceVersion: a.ResourceVersion, Annotations: a.Annotations,
			}}
		},
	})}
}

func (s *serviceAccounts) run(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.needed:
		s.cache.Run(ctx)
	}
}

// setCondition updates the IdentityKept condition of a policy for its pods in peers.
func (s *serviceAccounts) setCondition(status *v1alpha1.OffloadPolicyStatus, pods []*corev1.Pod) {
	if len(pods) > 0 && !s.cache.HasSynced() {
		loop.Trigger(s.needed)
		return
	}

	// The condition's message names no pod, so that the status is not rewritten whenever a pod is replaced.
	message := ""
	for _, pod := range pods {
		account, _ := s.cache.Get(pod.Namespace, portability.ServiceAccountName(pod))
		for _, f := range portability.CheckIdentity(pod, account) {
			message = max(message, fmt.Sprintf("a pod %s: %s", f.Message, f.Action))
		}
	}

	if message == "" {
		meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionIdentityKept)
		return
	}

	meta.SetStatusCondition(&status.Conditions, metav1.Condition{Type: v1alpha1.ConditionIdentityKept, Status: metav1.ConditionFalse,
		Reason: v1alpha1.ReasonCloudIdentity, Message: message, ObservedGeneration: status.ObservedGeneration})
}
