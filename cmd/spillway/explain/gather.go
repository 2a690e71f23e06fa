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
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// metadataOnly asks an API server for the metadata of an object alone: Secrets then stay where they are.
const metadataOnly = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"

// openHome reaches the cluster of wish, and finds the namespace that the user means.
func openHome(ctx context.Context, wish explainWish) (raw *clientcmdapi.Config, home *cluster.Cluster, namespace string, err error) {
	if raw, err = cluster.Load(wish.local.Kubeconfig); err != nil {
		return nil, nil, "", err
	}
	if home, err = cluster.OpenContext(raw, wish.local, "cluster"); err != nil {
		return nil, nil, "", err
	}
	return raw, home, cmp.Or(wish.namespace, raw.Contexts[home.Context].Namespace, metav1.NamespaceDefault), cluster.Probe(ctx, home)
}

// gatherPod reads everything about the pod of wish.
func gatherPod(ctx context.Context, wish explainWish) (podFacts, error) {
	raw, home, namespace, err := openHome(ctx, wish)
	if err != nil {
		return podFacts{}, err
	}
	f := podFacts{context: home.Context, flags: home.Flags}
	if f.pod, err = readPod(ctx, home, namespace, wish.name); err != nil {
		return f, err
	}
	if err := f.gatherHome(ctx, home); err != nil {
		return f, err
	}
	switch {
	case wish.remoteGiven:
		f.gatherTwin(ctx, home, wish.remote)
	case f.peering != nil && f.peering.Spec.API != nil:
		if names := cluster.ContextsOf(raw, f.peering.Spec.API.Server, f.peering.Spec.API.CABundle); len(names) > 0 {
			f.twin.hint = names[0]
		}
	}
	f.now = home.Clock.Now()
	return f, nil
}

// readPod reads a pod of c; if there is none, the error names what the user may have meant.
func readPod(ctx context.Context, c *cluster.Cluster, namespace, name string) (*corev1.Pod, error) {
	pod, err := c.Kube.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return pod, nil
	}
	if !apierrors.IsNotFound(err) {
		return nil, cluster.WrapError(c, fmt.Sprintf("read pod %s/%s", namespace, name), err)
	}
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
	do := cmp.Or(meant("pod", name, namespaces, names), "See which there are: "+c.Ref().Kubectl("get pods --all-namespaces"))
	return nil, console.Problemf(do, "there is no pod %q in namespace %q of %s", name, namespace, c.Title())
}

// meant guesses which object a user meant by a name that does not exist in the namespace: one beside it that begins like it, as the pods of a
// Deployment do, or one of the same name elsewhere. Empty: there is neither.
func meant(kind, name string, elsewhere, beside []string) string {
	var namespaces, names []string
	for _, namespace := range elsewhere {
		namespaces = append(namespaces, "-n "+namespace)
	}
	for _, other := range beside {
		if strings.HasPrefix(other, name) {
			names = append(names, kind+"/"+other)
		}
	}
	const most = 5
	names = names[:min(most, len(names))]
	namespaces = namespaces[:min(most, len(namespaces))]
	switch {
	case len(names) > 0:
		return "Did you mean " + strings.Join(names, " or ") + "?"
	case len(namespaces) > 0:
		return "There is one of that name elsewhere: " + strings.Join(namespaces, " or ") + "."
	}
	return ""
}

// gatherHome reads what the pod's own cluster knows of it.
func (f *podFacts) gatherHome(ctx context.Context, c *cluster.Cluster) (err error) {
	if f.namespace, err = cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().Get(ctx, f.pod.Namespace, metav1.GetOptions{})); err != nil {
		return cluster.WrapError(c, "read namespace "+f.pod.Namespace, err)
	}
	if f.pod.Spec.NodeName != "" {
		f.node, err = cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().Get(ctx, f.pod.Spec.NodeName, metav1.GetOptions{}))
		if f.nodeGone = apierrors.IsNotFound(err); f.nodeGone {
			f.node, err = nil, nil
		}
		if err != nil {
			return cluster.WrapError(c, "read node "+f.pod.Spec.NodeName, err)
		}
	}
	nodes, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer}))
	if err != nil {
		return cluster.WrapError(c, "list the virtual nodes", err)
	}
	if nodes != nil {
		f.virtual = nodes.Items
	}
	if err := f.gatherPolicies(ctx, c); err != nil {
		return err
	}
	if err := f.gatherPeerings(ctx, c); err != nil {
		return err
	}
	if err := f.gatherResidency(ctx, c); err != nil {
		return err
	}
	if f.events, err = eventsOf(ctx, c, f.pod); err != nil {
		return err
	}
	if err := f.gatherVolumes(ctx, c); err != nil {
		return err
	}
	f.needs = needsOf(&f.pod.Spec)
	findNeeds(f.needs, func(n *Need) { n.Home = lookFor(ctx, c, f.pod.Namespace, *n, "") })
	if err := f.gatherCalls(ctx, c); err != nil {
		return err
	}
	f.traffic = f.checkTraffic(ctx, c)
	return f.gatherFollows(ctx, c)
}

// gatherPolicies reads the OffloadPolicies and Migrations of the pod's namespace. A cluster that does not know the kinds has none.
func (f *podFacts) gatherPolicies(ctx context.Context, c *cluster.Cluster) error {
	list, err := cluster.IgnoreForbidden(c.Policies(f.pod.Namespace).List(ctx, metav1.ListOptions{}))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "list OffloadPolicies", err)
	}
	var policies []*v1alpha1.OffloadPolicy
	if list != nil {
		for i := range list.Items {
			policies = append(policies, &list.Items[i])
		}
	}
	moving, err := cluster.IgnoreForbidden(c.Migrations(f.pod.Namespace).List(ctx, metav1.ListOptions{}))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "list Migrations", err)
	}
	var migrations []*v1alpha1.Migration
	if moving != nil {
		for i := range moving.Items {
			migrations = append(migrations, &moving.Items[i])
		}
	}
	f.policies = policy.NewSet(policies, migrations)
	return nil
}

// gatherPeerings reads the Peerings that borrow, that of the pod's node among them, and whether the controller works.
func (f *podFacts) gatherPeerings(ctx context.Context, c *cluster.Cluster) error {
	list, err := cluster.IgnoreForbidden(c.Peerings.List(ctx, metav1.ListOptions{}))
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}
	if f.peeringsRead = list != nil; f.peeringsRead {
		for i := range list.Items {
			if list.Items[i].Spec.Borrow != nil {
				f.borrowing = append(f.borrowing, list.Items[i])
			}
		}
	}
	if name := f.peerName(); name != "" {
		f.peering = peerings.Find(f.borrowing, name)
	}
	alive, why, err := cluster.ControllerAlive(ctx, c, false)
	if err == nil && !alive {
		f.idle = why
	}
	return nil
}

// eventsOf lists the Events of a pod. None if they may not be read.
func eventsOf(ctx context.Context, c *cluster.Cluster, pod *corev1.Pod) ([]corev1.Event, error) {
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

// findNeeds calls look for every need at once.
func findNeeds(list []Need, look func(*Need)) {
	var group sync.WaitGroup
	for i := range list {
		group.Go(func() { look(&list[i]) })
	}
	group.Wait()
}

// lookFor says whether the object of n is in a namespace of c, with the origin label if origin is not empty. Only its
// metadata is read.
func lookFor(ctx context.Context, c *cluster.Cluster, namespace string, n Need, origin string) presence {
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
	return PresenceThere
}

// gatherTwin reads what the provider of the kubeconfig context knows of the pod. What goes wrong there is part of the story.
func (f *podFacts) gatherTwin(ctx context.Context, home *cluster.Cluster, where cluster.KubeconfigRef) {
	f.twin.looked = true
	c, err := cluster.Open(where, "provider")
	if err == nil {
		f.twin.context, f.twin.flags = c.Context, c.Flags
		err = f.gatherProvider(ctx, home, c)
	}
	if err != nil {
		f.twin.why = strings.TrimSpace(err.Error())
	}
}

func (f *podFacts) gatherProvider(ctx context.Context, home, c *cluster.Cluster) error {
	switch {
	case f.peerName() == "":
		return nil // not offloaded: nothing is to be found
	case f.peering == nil:
		return console.Problemf("", "no Peering of this cluster says which cluster the provider is")
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return err
	}
	if err := cluster.ForBoth(home, c, func(c *cluster.Cluster) error { return cluster.ReadID(ctx, c) }); err != nil {
		return err
	}
	if c.ID != f.peering.Spec.ClusterID {
		return console.Problemf("Name the context of the peer.", "%s is not the cluster that Peering %q stands for", c.Title(), f.peering.Name)
	}
	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}
	i := slices.IndexFunc(list.Items, func(p v1alpha1.Peering) bool { return p.Spec.ClusterID == home.ID })
	if i < 0 {
		return console.Problemf("Peer them: "+home.Ref().SpillwayWithRemote(c.Ref(), "peer"),
			"%s has no Peering for this cluster", c.Title())
	}
	if f.twin.namespace = tenantNamespace(&list.Items[i], f.pod.Namespace); f.twin.namespace == "" {
		return nil
	}
	for _, list := range [][]Need{f.needs, f.follows} {
		findNeeds(list, func(n *Need) { n.Provider = lookFor(ctx, c, f.twin.namespace, *n, home.ID) })
	}
	return f.gatherTwinPod(ctx, c, home.ID)
}

// gatherTwinPod reads the twin, if it is one, and its Events.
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
	f.twin.events, err = eventsOf(ctx, c, pod)
	return err
}

// tenantNamespace is what a provider calls the consumer's namespace of this name. Empty: it has opened none.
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
