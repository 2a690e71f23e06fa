package offload

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/metadata/fake"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/internal/state/cached"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

type fakePeerings struct {
	peeringclient.Peerings
	items   []v1alpha1.Peering
	changes *watch.FakeWatcher
}

func (fakePeerings) IsWatchListSemanticsUnSupported() bool { return true }

func (s fakePeerings) List(context.Context, metav1.ListOptions) (*v1alpha1.PeeringList, error) {
	return &v1alpha1.PeeringList{Items: s.items}, nil
}

func (s fakePeerings) Watch(context.Context, metav1.ListOptions) (watch.Interface, error) {
	if s.changes == nil {
		return watch.NewFake(), nil
	}
	return s.changes, nil
}

func metadataClient(objects ...runtime.Object) *fake.FakeMetadataClient {
	scheme := fake.NewTestScheme()
	if err := metav1.AddMetaToScheme(scheme); err != nil {
		panic(err)
	}
	return fake.NewSimpleMetadataClient(scheme, objects...)
}

func TestPolicies_FollowsResidencyRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ns := metav1.ObjectMeta{
			Name: "shop", Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled},
			Annotations: map[string]string{residency.Annotation: "region=eu"},
		}
		key := metav1.ObjectMeta{Name: "key", Namespace: "shop", Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}}
		objects := metadataClient(
			&metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Namespace"}, ObjectMeta: ns},
			&metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, ObjectMeta: key})
		west := v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "west"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
		peerings := fakePeerings{items: []v1alpha1.Peering{west}, changes: watch.NewFake()}
		p := newPolicies(nil, cached.Clients{Policies: onePolicy{}, Migrations: fakeMigrations{changes: watch.NewFake()}, Transfers: &fakeTransfers{},
			Peerings: peerings, Metadata: objects, Kube: informertest.NewClientset()})
		p.SetVirtualNode("west", "far", map[string]string{"region": "eu"}, true)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { p.Run(ctx) })
		synctest.Wait()

		verdict := func() residency.Verdict { return p.Grant(&corev1.Namespace{ObjectMeta: ns}, "far").Rule.Verdict }
		if p.Set("shop").Excluded("west") == "" || verdict() != residency.Excluded {
			t.Error("a label that the provider reports satisfies the rule")
		}
		if refusal := p.Pod(&corev1.Namespace{ObjectMeta: ns}, &corev1.Pod{}, "far").Refusal; refusal != "" {
			t.Errorf("Pod applies the rule, so that an invalid one would remove the Secrets of waiting pods: %s", refusal)
		}
		usesKey := &corev1.PodSpec{ImagePullSecrets: []corev1.LocalObjectReference{{Name: "key"}}}
		if p.Set("shop").KeptAtHome(usesKey) == "" {
			t.Error("a pod with the disabled Secret may leave")
		}
		west.Labels = map[string]string{"region": "eu"}
		peerings.changes.Modify(&west)
		if err := objects.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace("shop").Delete(ctx,
			"key", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, governed := p.Governed()["shop"]; governed || verdict() != residency.Allowed {
			t.Errorf("with the Peering labelled and the Secret gone: governed %t, verdict %d", governed, verdict())
		}
	})
}
