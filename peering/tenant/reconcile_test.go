package tenant

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// fakeProvider reconciles one tenant against a fake client, in a synctest bubble. Its only node has 1000 CPUs.
type fakeProvider struct {
	*testing.T
	client       *fake.Clientset
	tenants      *Tenants
	peering      *v1alpha1.Peering
	want         Tenant
	now          time.Time
	statusWrites int
}

// newFakeProvider returns a provider whose tenant requests the namespaces n0, n1 and so on.
func newFakeProvider(t *testing.T, namespaces int) *fakeProvider {
	p := &fakeProvider{T: t, want: Tenant{Peering: "home", consumer: "id-1"}, now: time.Now(), peering: &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: "home"}, Spec: v1alpha1.PeeringSpec{ClusterID: "id-1", Share: &v1alpha1.Share{}},
	}}
	requests := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.RequestsConfigMap, Namespace: p.want.Namespace(), Labels: p.want.labels()},
		Data:       map[string]string{},
	}
	for i := range namespaces {
		requests.Data[fmt.Sprint("n", i)] = ""
	}

	p.client = informertest.NewClientset(requests, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node"}, Status: corev1.NodeStatus{
		Allocatable: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1000"), corev1.ResourcePods: resource.MustParse("1000")},
		Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
	}})
	for kind, complete := range map[string]runtime.Object{"serviceaccounts": &corev1.ServiceAccount{},
		"resourcequotas": &corev1.ResourceQuota{}} {
		p.client.PrependReactor("get", kind, func(ktesting.Action) (bool, runtime.Object, error) { return true, complete, nil })
	}

	p.tenants = &Tenants{Client: p.client, Made: map[string]*State{}, Caches: runningCaches(t, p.client, func() {}), audiences: "api"}
	return p
}

func (p *fakeProvider) check(_ any, err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// reconcile calls Ensure once, a second after the previous call.
func (p *fakeProvider) reconcile() (waiting bool, err error) {
	synctest.Wait()
	p.now = p.now.Add(time.Second)
	status := p.peering.Status.DeepCopy()
	waiting, err = p.tenants.Ensure(p.Context(), p.peering, status, p.now)
	synctest.Wait()
	if !apiequality.Semantic.DeepEqual(&p.peering.Status, status) {
		p.statusWrites++
	}
	p.peering.Status = *status
	return waiting, err
}

// settle reconciles until no work is left, and resets the counts.
func (p *fakeProvider) settle() {
	p.Helper()
	for range 100 {
		waiting, err := p.reconcile()
		p.check(nil, err)
		if !waiting {
			p.client.ClearActions()
			p.statusWrites = 0
			return
		}
	}
	p.Fatal("the tenant does not settle")
}

func (p *fakeProvider) count(verb, kind string) int {
	return len(slices.DeleteFunc(p.client.Actions(), func(a ktesting.Action) bool { return !a.Matches(verb, kind) }))
}

// stored returns an object without a request.
func (p *fakeProvider) stored(kind, namespace, name string) runtime.Object {
	p.Helper()
	o, err := p.client.Tracker().Get(corev1.SchemeGroupVersion.WithResource(kind), namespace, name)
	p.check(nil, err)
	return o
}

func (p *fakeProvider) changeRequests(change func(*corev1.ConfigMap)) {
	cm := p.stored("configmaps", p.want.Namespace(), v1alpha1.RequestsConfigMap).(*corev1.ConfigMap)
	change(cm)
	p.check(p.client.CoreV1().ConfigMaps(cm.Namespace).Update(p.Context(), cm, metav1.UpdateOptions{}))
}

func (p *fakeProvider) startPod(name, namespace, cpu string) {
	p.check(p.client.CoreV1().Pods(namespace).Create(p.Context(), pod(name, namespace, "node", cpu, "0"), metav1.CreateOptions{}))
}

// The offer is published when it has settled or changed notably, and quotas follow only large changes.
func TestEnsure_PodsOfTheProviderCauseNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 3)
		p.settle()
		expect := func(what, cpu string, statusWrites, quotaWrites int) {
			t.Helper()
			got := p.peering.Status.Offer.Cpu().String()
			quotas := p.count("patch", "resourcequotas")
			if got != cpu ||
				p.statusWrites != statusWrites || quotas != quotaWrites {
				t.Errorf("%s: %s CPUs after %d status and %d quota writes, want %s after %d and %d", what, got,
					p.statusWrites, quotas, cpu, statusWrites, quotaWrites)
			}
		}

		for i := range 15 {
			p.startPod(fmt.Sprint("own", i), "default", "1")
			p.check(p.reconcile())
		}

		expect("a pod each second", "1k", 0, 0)
		if refusal := p.tenants.Caches.Admit(pod("large", p.want.namespaceName("n0"), "", "990", "0"), true, p.now); refusal == "" {
			t.Error("the webhook does not enforce the exact share")
		}

		p.now = p.now.Add(p.tenants.Made["home"].RequeueAfter() - time.Second)
		p.check(p.reconcile())
		expect("the offer has settled", "985", 1, 0)
		p.startPod("all", "default", "985")
		p.check(p.reconcile())
		expect("capacity runs out", "0", 2, 3)
		p.check(nil, p.client.CoreV1().Pods("default").Delete(t.Context(), "own0", metav1.DeleteOptions{}))
		p.check(p.reconcile())
		expect("capacity returns", "1", 3, 6)
	})
}

// One reconcile applies a bounded number of namespaces: at first, after a restart and during the periodic resync.
func TestEnsure_Batches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const namespaces = 2*namespaceBatch + 1
		p := newFakeProvider(t, namespaces)
		expect := func(what string, applied, listed int) {
			t.Helper()
			p.client.ClearActions()
			p.check(p.reconcile())
			got := p.count("patch", "limitranges")
			open := len(p.peering.Status.Tenant.Namespaces)
			if got != applied || open < listed {
				t.Errorf("%s: %d namespaces applied and %d listed, want %d and %d", what, got, open, applied, listed)
			}
		}

		expect("the first reconcile", namespaceBatch, 0)
		p.settle()
		expect("nothing has changed", 0, namespaces)
		p.now = p.now.Add(resyncInterval)

		for range namespaces {
			expect("resync", 1, namespaces)
		}

		expect("after the resync", 0, namespaces)
		clear(p.tenants.Made)
		p.changeRequests(func(cm *corev1.ConfigMap) { cm.Data["z"] = "" })
		expect("a restart, and a new namespace that does not wait for the others", namespaceBatch+1, namespaces)
		p.client.ClearActions()
		p.check(p.tenants.Remove(t.Context(), p.peering, false))
		synctest.Wait()
		if got := p.count("delete", "namespaces"); got != namespaceBatch+1 {
			t.Errorf("one round of un-peering deletes %d namespaces, want a batch and that of the identity", got)
		}
	})
}

func TestCursor_StarvesNoKey(t *testing.T) {
	var c cursor
	var got []string
	for range 3 {
		got = append(got, c.next([]string{"c", "a", "b"}, 2)...)
	}
	if want := []string{"a", "b", "c", "a", "b", "c"}; !slices.Equal(got, want) || !c.more {
		t.Errorf("batches %v, more %t; want %v", got, c.more, want)
	}
}

// A tenant has no PodDisruptionBudgets, whatever their labels, unless they may delay drains and no drain is overdue.
func TestEnsure_Budgets(t *testing.T) {
	for name, row := range map[string]struct {
		hold     *int64
		cordoned bool
		limited  bool // the budget does not select pods whose hold has expired
		grows    bool
		allowed  bool
	}{
		"holdDrainsSeconds is unset":             {},
		"a pool grows":                           {grows: true, allowed: true},
		"a consumer's budget on an overdue node": {hold: new(int64(1)), cordoned: true, limited: true, allowed: true},
		"they may delay drains":                  {hold: new(int64(1)), allowed: true},
		"a drain is overdue":                     {hold: new(int64(1)), cordoned: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newFakeProvider(t, 1)
				p.peering.Spec.Share.HoldDrainsSeconds = row.hold
				namespace := p.want.namespaceName("n0")
				if row.grows {
					size := corev1.ResourceList{"cpu": resource.MustParse("8"), "memory": resource.MustParse("8Gi")}
					p.peering.Spec.Share.Pools = []v1alpha1.SharedPool{{Name: "a", NodeSelector: map[string]string{"pool": "a"},
						Grows: &v1alpha1.PoolGrowth{UpTo: size, NodeSize: size}}}
				}

				budget := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Name: "web"},
					Spec: policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}}}
				if row.limited {
					budget = translate.Budget(budget, 1, translate.Env{RemoteNamespace: namespace})
				}

				p.check(p.client.PolicyV1().PodDisruptionBudgets(namespace).Create(t.Context(), budget, metav1.CreateOptions{}))
				p.startPod("web", namespace, "1")
				p.updateNode(func(n *corev1.Node) { n.Spec.Unschedulable = row.cordoned })
				p.settle()
				quota := p.stored("resourcequotas", namespace, objectName).(*corev1.ResourceQuota)
				quota.Status.Used = corev1.ResourceList{countBudgets: resource.MustParse("1")}
				p.check(p.client.CoreV1().ResourceQuotas(namespace).UpdateStatus(t.Context(), quota, metav1.UpdateOptions{}))
				p.check(p.reconcile())
				p.check(p.reconcile())

				var selectors []string
				for _, a := range p.client.Actions() {
					if a.Matches("delete-collection", "poddisruptionbudgets") {
						selectors = append(selectors, a.(ktesting.DeleteCollectionAction).GetListRestrictions().Labels.String())
					}
				}

				if limit := quota.Spec.Hard[countBudgets]; limit.IsZero() == row.allowed ||
					slices.Equal(selectors, []string{""}) == row.allowed {
					t.Errorf("the quota allows %s, and deletions had the selectors %q", limit.String(), selectors)
				}
			})
		})
	}
}

// The consumer learns that it may create PodDisruptionBudgets only once the API server accepts them.
func TestEnsure_BudgetsAfterQuotas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 1)
		p.settle()
		p.peering.Spec.Share.HoldDrainsSeconds = new(int64(1))
		for _, allowed := range []bool{false, true} {
			quota := p.stored("resourcequotas", p.want.namespaceName("n0"), objectName).(*corev1.ResourceQuota)
			quota.Status.Hard = quota.Spec.Hard
			p.check(p.client.CoreV1().ResourceQuotas(quota.Namespace).UpdateStatus(t.Context(), quota, metav1.UpdateOptions{}))
			p.settle()
			if p.peering.Status.Tenant.Terms.KeepsBudgets != allowed {
				t.Errorf("keepsBudgets is %t with the limits %v", !allowed, quota.Status.Hard)
			}
		}
	})
}

// A released namespace is retained, under the tenant's terms, while it has a PVC or its PVCs cannot be listed.
// Unpeering deletes it.
func TestEnsure_KeepsNamespacesWithPVCs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 1)
		p.settle()
		core := p.client.CoreV1()
		name := p.want.namespaceName("n0")
		ns := p.stored("namespaces", "", name).(*corev1.Namespace)
		ns.UID = "uid-0"
		p.check(core.Namespaces().Update(t.Context(), ns, metav1.UpdateOptions{}))
		p.check(core.PersistentVolumeClaims(name).Create(t.Context(),
			&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data"}}, metav1.CreateOptions{}))
		p.changeRequests(func(cm *corev1.ConfigMap) {
			cm.Data = map[string]string{"other": ""}
			cm.Annotations = map[string]string{v1alpha1.AnnotationReleased: "uid-0"}
		})

		unavailable := true
		p.client.PrependReactor("list", "persistentvolumeclaims", func(ktesting.Action) (bool, runtime.Object, error) {
			return unavailable, nil, errors.New("unavailable")
		})
		if _, err := p.reconcile(); err == nil {
			t.Error("no error although the PVCs cannot be listed")
		}

		unavailable = false
		p.peering.Spec.Share.PodSecurity = v1alpha1.PodSecurityRestricted
		p.settle()
		p.now = p.now.Add(time.Hour)
		p.settle()

		labels := p.stored("namespaces", "", name).(*corev1.Namespace).Labels
		if kept := p.tenants.Made["home"].Kept; !slices.Equal(kept, []string{name}) || labels[v1alpha1.LabelSole] != "" ||
			labels[labelPodSecurity] != "restricted" {
			t.Errorf("kept %v, with labels %v", kept, labels)
		}
		if got := p.peering.Status.Tenant.Warnings; len(got) != 1 || got[0].Reason != v1alpha1.ReasonNamespacesRetained {
			t.Errorf("status.tenant.warnings = %v, want %s", got, v1alpha1.ReasonNamespacesRetained)
		}

		p.tenants.Caches.recounts.observe(name, 1, 0, p.now)
		for gone := false; !gone; {
			var err error
			gone, err = p.tenants.Remove(t.Context(), p.peering, false)
			p.check(nil, err)
			synctest.Wait()
		}

		if c := p.tenants.Caches; len(c.offered)+len(c.recounts.since)+len(c.deleted) > 0 {
			t.Errorf("left after un-peering: %v, %v, %v", c.offered, c.recounts.since, c.deleted)
		}
	})
}

// A tenant that predates the setting loses self-renewal once its consumer no longer needs it. Only the share restores
// it.
func TestEnsure_TokenRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeProvider(t, 0)
		expect := func(what string, want v1alpha1.TokenRenewal) {
			t.Helper()
			p.settle()
			annotation := p.stored("namespaces", "", p.want.Namespace()).(*corev1.Namespace).Annotations[v1alpha1.AnnotationTokenRenewal]
			if got := p.peering.Status.Tenant.TokenRenewal; got != want || (annotation != "") != (want == v1alpha1.TokenRenewalCredential) {
				t.Errorf("%s: %s with annotation %q, want %s", what, got, annotation, want)
			}
		}

		expect("a new tenant", "Credential")
		p.peering.Status.Tenant = &v1alpha1.Tenant{}
		expect("a tenant that predates the setting", "Any")
		p.changeRequests(func(cm *corev1.ConfigMap) {
			cm.Annotations = map[string]string{v1alpha1.AnnotationTokenRenewal: "Credential"}
		})
		expect("its consumer is upgraded", "Credential")
		p.changeRequests(func(cm *corev1.ConfigMap) { cm.Annotations = nil })
		expect("the report is removed", "Credential")
		p.peering.Spec.Share.TokenRenewal = "Any"
		expect("the share allows it", "Any")
	})
}
