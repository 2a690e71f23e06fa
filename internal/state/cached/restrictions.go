package cached

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

type metadataCache = informer.Cache[*metav1.PartialObjectMetadata]

// restrictions watches the inputs of data residency rules: namespace annotations, Peering labels, and the names of the
// Secrets and ConfigMaps that must stay at home.
type restrictions struct {
	namespaces *metadataCache
	peerings   *informer.Cache[*v1alpha1.Peering]
	disabled   map[residency.Kind]*metadataCache

	mu     sync.Mutex
	counts map[string]int // the number of Secrets and ConfigMaps that must stay at home, by namespace
}

// newRestrictions calls changed for each namespace whose rules may have changed.
func newRestrictions(client metadata.Interface, peerings peeringclient.Peerings, changed func(namespace string)) *restrictions {
	r := &restrictions{disabled: map[residency.Kind]*metadataCache{}, counts: map[string]int{}}
	watch := func(resource, selector string) cache.ListerWatcher {
		return informer.ListWatch(client, client.Resource(corev1.SchemeGroupVersion.WithResource(resource)),
			func(o *metav1.ListOptions) { o.LabelSelector = selector })
	}
	r.namespaces = informer.New(informer.Options[*metav1.PartialObjectMetadata]{
		Name: "data residency rules", ListWatch: watch("namespaces", ""), Trim: trimNamespace,
		Changed: func(oldObj, newObj *metav1.PartialObjectMetadata) {
			if oldObj == nil || newObj == nil || !maps.Equal(oldObj.Labels, newObj.Labels) ||
				!maps.Equal(oldObj.Annotations, newObj.Annotations) {
				changed(cmp.Or(newObj, oldObj).Name)
			}
		},
	})

	r.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "labels of peerings", ListWatch: informer.ListWatch(peerings, peerings, nil), Trim: trimToGrant,
		Changed: func(oldObj, newObj *v1alpha1.Peering) {
			if !sameGrant(oldObj, newObj) {
				for _, ns := range r.namespaces.List() {
					changed(ns.Name)
				}
			}
		},
	})

	for _, kind := range []residency.Kind{residency.Secret, residency.ConfigMap} {
		r.disabled[kind] = informer.New(informer.Options[*metav1.PartialObjectMetadata]{
			Name: string(kind) + "s that stay at home", Trim: trimToRules,
			ListWatch: watch(string(kind)+"s", residency.DisabledSelector),
			Changed: func(oldObj, newObj *metav1.PartialObjectMetadata) {
				if oldObj == nil || newObj == nil {
					namespace := cmp.Or(newObj, oldObj).Namespace
					r.count(namespace, newObj != nil)
					changed(namespace)
				}
			},
		})
	}

	return r
}

func trimToRules(o *metav1.PartialObjectMetadata) {
	o.ObjectMeta = metav1.ObjectMeta{
		Namespace: o.Namespace, Name: o.Name, ResourceVersion: o.ResourceVersion,
		Labels: onlyKeys(o.Labels, v1alpha1.LabelOffload), Annotations: onlyKeys(o.Annotations, residency.Annotation),
	}
}

// trimNamespace keeps all labels, because a cluster-wide network policy can select any.
func trimNamespace(o *metav1.PartialObjectMetadata) {
	labels := o.Labels
	trimToRules(o)
	o.Labels = labels
}

// trimToGrant keeps what policy.Set reads.
func trimToGrant(p *v1alpha1.Peering) {
	*p = v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: p.Name, ResourceVersion: p.ResourceVersion, Labels: p.Labels},
		Spec:       v1alpha1.PeeringSpec{Borrow: p.Spec.Borrow},
		Status: v1alpha1.PeeringStatus{OpenServices: v1alpha1.OpenServicesOf(p), PodRestrictions: p.Status.PodRestrictions,
			UnenforcedPolicies: v1alpha1.UnenforcedPoliciesOf(p)},
	}
}

// sameGrant reports whether two versions of a Peering allow the same objects to go to the peer. Either may be nil.
func sameGrant(a, b *v1alpha1.Peering) bool {
	borrows := func(p *v1alpha1.Peering) bool { return p != nil && p.Spec.Borrow != nil }
	if a == nil || b == nil || borrows(a) != borrows(b) {
		return !borrows(a) && !borrows(b)
	}
	return maps.Equal(a.Labels, b.Labels) && a.Status.OpenServices == b.Status.OpenServices &&
		ptr.Equal(a.Status.PodRestrictions, b.Status.PodRestrictions) && slices.Equal(v1alpha1.AcceptedPoliciesOf(a), v1alpha1.AcceptedPoliciesOf(b))
}

func (r *restrictions) count(namespace string, added bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if added {
		r.counts[namespace]++
	} else {
		r.counts[namespace]--
		if r.counts[namespace] <= 0 {
			delete(r.counts, namespace)
		}
	}
}

func (r *restrictions) run(ctx context.Context) {
	loop.RunAll(ctx, r.namespaces.Run, r.peerings.Run, r.disabled[residency.Secret].Run, r.disabled[residency.ConfigMap].Run)
}

func (r *restrictions) synced() bool {
	return r.namespaces.HasSynced() && r.peerings.HasSynced() && r.disabled[residency.Secret].HasSynced() &&
		r.disabled[residency.ConfigMap].HasSynced()
}

// Disabled implements state.Reader.
func (r *Reader) Disabled(namespace string) (func(kind residency.Kind, name string) bool, bool) {
	r.residency.mu.Lock()
	defer r.residency.mu.Unlock()
	if r.residency.counts[namespace] == 0 {
		return nil, true
	}
	return func(kind residency.Kind, name string) bool {
		_, found := r.residency.disabled[kind].Get(namespace, name)
		return found
	}, true
}

// DisabledDigests returns, by namespace, the sorted residency.Digest of each Secret and ConfigMap that must stay at home.
func (r *Reader) DisabledDigests() map[string][]string {
	out := map[string][]string{}
	for kind, objects := range r.residency.disabled {
		for _, o := range objects.List() {
			out[o.Namespace] = append(out[o.Namespace], residency.Digest(kind, o.Namespace, o.Name))
		}
	}
	for _, digests := range out {
		slices.Sort(digests)
	}
	return out
}
