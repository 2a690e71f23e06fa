package offload

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/internal/state/cached"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// startedMigration returns a Migration of StatefulSet db to west that has reached the given share.
func startedMigration(name string, share int32) *v1alpha1.Migration {
	m := &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: "uid", ResourceVersion: "1"}}
	m.Spec.To.Peer = "west"
	m.Status.Phase = v1alpha1.MigrationMoving
	m.Status.Share = share
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}}
	return m
}

// fakeMigrations lists items and streams changes, or fails with err.
type fakeMigrations struct {
	peeringclient.Migrations
	err     error
	items   []v1alpha1.Migration
	changes *watch.FakeWatcher
}

func (s fakeMigrations) IsWatchListSemanticsUnSupported() bool { return true }

func (s fakeMigrations) List(context.Context, metav1.ListOptions) (*v1alpha1.MigrationList, error) {
	if s.err != nil {
		return nil, s.err
	}
	return &v1alpha1.MigrationList{Items: s.items}, nil
}

func (s fakeMigrations) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	return s.changes, s.err
}

// onePolicy is a fake client with one OffloadPolicy.
type onePolicy struct{ peeringclient.Policies }

func (onePolicy) IsWatchListSemanticsUnSupported() bool { return true }

func (onePolicy) List(context.Context, metav1.ListOptions) (*v1alpha1.OffloadPolicyList, error) {
	return &v1alpha1.OffloadPolicyList{Items: []v1alpha1.OffloadPolicy{{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "blog"}}}}, nil
}

func (onePolicy) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	return watch.NewFake(), nil
}

// startPolicies runs a Policies until the test ends. It returns it once synced, with a channel of its notifications.
func startPolicies(t *testing.T, s fakeMigrations) (*Policies, <-chan string) {
	t.Helper()
	p := newPolicies(nil, cached.Clients{Policies: onePolicy{}, Migrations: s, Transfers: &fakeTransfers{}, Peerings: fakePeerings{},
		Metadata: metadataClient(), Kube: informertest.NewClientset()})
	notified := make(chan string, 100)
	p.Notify(func(namespace string) { notified <- namespace })

	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	running.Go(func() { p.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})

	if !cache.WaitForCacheSync(ctx.Done(), p.Synced) {
		t.Fatal("the caches did not sync")
	}
	return p, notified
}

// A namespace is governed while it has a Migration that was not refused. Handlers are notified when the destination of
// pods changes, but not of progress.
func TestPolicies_FollowMigrations(t *testing.T) {
	fresh := startedMigration("m", 0)
	fresh.Status = v1alpha1.MigrationStatus{}
	s := fakeMigrations{items: []v1alpha1.Migration{*fresh}, changes: watch.NewFake()}
	p, notified := startPolicies(t, s)
	expectGoverned := func(when string, want ...string) {
		t.Helper()
		if diff := cmp.Diff(want, slices.Sorted(maps.Keys(p.Governed()))); diff != "" {
			t.Errorf("%s: governed: %s", when, diff)
		}
	}

	expectNotified := func(when, namespace string) {
		t.Helper()
		select {
		case got := <-notified:
			if got != namespace {
				t.Errorf("%s: notified of %s, want %s", when, got, namespace)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("%s: no notification", when)
		}
	}

	first := []string{<-notified, <-notified}
	slices.Sort(first)
	if diff := cmp.Diff([]string{"blog", "shop"}, first); diff != "" || len(p.Migrations()) != 1 {
		t.Errorf("initial notifications: %s", diff)
	}

	expectGoverned("before it begins", "blog", "shop")
	version := func(v string, m *v1alpha1.Migration) *v1alpha1.Migration {
		m.ResourceVersion = v
		return m
	}
	s.changes.Modify(version("2", startedMigration("m", 0)))
	expectNotified("it begins", "shop")
	expectGoverned("it has begun", "blog", "shop")

	progress := version("3", startedMigration("m", 0))
	progress.Status.Moved = "1/3"
	progress.Status.Workloads[0].Moved = 1
	s.changes.Modify(progress)
	paused := version("4", startedMigration("m", 0))
	paused.Generation = 2
	s.changes.Modify(paused)
	expectNotified("it is paused", "shop")
	s.changes.Modify(version("5", startedMigration("m", 50)))
	expectNotified("it sends half", "shop")

	refused := version("6", startedMigration("m", 50))
	refused.Status.Phase = v1alpha1.MigrationRefused
	s.changes.Modify(refused)
	expectNotified("it is refused", "shop")
	expectGoverned("it is refused", "blog")
	s.changes.Delete(version("7", refused.DeepCopy()))
	expectNotified("it is gone", "shop")
	expectGoverned("it is gone", "blog")
	if len(notified) > 0 {
		t.Errorf("notified of %s unexpectedly", <-notified)
	}
}

// Policies work on a cluster without the Migration CRD.
func TestPolicies_WithoutMigrations(t *testing.T) {
	p, notified := startPolicies(t, fakeMigrations{err: apierrors.NewNotFound(v1alpha1.MigrationResource.GroupResource(), "")})
	if got := <-notified; got != "blog" || p.Set("blog").Len() != 1 || len(p.Migrations()) != 0 {
		t.Errorf("notified of %s; %d policies, %d Migrations", got, p.Set("blog").Len(), len(p.Migrations()))
	}
}

// Open lists the namespaces whose pods may leave because of a policy, and omits those with a label.
func TestPolicies_Open(t *testing.T) {
	governed := func(name string, when v1alpha1.OffloadWhen) policy.Set {
		p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: name},
			Spec: v1alpha1.OffloadPolicySpec{When: when}}
		return policy.NewSet([]*v1alpha1.OffloadPolicy{p}, nil)
	}

	p := &Policies{sets: map[string]policy.Set{
		"shop": governed("shop", v1alpha1.OffloadAlways), "bank": governed("bank", v1alpha1.OffloadBurst),
		"home": governed("home", v1alpha1.OffloadNever),
		"shut": governed("shut", v1alpha1.OffloadAlways), "labelled": governed("labelled", v1alpha1.OffloadAlways),
		"unknown": governed("unknown", v1alpha1.OffloadAlways),
	}}

	labels := map[string]map[string]string{"shut": {v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}, "labelled": {v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}
	got := p.Open(func(name string) (*corev1.Namespace, bool) {
		return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels[name]}}, name != "unknown"
	})
	if diff := cmp.Diff([]string{"bank", "shop"}, got); diff != "" {
		t.Error(diff)
	}
}

// Size labels change with the provider's load, and must not reconcile every governed namespace.
func TestPolicies_IgnoreSizeLabels(t *testing.T) {
	for label, want := range map[string]int{v1alpha1.LabelMaxPodPrefix + "cpu": 0, "region": 1} {
		t.Run(label, func(t *testing.T) {
			p := &Policies{sets: map[string]policy.Set{"shop": {}}, nodes: map[string]virtualNode{}, handlers: map[*func(string)]func(string){}}
			p.SetVirtualNode("west", "far", map[string]string{label: "1"}, true)
			notified := 0
			p.Notify(func(string) { notified++ })
			p.SetVirtualNode("west", "far", map[string]string{label: "2"}, true)
			if notified != want {
				t.Errorf("label %s: %d notifications, want %d", label, notified, want)
			}
		})
	}
}
