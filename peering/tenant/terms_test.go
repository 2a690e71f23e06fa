package tenant

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	ktesting "k8s.io/client-go/testing"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestTenant_PodAdmissionParams(t *testing.T) {
	paramsOf := func(change func(*Tenant)) map[string]string {
		out := map[string]string{}
		ns := tenantNamespace("shop", change)
		for _, m := range []map[string]string{ns.Labels, ns.Annotations} {
			for key, value := range m {
				switch key {
				case v1alpha1.LabelTenant, labelPodSecurity, v1alpha1.AnnotationOriginNamespace:
				default:
					out[key] = value
				}
			}
		}

		return out
	}

	for name, row := range map[string]struct {
		change func(*Tenant)
		want   map[string]string
	}{
		"not enforced": {func(want *Tenant) {
			withAllTerms(want)
			want.enforced = false
		}, map[string]string{}},
		"everything": {withAllTerms, map[string]string{
			"spillway.dev/terms": "enforced", "spillway.dev/priority-class": "spillway-tenant",
			"spillway.dev/node-selector":    "pool=lend,zone=",
			"spillway.dev/tolerable-taints": "dedicated=tenants,guests", "spillway.dev/max-grace-period-seconds": "60",
			"spillway.dev/volumes": "Portable", "spillway.dev/api-audiences": "https://issuer.example rke2",
		}},
		"enforced, without terms": {func(want *Tenant) { want.enforced = true }, map[string]string{"spillway.dev/terms": "enforced"}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, paramsOf(row.change)); diff != "" {
				t.Errorf("labels and annotations (-want +got):\n%s", diff)
			}
		})
	}

	after := Tenant{}
	before := Tenant{}
	withAllTerms(&after)
	if after.terms() == before.terms() {
		t.Error("a namespace would not be written again when the terms change")
	}
}

// If a share has resource limits, containers without requests count too.
func TestTenant_DefaultRequests(t *testing.T) {
	for name, row := range map[string]struct {
		limits      corev1.ResourceList
		cpu, memory string
	}{
		"no limit":        {nil, "0", "0"},
		"a large one":     {peeringtest.List("32", "64Gi"), "100m", "128Mi"},
		"a small one":     {peeringtest.List("100m", "64Mi"), "10m", "6Mi"},
		"nothing is lent": {peeringtest.List("0", "0"), "1m", "1Mi"},
		"a limit on another resource": {corev1.ResourceList{corev1.ResourcePods: peeringtest.List("5",
			"0")[corev1.ResourceCPU]}, "100m", "128Mi"},
	} {
		t.Run(name, func(t *testing.T) {
			tenant := Tenant{share: v1alpha1.Share{Resources: row.limits}}
			got := (*tenant.namespaceObjects("shop").limitRange.Spec.Limits[0].DefaultRequest)
			if got.Cpu().String() != row.cpu || got.Memory().String() != row.memory {
				t.Errorf("%s and %s, want %s and %s", got.Cpu(), got.Memory(), row.cpu, row.memory)
			}
			if changed := tenant.terms() != (Tenant{}).terms(); changed != (row.cpu != "0") {
				t.Errorf("the namespace is written again: %t", changed)
			}
		})
	}
}

// runningCaches returns a provider's caches once they have synced. changed is called when a tenant's objects change.
func runningCaches(t *testing.T, client kubernetes.Interface, changed func()) *Caches {
	t.Helper()
	c := NewCaches(client, changed, func(_, _ *corev1.Node) {}, func(types.UID, *corev1.Pod) {})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		wg.Wait()
	})

	for _, synced := range []<-chan struct{}{c.Nodes.Synced(), c.Pods.Synced(), c.Namespaces.Synced(), c.Requests.Synced()} {
		select {
		case <-synced:
		case <-time.After(30 * time.Second):
			t.Fatal("the caches did not sync")
		}
	}
	return c
}

func TestTenants_ShouldEnforce(t *testing.T) {
	namespace := func(name, consumer string) runtime.Object {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelTenant: consumer}}}
	}
	pod := func(namespace string, labels map[string]string) runtime.Object {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: namespace, Labels: labels}}
	}
	compliant := map[string]string{v1alpha1.LabelTerms: v1alpha1.TermsKept}
	legacy := &v1alpha1.Tenant{}
	for name, row := range map[string]struct {
		said     *bool
		previous *v1alpha1.Tenant
		pods     []runtime.Object
		want     bool
	}{
		"a new peering":               {want: true},
		"legacy tenant without pods":  {previous: legacy},
		"legacy tenant, old consumer": {previous: legacy, pods: []runtime.Object{pod("shop-1", nil)}},
		"legacy tenant, upgraded consumer": {previous: legacy,
			pods: []runtime.Object{pod("shop-1", compliant)}, want: true},
		"legacy tenant, another tenant's pod has the label": {previous: legacy, pods: []runtime.Object{pod("shop-2", compliant)}},
		"stays enforced": {previous: &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Enforced: true}}, want: true},
		"disabled in the share": {said: ptr.To(false),
			previous: &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Enforced: true}}},
		"enabled in the share": {said: ptr.To(true), previous: legacy, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(append(row.pods, namespace("shop-1", "id-1"), namespace("shop-2", "id-2"))...)
			tenants := &Tenants{Client: client, Caches: runningCaches(t, client, func() {})}
			want := &Tenant{Peering: "home", consumer: "id-1", share: v1alpha1.Share{EnforceTerms: row.said}}
			if got := tenants.shouldEnforce(want, &termsState{}, row.previous); got != row.want {
				t.Errorf("enforced: %t, want %t", got, row.want)
			}
		})
	}
}

func TestTenants_PriorityClass(t *testing.T) {
	class := func(name string, value int32) runtime.Object {
		return &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Value: value}
	}
	for name, row := range map[string]struct {
		requested string
		existing  []runtime.Object
		forbidden bool
		want      string
		wantErr   string
	}{
		"that of the installation":       {existing: []runtime.Object{class("spillway-tenant", -1000000)}, want: "spillway-tenant"},
		"a chart that has none":          {},
		"a chart without the permission": {forbidden: true},
		"another one":                    {requested: "guests", existing: []runtime.Object{class("guests", -5)}, want: "guests"},
		"another one that is missing":    {requested: "guests", wantErr: "PriorityClass guests does not exist: create it"},
		"one that is not below 0": {requested: "guests", existing: []runtime.Object{class("guests", 0)},
			wantErr: "tenant pods need a value below 0"},
		"another one without the permission": {requested: "guests", forbidden: true, wantErr: "get PriorityClass guests"},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(row.existing...)
			if row.forbidden {
				client.PrependReactor("get", "priorityclasses", func(ktesting.Action) (bool, runtime.Object, error) {
					return true, nil, apierrors.NewForbidden(schedulingv1.Resource("priorityclasses"), "", nil)
				})
			}

			tenants := &Tenants{Client: client}
			want := &Tenant{share: v1alpha1.Share{PriorityClassName: row.requested}}
			previous := &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{PriorityClassName: "last", Enforced: true}}
			err := tenants.resolveTerms(t.Context(), want, &termsState{}, previous)
			if row.wantErr != "" {
				row.want = "last" // the previous class is kept
				if err == nil || !strings.Contains(err.Error(), row.wantErr) {
					t.Errorf("error %v, want %q", err, row.wantErr)
				}
			} else if err != nil {
				t.Error(err)
			}

			if want.priorityClass != row.want || !want.enforced {
				t.Errorf("class %q, enforced %t; want %q", want.priorityClass, want.enforced, row.want)
			}
		})
	}
}

// The Peering's status has what twins need: the PriorityClass, node selector, grace period and namespace UID.
func TestTenants_PublishesTerms(t *testing.T) {
	share := v1alpha1.Share{NodeSelector: map[string]string{"pool": "lend"}, MaxGracePeriodSeconds: ptr.To[int64](60)}
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{ClusterID: "id-1", Share: &share}}
	want := Tenant{Peering: "home", consumer: "id-1"}
	client := informertest.NewClientset(
		&schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.TenantPriorityClass}, Value: -1000000},
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.RequestsConfigMap, Namespace: want.Namespace(),
			Labels: want.labels()},
			Data: map[string]string{"shop": ""}},
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default", Namespace: want.namespaceName("shop")}},
	)
	changed := make(chan struct{}, 1)
	tenants := &Tenants{Client: client, Made: map[string]*State{}, Caches: runningCaches(t, client, func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})}
	reconcile := func() *v1alpha1.Tenant {
		status := p.Status.DeepCopy()
		if _, err := tenants.Ensure(t.Context(), p, status, time.Now()); err != nil {
			t.Fatal(err)
		}
		p.Status = *status
		return status.Tenant
	}
	first := reconcile()
	if diff := cmp.Diff(&v1alpha1.PodTerms{PriorityClassName: "spillway-tenant", NodeSelector: share.NodeSelector,
		MaxGracePeriodSeconds: share.MaxGracePeriodSeconds, PodSecurity: v1alpha1.PodSecurityBaseline,
		Volumes:              v1alpha1.TenantVolumesPortable,
		IngressExternalNames: v1alpha1.ExternalNamesRefused,
		DisruptionProtection: v1alpha1.DisruptionProtectionGrowingPools,
		HomeReadiness:        true, Enforced: true}, first.Terms); diff != "" {
		t.Errorf("terms (-want +got):\n%s", diff)
	}
	initNamespace(t, client, want.namespaceName("shop"))
	for deadline := time.After(30 * time.Second); ; {
		got := reconcile().Namespaces
		if len(got) == 1 && got[0].UID == "uid-1" {
			break
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("namespaces %+v, want one with its UID", got)
		}
	}
	if diff := cmp.Diff(first.Terms, p.Status.Tenant.Terms, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("terms later (-before +now):\n%s", diff)
	}

	client.PrependReactor("patch", "limitranges", func(ktesting.Action) (bool, runtime.Object, error) {
		return true, nil, apierrors.NewInternalError(errors.New("a webhook is unavailable"))
	})
	status := p.Status.DeepCopy()
	if _, err := tenants.Ensure(t.Context(), p, status, time.Now().Add(2*resyncInterval)); err == nil ||
		len(status.Tenant.Namespaces) != 1 {
		t.Errorf("a reconcile that fails (%v) leaves the tenant %d of its namespaces", err, len(status.Tenant.Namespaces))
	}
}

// initNamespace does what Kubernetes does for a new namespace: it sets the UID and the quota's status.
func initNamespace(t *testing.T, client kubernetes.Interface, name string) {
	t.Helper()
	quota, err := client.CoreV1().ResourceQuotas(name).Get(t.Context(), objectName, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	quota.Status.Hard = quota.Spec.Hard
	if _, err := client.CoreV1().ResourceQuotas(name).UpdateStatus(t.Context(), quota, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}

	ns, err := client.CoreV1().Namespaces().Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	ns.UID = "uid-1"
	if _, err := client.CoreV1().Namespaces().Update(t.Context(), ns, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// A new tenant gets the strict default, and an existing one keeps its value.
func TestEffectiveSetting(t *testing.T) {
	previous := func(volumes v1alpha1.TenantVolumes) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Volumes: volumes}}
	}
	for name, row := range map[string]struct {
		said     v1alpha1.TenantVolumes
		previous *v1alpha1.Tenant
		want     v1alpha1.TenantVolumes
	}{
		"a new one":                           {"", nil, "Portable"},
		"a new one, some time later":          {"", previous("Portable"), "Portable"},
		"a legacy one":                        {"", &v1alpha1.Tenant{}, "Any"},
		"a legacy one with terms":             {"", previous(""), "Any"},
		"the provider allows any":             {"Any", previous("Portable"), "Any"},
		"the provider restricts a legacy one": {"Portable", previous("Any"), "Portable"},
	} {
		t.Run(name, func(t *testing.T) {
			var before v1alpha1.TenantVolumes
			if row.previous != nil && row.previous.Terms != nil {
				before = row.previous.Terms.Volumes
			}
			if got := effectiveSetting(row.said, row.previous, before, v1alpha1.TenantVolumesPortable,
				v1alpha1.TenantVolumesAny); got != row.want {
				t.Errorf("%s may mount %s, want %s", name, got, row.want)
			}
		})
	}
}

func TestTenants_Priority(t *testing.T) {
	pools := []v1alpha1.SharedPool{{Name: "fixed"}, {Name: "spot", Grows: &v1alpha1.PoolGrowth{}}}
	for name, row := range map[string]struct {
		share      v1alpha1.Share
		autoscaled bool
		want       priorityClasses
	}{
		"the default": {want: priorityClasses{standard: v1alpha1.TenantPriorityClass}},
		"beside the cluster autoscaler": {autoscaled: true,
			want: priorityClasses{standard: v1alpha1.TenantPriorityClass, priority: v1alpha1.TenantPriorityExpendable}},
		"trusted, in all pools": {share: v1alpha1.Share{PriorityClassName: v1alpha1.TrustedPriorityClass, Pools: pools}, autoscaled: true,
			want: priorityClasses{standard: v1alpha1.TrustedPriorityClass, priority: v1alpha1.TenantPriorityEqual}},
	} {
		t.Run(name, func(t *testing.T) {
			objects := []runtime.Object{
				&schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.TenantPriorityClass}, Value: -1000000},
				&schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.TrustedPriorityClass}, PreemptionPolicy: new(corev1.PreemptNever)},
			}
			if row.autoscaled {
				objects = append(objects, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: autoscaler.StatusConfigMap, Namespace: "kube-system"}})
			}

			got, err := (&Tenants{Client: informertest.NewClientset(objects...)}).lookUpClasses(t.Context(), &row.share)
			if err != nil || got != row.want {
				t.Errorf("%s: %+v, %v; want %+v", name, got, err, row.want)
			}
		})
	}
}
