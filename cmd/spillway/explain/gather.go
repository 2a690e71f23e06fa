package explain

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// metadataOnly is the Accept header that requests only an object's metadata, so that Secret data is never transferred.
const metadataOnly = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"

// openHome connects to the local cluster and resolves the namespace.
func openHome(ctx context.Context, opts options) (raw *clientcmdapi.Config, home *cluster.Cluster, namespace string, err error) {
	if raw, err = cluster.Load(opts.local.Kubeconfig); err != nil {
		return nil, nil, "", err
	}
	if home, err = cluster.OpenContext(raw, opts.local, "cluster"); err != nil {
		return nil, nil, "", err
	}
	return raw, home, cmp.Or(opts.namespace, raw.Contexts[home.Context].Namespace, metav1.NamespaceDefault), cluster.Probe(ctx, home)
}

// gatherPod reads the facts about the pod that opts names.
func gatherPod(ctx context.Context, opts options) (podFacts, error) {
	raw, home, namespace, err := openHome(ctx, opts)
	if err != nil {
		return podFacts{}, err
	}
	opts.namespace = namespace
	return readPodFacts(ctx, raw, home, opts)
}

// readPodFacts is gatherPod for a cluster that is already open. raw is its kubeconfig.
func readPodFacts(ctx context.Context, raw *clientcmdapi.Config, home *cluster.Cluster, opts options) (f podFacts, err error) {
	f = podFacts{context: home.Context, flags: home.Flags}
	if f.pod, err = readPod(ctx, home, opts.namespace, opts.name); err != nil {
		return f, err
	}
	if err := f.gatherHome(ctx, home); err != nil {
		return f, err
	}

	switch {
	case opts.hasRemote:
		f.gatherTwin(ctx, home, opts.remote)
	case f.peering != nil && f.peering.Spec.API != nil:
		if names := cluster.ContextsOf(raw, f.peering.Spec.API.Server, f.peering.Spec.API.CABundle); len(names) > 0 {
			f.twin.suggestedContext = names[0]
		}
	}

	f.now = home.Clock.Now()
	return f, nil
}

// readPod gets a pod. If it does not exist, the error suggests similar pods.
func readPod(ctx context.Context, c *cluster.Cluster, namespace, name string) (*corev1.Pod, error) {
	pod, err := c.Kube.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return pod, nil
	}
	if !apierrors.IsNotFound(err) {
		return nil, cluster.WrapError(c, fmt.Sprintf("read pod %s/%s", namespace, name), err)
	}

	notFound := err
	elsewhere, err := cluster.ListPods(ctx, c, cluster.ByName(name))
	if err != nil {
		return nil, err
	}

	list, err := c.Kube.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		list = &corev1.PodList{} // only for a hint
	}

	var namespaces, names []string
	for i := range elsewhere {
		namespaces = append(namespaces, elsewhere[i].Namespace)
	}

	for i := range list.Items {
		names = append(names, list.Items[i].Name)
	}

	advice := cmp.Or(suggestName("pod", name, namespaces, names), "To list pods: "+c.Ref().Kubectl("get pods --all-namespaces"))
	p := console.Problemf(advice, "there is no pod %q in namespace %q of %s", name, namespace, c.Title())
	p.Cause = notFound
	return nil, p
}

// suggestName returns a hint for a name that was not found, or "" if there is none. It suggests siblings in the
// namespace that have name as a prefix, such as the pods of a Deployment, or else the other namespaces that contain the
// name.
func suggestName(kind, name string, otherNamespaces, siblings []string) string {
	var namespaces, names []string
	for _, namespace := range otherNamespaces {
		namespaces = append(namespaces, "-n "+namespace)
	}

	for _, other := range siblings {
		if strings.HasPrefix(other, name) {
			names = append(names, kind+"/"+other)
		}
	}

	const maxSuggestions = 5
	names = names[:min(maxSuggestions, len(names))]
	namespaces = namespaces[:min(maxSuggestions, len(namespaces))]
	switch {
	case len(names) > 0:
		return "Did you mean " + strings.Join(names, " or ") + "?"
	case len(namespaces) > 0:
		return "The name exists in another namespace: " + strings.Join(namespaces, " or ") + "."
	}
	return ""
}

// gatherHome reads the facts from the pod's own cluster.
func (f *podFacts) gatherHome(ctx context.Context, c *cluster.Cluster) (err error) {
	if f.pod.Spec.NodeName != "" {
		f.node, err = cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().Get(ctx, f.pod.Spec.NodeName, metav1.GetOptions{}))
		f.nodeGone = apierrors.IsNotFound(err)
		if f.nodeGone {
			f.node = nil
			err = nil
		}
		if err != nil {
			return cluster.WrapError(c, "read node "+f.pod.Spec.NodeName, err)
		}
	}

	live := c.Read(ctx)
	f.gatherRules(live)
	if live.Err() != nil {
		return live.Err()
	}
	if alive, why, err := cluster.ControllerAlive(ctx, c, false); err == nil && !alive {
		f.controllerDown = why
	}
	if f.events, err = listPodEvents(ctx, c, f.pod); err != nil {
		return err
	}
	if err := f.gatherPVCWarnings(ctx, c); err != nil {
		return err
	}

	f.dependencies = podDependencies(&f.pod.Spec)
	forEachParallel(f.dependencies, func(n *Dependency) { n.Home = getPresence(ctx, c, f.pod.Namespace, *n, "") })
	if err := f.gatherHiddenServices(ctx, c, live); err != nil {
		return err
	}

	f.traffic = f.checkTraffic(ctx, c)
	return f.gatherRelated(ctx, c)
}

// gatherRules reads what decides where the pod may run, and finds the Peering of its node.
func (f *podFacts) gatherRules(live *state.Live) {
	f.namespace, _ = live.Namespace(f.pod.Namespace)
	f.policies = state.PolicySet(live, f.pod.Namespace)
	f.volumes = f.policies.Volumes(f.pod)
	nodes, _ := live.VirtualNodes()
	all, known := live.Peerings()
	f.virtualNodes = state.Values(nodes)
	f.peeringsListed = known

	f.providers = slices.DeleteFunc(state.Values(all), func(p v1alpha1.Peering) bool { return p.Spec.Borrow == nil })
	if name := f.peerName(); name != "" {
		f.peering = peerings.Find(f.providers, name)
	}
}

// listPodEvents lists the Events of a pod. It returns none if that is forbidden.
func listPodEvents(ctx context.Context, c *cluster.Cluster, pod *corev1.Pod) ([]corev1.Event, error) {
	list, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Events(pod.Namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("involvedObject.uid", string(pod.UID)).String(),
	}))
	if err != nil {
		return nil, cluster.WrapError(c, "list the events of pod "+pod.Name, err)
	}
	if list == nil {
		return nil, nil
	}
	return list.Items, nil
}

// forEachParallel calls fn concurrently for each element of list and waits for all calls.
func forEachParallel(list []Dependency, fn func(*Dependency)) {
	var group sync.WaitGroup
	for i := range list {
		group.Go(func() { fn(&list[i]) })
	}
	group.Wait()
}

// getPresence checks whether the object n exists in a namespace of c. If origin is set, an object without that origin
// label is foreign. Only metadata is read.
func getPresence(ctx context.Context, c *cluster.Cluster, namespace string, n Dependency, origin string) presence {
	path := fmt.Sprintf("/api/v1/namespaces/%s/%ss/%s", namespace, strings.ToLower(n.Kind), n.Name)
	data, err := c.Kube.Discovery().RESTClient().Get().AbsPath(path).SetHeader("Accept", metadataOnly).Do(ctx).Raw()
	var object metav1.PartialObjectMetadata
	switch {
	case apierrors.IsNotFound(err):
		return presenceMissing
	case err != nil, json.Unmarshal(data, &object) != nil:
		return presenceUnknown
	case origin != "" && object.Labels[v1alpha1.LabelOrigin] != origin:
		return PresenceForeign
	}

	return PresenceFound
}

// gatherTwin reads the facts from the provider. An error is recorded in the facts, because the rest of the report is
// still useful.
func (f *podFacts) gatherTwin(ctx context.Context, home *cluster.Cluster, remote cluster.KubeconfigRef) {
	f.twin.inspected = true
	c, err := cluster.Open(remote, "provider")
	if err == nil {
		f.twin.context = c.Context
		f.twin.flags = c.Flags
		err = f.gatherProvider(ctx, home, c)
	}
	if err != nil {
		f.twin.errMessage = strings.TrimSpace(err.Error())
	}
}

func (f *podFacts) gatherProvider(ctx context.Context, home, c *cluster.Cluster) error {
	switch {
	case f.peerName() == "":
		return nil // the pod is not offloaded
	case f.peering == nil:
		return console.Problemf("", "no Peering of this cluster identifies the provider")
	}

	if err := cluster.Probe(ctx, c); err != nil {
		return err
	}
	if err := cluster.ForBoth(home, c, func(c *cluster.Cluster) error { return cluster.ReadID(ctx, c) }); err != nil {
		return err
	}
	if c.ID != f.peering.Spec.ClusterID {
		return console.Problemf("Specify the context of the peer.", "%s is not the cluster that Peering %q refers to",
			c.Title(), f.peering.Name)
	}

	f.gatherProviderServices(ctx, c)
	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}

	i := slices.IndexFunc(list.Items, func(p v1alpha1.Peering) bool { return p.Spec.ClusterID == home.ID })
	if i < 0 {
		return console.Problemf("Peer them: "+home.Ref().SpillwayWithRemote(c.Ref(), "peer"),
			"%s has no Peering for this cluster", c.Title())
	}

	f.twin.namespace = tenantNamespace(&list.Items[i], f.pod.Namespace)
	if f.twin.namespace == "" {
		return nil
	}

	for _, list := range [][]Dependency{f.dependencies, f.related} {
		forEachParallel(list, func(n *Dependency) { n.Provider = getPresence(ctx, c, f.twin.namespace, *n, home.ID) })
	}
	return f.gatherTwinPod(ctx, c, home.ID)
}

// gatherTwinPod reads the twin and its Events. A pod of the same name with a different origin is marked as foreign.
func (f *podFacts) gatherTwinPod(ctx context.Context, c *cluster.Cluster, origin string) error {
	pod, err := c.Kube.CoreV1().Pods(f.twin.namespace).Get(ctx, f.pod.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(c, fmt.Sprintf("read pod %s/%s", f.twin.namespace, f.pod.Name), err)
	}
	if pod.Labels[v1alpha1.LabelOrigin] != origin || pod.Annotations[v1alpha1.AnnotationOriginUID] != string(f.pod.UID) {
		f.twin.foreign = true
		return nil
	}

	f.twin.pod = pod
	f.twin.events, err = listPodEvents(ctx, c, pod)
	return err
}

// tenantNamespace returns the provider's name for a consumer namespace, or "" if the provider has not created it.
func tenantNamespace(p *v1alpha1.Peering, name string) string {
	if p.Status.Tenant == nil {
		return ""
	}
	for _, n := range p.Status.Tenant.Namespaces {
		if n.Name == name {
			return n.RemoteName
		}
	}
	return ""
}
