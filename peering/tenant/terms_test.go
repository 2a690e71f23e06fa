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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestTenant_Guard(t *testing.T) {
	of := func(change func(*Tenant)) map[string]string {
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
		"not enforced": {func(want *Tenant) { lending(want); want.enforced = false }, map[string]string{}},
		"everything": {lending, map[string]string{
			"spillway.dev/terms": "enforced", "spillway.dev/priority-class": "spillway-tenant", "spillway.dev/node-selector": "pool=lend,zone=",
			"spillway.dev/tolerable-taints": "dedicated=tenants,guests", "spillway.dev/max-grace-period-seconds": "60", "spillway.dev/volumes": "Portable",
		}},
		"nothing but that it is": {func(want *Tenant) { want.enforced = true }, map[string]string{"spillway.dev/terms": "enforced"}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, of(row.change)); diff != "" {
				t.Errorf("labels and annotations (-want +got):\n%s", diff)
			}
		})
	}
	now, before := Tenant{}, Tenant{}
	lending(&now)
	if now.terms() == before.terms() {
		t.Error("a namespace would not be written again when the terms change")
	}
}

// TestTenant_DefaultRequests: where a share has a bound, containers that say nothing count too.
func TestTenant_DefaultRequests(t *testing.T) {
	for name, row := range map[string]struct {
		bound       corev1.ResourceList
		cpu, memory string
	}{
		"no bound":                {nil, "0", "0"},
		"a large one":             {peeringtest.List("32", "64Gi"), "100m", "128Mi"},
		"a small one":             {peeringtest.List("100m", "64Mi"), "10m", "6Mi"},
		"nothing is lent":         {peeringtest.List("0", "0"), "1m", "1Mi"},
		"a bound of another kind": {corev1.ResourceList{corev1.ResourcePods: peeringtest.List("5", "0")[corev1.ResourceCPU]}, "100m", "128Mi"},
	} {
		t.Run(name, func(t *testing.T) {
			of := Tenant{share: v1alpha1.Share{Resources: row.bound}}
			got := (*of.home("shop").defaults.Spec.Limits[0].DefaultRequest)
			if got.Cpu().String() != row.cpu || got.Memory().String() != row.memory {
				t.Errorf("%s and %s, want %s and %s", got.Cpu(), got.Memory(), row.cpu, row.memory)
			}
			if changed := of.terms() != (Tenant{}).terms(); changed != (row.cpu != "0") {
				t.Errorf("the namespace is written again: %t", changed)
			}
		})
	}
}

// runningCaches are those of a provider, filled. changed is called when something of a tenant changes.
func runningCaches(t *testing.T, client kubernetes.Interface, changed func()) *Caches {
	t.Helper()
	c := NewCaches(client, changed, func(_, _ *corev1.Node) {}, func(types.UID, *corev1.Pod) {})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
	for _, synced := range []<-chan struct{}{c.Nodes.Synced(), c.Pods.Synced(), c.Namespaces.Synced(), c.Requests.Synced()} {
		select {
		case <-synced:
		case <-time.After(30 * time.Second):
			t.Fatal("the caches are not filled")
		}
	}
	return c
}

func TestTenants_Enforces(t *testing.T) {
	namespace := func(name, consumer string) runtime.Object {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelTenant: consumer}}}
	}
	pod := func(namespace string, labels map[string]string) runtime.Object {
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: namespace, Labels: labels}}
	}
	kept, before := map[string]string{v1alpha1.LabelTerms: v1alpha1.TermsKept}, &v1alpha1.Tenant{}
	for name, row := range map[string]struct {
		said *bool
		told *v1alpha1.Tenant
		pods []runtime.Object
		want bool
	}{
		"a new peering":                                       {want: true},
		"one from before, without pods":                       {told: before},
		"one from before, whose consumer is as well":          {told: before, pods: []runtime.Object{pod("shop-1", nil)}},
		"one from before, whose consumer knows the terms":     {told: before, pods: []runtime.Object{pod("shop-1", kept)}, want: true},
		"one from before, and another tenant's pods keep":     {told: before, pods: []runtime.Object{pod("shop-2", kept)}},
		"once it is so it stays so, whatever the tenant does": {told: &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Enforced: true}}, want: true},
		"the provider says no":                                {said: ptr.To(false), told: &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Enforced: true}}},
		"the provider says yes":                               {said: ptr.To(true), told: before, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(append(row.pods, namespace("shop-1", "id-1"), namespace("shop-2", "id-2"))...)
			tenants := &Tenants{Client: client, Caches: runningCaches(t, client, func() {})}
			want := &Tenant{Peering: "home", consumer: "id-1", share: v1alpha1.Share{EnforceTerms: row.said}}
			if got := tenants.enforces(want, &termsState{}, row.told); got != row.want {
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
		wished    string
		there     []runtime.Object
		forbidden bool
		want      string
		refusal   string
	}{
		"that of the installation":        {there: []runtime.Object{class("spillway-tenant", -1000000)}, want: "spillway-tenant"},
		"a chart that has none":           {},
		"a chart that does not let us":    {forbidden: true},
		"another one":                     {wished: "guests", there: []runtime.Object{class("guests", -5)}, want: "guests"},
		"another one that is not there":   {wished: "guests", refusal: "there is no PriorityClass guests: create it"},
		"one that is not below 0":         {wished: "guests", there: []runtime.Object{class("guests", 0)}, refusal: "pods of tenants need one below 0"},
		"another one that we may not see": {wished: "guests", forbidden: true, refusal: "get PriorityClass guests"},
	} {
		t.Run(name, func(t *testing.T) {
			client := informertest.NewClientset(row.there...)
			if row.forbidden {
				client.PrependReactor("get", "priorityclasses", func(ktesting.Action) (bool, runtime.Object, error) {
					return true, nil, apierrors.NewForbidden(schedulingv1.Resource("priorityclasses"), "", nil)
				})
			}
			tenants := &Tenants{Client: client}
			want := &Tenant{share: v1alpha1.Share{PriorityClassName: row.wished}}
			told := &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{PriorityClassName: "last", Enforced: true}}
			err := tenants.decideTerms(t.Context(), want, &termsState{}, told)
			if row.refusal != "" {
				row.want = "last" // what was told stays until there is something better
				if err == nil || !strings.Contains(err.Error(), row.refusal) {
					t.Errorf("error %v, want %q", err, row.refusal)
				}
			} else if err != nil {
				t.Error(err)
			}
			if want.class != row.want || !want.enforced {
				t.Errorf("class %q, enforced %t; want %q", want.class, want.enforced, row.want)
			}
		})
	}
}

// TestTenants_TellTerms: the consumer reads in the Peering what its twins need: class, nodes, time to end, and the UID of their namespace.
func TestTenants_TellTerms(t *testing.T) {
	share := v1alpha1.Share{NodeSelector: map[string]string{"pool": "lend"}, MaxGracePeriodSeconds: ptr.To[int64](60)}
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{ClusterID: "id-1", Share: &share}}
	want := Tenant{Peering: "home", consumer: "id-1"}
	client := informertest.NewClientset(
		&schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.TenantPriorityClass}, Value: -1000000},
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.RequestsConfigMap, Namespace: want.Namespace(), Labels: want.labels()},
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
	pass := func() *v1alpha1.Tenant {
		status := p.Status.DeepCopy()
		if _, err := tenants.Ensure(t.Context(), p, status, time.Now()); err != nil {
			t.Fatal(err)
		}
		p.Status = *status
		return status.Tenant
	}
	first := pass()
	if diff := cmp.Diff(&v1alpha1.PodTerms{PriorityClassName: "spillway-tenant", NodeSelector: share.NodeSelector,
		MaxGracePeriodSeconds: share.MaxGracePeriodSeconds, PodSecurity: v1alpha1.PodSecurityBaseline, Volumes: v1alpha1.TenantVolumesPortable,
		IngressExternalNames: v1alpha1.ExternalNamesRefused,
		HomeReadiness:        true, Enforced: true}, first.Terms); diff != "" {
		t.Errorf("terms (-want +got):\n%s", diff)
	}
	finish(t, client, want.namespaceName("shop"))
	for deadline := time.After(30 * time.Second); ; {
		got := pass().Namespaces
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
		return true, nil, apierrors.NewInternalError(errors.New("a webhook is away"))
	})
	status := p.Status.DeepCopy()
	if _, err := tenants.Ensure(t.Context(), p, status, time.Now().Add(2*ensureEvery)); err == nil || len(status.Tenant.Namespaces) != 1 {
		t.Errorf("a pass that fails (%v) leaves the tenant %d of its namespaces", err, len(status.Tenant.Namespaces))
	}
}

// finish does in a new namespace what Kubernetes does: it gives it a UID, and counts what its quota is about.
func finish(t *testing.T, client kubernetes.Interface, name string) {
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

// TestDecided: a new tenant has the stricter default, one from before keeps what it had.
func TestDecided(t *testing.T) {
	told := func(volumes v1alpha1.TenantVolumes) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Volumes: volumes}}
	}
	for name, row := range map[string]struct {
		said v1alpha1.TenantVolumes
		told *v1alpha1.Tenant
		want v1alpha1.TenantVolumes
	}{
		"a new one":                      {"", nil, "Portable"},
		"a new one, some time later":     {"", told("Portable"), "Portable"},
		"one from before":                {"", &v1alpha1.Tenant{}, "Any"},
		"one from before, with terms":    {"", told(""), "Any"},
		"the provider allows any":        {"Any", told("Portable"), "Any"},
		"the provider bounds an old one": {"Portable", told("Any"), "Portable"},
	} {
		var before v1alpha1.TenantVolumes
		if row.told != nil && row.told.Terms != nil {
			before = row.told.Terms.Volumes
		}
		if got := decided(row.said, row.told, before, v1alpha1.TenantVolumesPortable, v1alpha1.TenantVolumesAny); got != row.want {
			t.Errorf("%s may mount %s, want %s", name, got, row.want)
		}
	}
}
