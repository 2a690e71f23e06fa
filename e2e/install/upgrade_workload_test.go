//go:build linux

package install

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// workloadManifests are a namespace that a policy opens to one provider, and what its pods use. The arguments are the
// namespace, the provider, and the value in the Secret and the ConfigMap.
const workloadManifests = `
apiVersion: v1
kind: Namespace
metadata: {name: %[1]s}
---
apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {name: all, namespace: %[1]s}
spec: {when: Always, peers: [{name: %[2]s}]}
---
apiVersion: v1
kind: Secret
metadata: {name: key, namespace: %[1]s}
stringData: {value: %[3]s}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: %[1]s}
data: {value: %[3]s}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: %[1]s}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
`

// workload is a namespace of the consumer whose pods run in one provider.
type workload struct {
	namespace, provider string
	pods                []string
	uids                map[string]types.UID // of its pods and of what the provider has for it, by cluster, kind and name
}

// createWorkload creates a workload with one pod, and waits until it runs.
func (u *upgradeLab) createWorkload(namespace, provider string) *workload {
	u.t.Helper()
	wl := &workload{namespace: namespace, provider: provider}
	u.addPod(wl, "first")
	return wl
}

// keepsWorking checks that a workload gets a new pod and new data, that none of its objects was replaced, and that all
// Peerings are Ready.
func (u *upgradeLab) keepsWorking(wl *workload, stage string) {
	u.t.Helper()
	before := wl.uids
	u.addPod(wl, stage)
	for name, uid := range before {
		if wl.uids[name] != uid {
			u.t.Errorf("%s: %s had the UID %s, and has %q", stage, name, uid, wl.uids[name])
		}
	}
	framework.Eventually(u.t, waitTimeout, stage+": all Peerings are Ready", u.peeringsReady)
}

// addPod writes name into the workload's Secret and ConfigMap, and creates a pod of that name that uses both. It waits
// until all pods run and the copies are up to date.
func (u *upgradeLab) addPod(wl *workload, name string) {
	u.t.Helper()
	home := u.clusters[homeName]
	u.check(home.Apply(u.t.Context(), fmt.Appendf(nil, workloadManifests, wl.namespace, wl.provider, name)))
	pod := offloadedPod(name)
	pod.Labels["app"] = "web"
	pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: wl.provider}
	pod.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{
		{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "key"}}},
		{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "settings"}}},
	}

	// a new namespace has no ServiceAccount at first
	framework.Eventually(u.t, waitTimeout, "pod "+name+" is accepted", func(ctx context.Context) error {
		_, err := home.Kube.CoreV1().Pods(wl.namespace).Create(ctx, pod, metav1.CreateOptions{})
		return err
	})
	wl.pods = append(wl.pods, name)

	framework.Eventually(u.t, waitTimeout, "namespace "+wl.namespace+" runs with pod "+name, func(ctx context.Context) error {
		uids, err := u.copiesAt(ctx, wl.provider, wl.namespace, name)
		if err != nil {
			return err
		}
		wl.uids = uids
		return errors.Join(u.recordPods(ctx, wl, homeName, wl.namespace), u.recordTwins(ctx, wl))
	})
}

// tenantNamespace returns the provider's namespace for one of the consumer.
func (u *upgradeLab) tenantNamespace(ctx context.Context, provider, namespace string) (*corev1.Namespace, error) {
	list, err := u.clusters[provider].Kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.Items,
		func(ns corev1.Namespace) bool { return ns.Annotations[v1alpha1.AnnotationOriginNamespace] == namespace })
	if i < 0 {
		return nil, fmt.Errorf("%s has no tenant namespace for %s", provider, namespace)
	}
	return &list.Items[i], nil
}

// copiesAt returns the UIDs of the tenant namespace and of the copies in it. It returns an error unless all exist and
// hold value.
func (u *upgradeLab) copiesAt(ctx context.Context, provider, namespace, value string) (map[string]types.UID, error) {
	ns, err := u.tenantNamespace(ctx, provider, namespace)
	if err != nil {
		return nil, err
	}

	core := u.clusters[provider].Kube.CoreV1()
	secret, secretErr := core.Secrets(ns.Name).Get(ctx, "key", metav1.GetOptions{})
	settings, settingsErr := core.ConfigMaps(ns.Name).Get(ctx, "settings", metav1.GetOptions{})
	service, serviceErr := core.Services(ns.Name).Get(ctx, "web", metav1.GetOptions{})
	if err := errors.Join(secretErr, settingsErr, serviceErr); err != nil {
		return nil, err
	}
	if string(secret.Data["value"]) != value || settings.Data["value"] != value {
		return nil, fmt.Errorf("the copies hold %q and %q, want %q", secret.Data["value"], settings.Data["value"], value)
	}

	return map[string]types.UID{
		provider + " Namespace": ns.UID, provider + " Secret": secret.UID, provider + " ConfigMap": settings.UID,
		provider + " Service": service.UID,
	}, nil
}

// recordTwins is recordPods for the provider.
func (u *upgradeLab) recordTwins(ctx context.Context, wl *workload) error {
	ns, err := u.tenantNamespace(ctx, wl.provider, wl.namespace)
	if err != nil {
		return err
	}
	return u.recordPods(ctx, wl, wl.provider, ns.Name)
}

// recordPods adds the UIDs of the workload's pods in one cluster to w.uids. It returns an error unless all are Ready.
func (u *upgradeLab) recordPods(ctx context.Context, wl *workload, cluster, namespace string) error {
	for _, name := range wl.pods {
		pod, err := u.clusters[cluster].Kube.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		isReady := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
		if pod.DeletionTimestamp != nil || !slices.ContainsFunc(pod.Status.Conditions, isReady) {
			return fmt.Errorf("pod %s in %s is not Ready, or is terminating: %v", name, cluster, pod.Status.Conditions)
		}
		wl.uids[cluster+" Pod "+name] = pod.UID
	}

	return nil
}
