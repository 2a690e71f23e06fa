package residency

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// greedyPeer is the provider that offers a tenant namespace for every namespace, whether or not home requests it.
const greedyPeer = "lab"

var kinds = map[string]schema.GroupVersionKind{
	"pods": corev1.SchemeGroupVersion.WithKind("Pod"), "secrets": corev1.SchemeGroupVersion.WithKind("Secret"),
	"configmaps": corev1.SchemeGroupVersion.WithKind("ConfigMap"), "services": corev1.SchemeGroupVersion.WithKind("Service"),
	"endpointslices":  discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"),
	"ingresses":       networkingv1.SchemeGroupVersion.WithKind("Ingress"),
	"networkpolicies": networkingv1.SchemeGroupVersion.WithKind("NetworkPolicy"),
	"namespaces":      corev1.SchemeGroupVersion.WithKind("Namespace"),
}

func resourceOf(name string) schema.GroupVersionResource {
	return kinds[name].GroupVersion().WithResource(name)
}

// rules implements reflector.Rules with the real policy package. Each virtual node is named after its peer.
type rules struct{ current atomic.Pointer[rulesSnapshot] }

type rulesSnapshot struct {
	sets     map[string]policy.Set
	peerings map[string]*v1alpha1.Peering
}

func (*rules) Synced() bool                       { return true }
func (*rules) StorageClass(string, string) string { return "" }

func (r *rules) Namespace(ns *corev1.Namespace) reflector.NamespaceRules {
	set := r.current.Load().sets[ns.Name]
	return reflector.NamespaceRules{Refusal: set.ClosedReason(ns), Serves: set.SharesServices(ns)}
}

func (r *rules) Pod(ns *corev1.Namespace, pod *corev1.Pod, node string) reflector.PodRules {
	return reflector.PodRules{Refusal: r.current.Load().sets[ns.Name].EvaluatePolicies(ns, pod, policy.VirtualNode{Peer: node}).Refusal}
}

func (r *rules) Grant(ns *corev1.Namespace, node string) residency.Grant {
	snapshot := r.current.Load()
	return snapshot.sets[ns.Name].Grant(ns, snapshot.peerings[node], policy.VirtualNode{Peer: node}, true)
}

// clusters is a home cluster and three peers. Tenant namespaces have the same names as at home.
type clusters struct {
	*testing.T
	model
	rules   rules
	home    *reflector.Home
	server  *fake.Clientset
	remotes map[string]*fake.Clientset
	pairs   map[string]*reflector.Pair
	version int
}

// start runs the reflector until the returned function is called.
func (c *clusters) start() (stop func()) {
	c.server = informertest.NewClientset()
	c.remotes = map[string]*fake.Clientset{}
	c.pairs = map[string]*reflector.Pair{}
	c.server.PrependReactor("create", "serviceaccounts", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, &authenticationv1.TokenRequest{Status: authenticationv1.TokenRequestStatus{Token: "t",
			ExpirationTimestamp: metav1.NewTime(time.Now().Add(time.Hour))}}, nil
	})

	c.server.PrependWatchReactor("pods", func(a clienttesting.Action) (bool, watch.Interface, error) {
		node, _ := a.(clienttesting.WatchAction).GetWatchRestrictions().Fields.RequiresExactMatch("spec.nodeName")
		w, err := c.server.Tracker().Watch(a.GetResource(), "")
		return true, informertest.FilterWatch(w, func(e watch.Event) (watch.Event, bool) {
			e.Object = e.Object.DeepCopyObject()
			return e, e.Object.(*corev1.Pod).Spec.NodeName == node
		}), err
	})

	c.home = reflector.NewHome(reflector.HomeConfig{Client: c.server, Origin: "home", Rules: &c.rules,
		Events: &record.FakeRecorder{}, Log: zap.NewNop()})
	c.writeRules()
	for _, namespace := range namespaceNames {
		c.writeNamespace(namespace)
		c.writeFixtures(namespace)
		for _, name := range dataNames {
			c.writeData(namespace, name)
		}
	}

	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	for _, peer := range peerNames {
		c.remotes[peer] = informertest.NewClientset()
		pair := c.home.Attach(reflector.PairConfig{Node: peer, Peer: peer, Remote: c.remotes[peer]})
		c.pairs[peer] = pair
		running.Go(func() { pair.Run(ctx) })
	}

	running.Go(func() { c.home.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (c *clusters) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// write creates or replaces an object at home.
func (c *clusters) write(resource string, o runtime.Object) {
	c.Helper()
	m := o.(metav1.Object)
	c.version++
	m.SetResourceVersion(fmt.Sprint(c.version))
	m.SetUID(types.UID(m.GetNamespace() + "-" + m.GetName()))
	if err := c.server.Tracker().Update(resourceOf(resource), o, m.GetNamespace()); err != nil {
		c.check(c.server.Tracker().Create(resourceOf(resource), o, m.GetNamespace()))
	}
}

func (c *clusters) writeRules() {
	snapshot := &rulesSnapshot{sets: map[string]policy.Set{}, peerings: map[string]*v1alpha1.Peering{}}
	for name, p := range c.peers {
		snapshot.peerings[name] = &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name,
			Labels: map[string]string{"region": p.region}}}
		if p.allServices {
			snapshot.peerings[name].Status.OpenServices = v1alpha1.OpenServicesAll
		}
	}

	for name, n := range c.namespaces {
		var policies []*v1alpha1.OffloadPolicy
		for i, p := range n.policies {
			o := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)}}
			if p.app != "" {
				o.Spec.PodSelector.MatchLabels = map[string]string{"app": p.app}
			}
			if p.never {
				o.Spec.When = v1alpha1.OffloadNever
			}
			if p.reflectAll {
				o.Spec.Reflect = v1alpha1.Reflect{Secrets: v1alpha1.ReflectAll, ConfigMaps: v1alpha1.ReflectAll}
			}

			for _, peer := range p.peers {
				o.Spec.Peers = append(o.Spec.Peers, v1alpha1.PeerChoice{Name: peer})
			}
			policies = append(policies, o)
		}
		snapshot.sets[name] = policy.NewSet(policies, nil)
	}

	c.rules.current.Store(snapshot)
	for _, namespace := range namespaceNames {
		c.home.RulesChanged(namespace)
	}
}

func (c *clusters) writeNamespace(name string) {
	n := c.namespaces[name]
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if n.label != "" {
		ns.Labels = map[string]string{v1alpha1.LabelOffload: n.label}
	}
	if n.selector != "" {
		ns.Annotations = map[string]string{v1alpha1.AnnotationPeerSelector: n.selector}
	}
	c.write("namespaces", ns)
}

// writeFixtures creates one object of each kind that pods do not refer to.
func (c *clusters) writeFixtures(namespace string) {
	web := metav1.ObjectMeta{Name: "web", Namespace: namespace, Labels: map[string]string{discoveryv1.LabelServiceName: "web"}}
	c.write("configmaps", &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "kube-root-ca.crt", Namespace: namespace}})
	c.write("services", &corev1.Service{ObjectMeta: web, Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone}})
	c.write("endpointslices", &discoveryv1.EndpointSlice{
		ObjectMeta: web, AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.7"}, NodeName: new("worker")}},
	})
	c.write("networkpolicies", &networkingv1.NetworkPolicy{ObjectMeta: web,
		Spec: networkingv1.NetworkPolicySpec{PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}}})
	c.write("ingresses", &networkingv1.Ingress{ObjectMeta: web, Spec: networkingv1.IngressSpec{
		TLS:            []networkingv1.IngressTLS{{SecretName: "tls"}},
		DefaultBackend: &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}},
	}})
}

// writeData gives a Secret or ConfigMap new contents.
func (c *clusters) writeData(namespace, object string) {
	resource, name, _ := strings.Cut(object, "/")
	m := metav1.ObjectMeta{Name: name, Namespace: namespace}
	value := fmt.Sprint(c.version)
	if c.namespaces[namespace].disabled[object] {
		m.Labels = map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}
	}
	if resource == "secrets" {
		c.write(resource, &corev1.Secret{ObjectMeta: m, Data: map[string][]byte{"value": []byte(value)}})
	} else {
		c.write(resource, &corev1.ConfigMap{ObjectMeta: m, Data: map[string]string{"value": value}})
	}
}

// writePod creates a pod that is bound to a virtual node, bypassing the scheduler and admission.
func (c *clusters) writePod(p *modelPod) {
	container := corev1.Container{Name: "app", Image: "app"}
	for _, object := range p.uses {
		resource, name, _ := strings.Cut(object, "/")
		from := corev1.EnvFromSource{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}
		if resource == "configmaps" {
			from = corev1.EnvFromSource{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}
		}
		container.EnvFrom = append(container.EnvFrom, from)
	}

	token := corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}}}}}
	c.write("pods", &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: p.name, Namespace: p.namespace, Labels: map[string]string{"app": p.app}},
		Spec: corev1.PodSpec{
			NodeName: p.peer, RestartPolicy: corev1.RestartPolicyAlways, Containers: []corev1.Container{container},
			Volumes: []corev1.Volume{{Name: "token", VolumeSource: token}},
		},
	})
}

// objectsAt returns what a tenant namespace holds, as "resource/name".
func (c *clusters) objectsAt(peer, namespace string) (objects []string) {
	for resource, kind := range kinds {
		list, err := c.remotes[peer].Tracker().List(resourceOf(resource), kind, namespace)
		c.check(err)
		c.check(meta.EachListItem(list, func(o runtime.Object) error {
			objects = append(objects, resource+"/"+o.(metav1.Object).GetName())
			return nil
		}))
	}
	return objects
}

// settle acts as the providers, which create and delete tenant namespaces at home's request, until the reflector is
// idle.
func (c *clusters) settle() {
	for range 3 {
		<-time.After(2 * time.Second)
		synctest.Wait()
		for peer, pair := range c.pairs {
			state := reflector.State{Namespaces: map[string]string{}, IngressClass: "public",
				HomeAPI: netip.MustParseAddrPort("100.71.0.1:443")}
			wanted := pair.Wanted()
			for _, namespace := range namespaceNames {
				if peer == greedyPeer || slices.Contains(wanted, namespace) {
					state.Namespaces[namespace] = namespace
				}
			}

			pair.Set(state)
			synctest.Wait()
			for _, namespace := range namespaceNames {
				if state.Namespaces[namespace] == "" {
					c.deleteNamespace(peer, namespace)
				}
			}
		}
	}
}

func (c *clusters) deleteNamespace(peer, namespace string) {
	for _, object := range c.objectsAt(peer, namespace) {
		resource, name, _ := strings.Cut(object, "/")
		c.check(c.remotes[peer].Tracker().Delete(resourceOf(resource), namespace, name))
	}
}
