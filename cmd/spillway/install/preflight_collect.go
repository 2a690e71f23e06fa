package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// preflight reads the cluster's state and, unless --skip-preflight is set, fails if a check finds a problem.
func (i *installRun) preflight(ctx context.Context) error {
	f, err := i.collectState(ctx)
	if err != nil {
		return err
	}

	i.state = f
	if i.options.skipPreflight {
		return nil
	}

	i.findings = runChecks(f)
	var problems []string
	for _, finding := range i.findings {
		switch finding.Level {
		case console.LevelOK:
			i.steps.OK("preflight: "+finding.Check, finding.Message)
		case console.LevelWarning:
			i.steps.Warned("preflight: "+finding.Check, "warning")
			i.steps.Note("%s", finding)
		default:
			i.steps.Failed("preflight: " + finding.Check)
			problems = append(problems, finding.String())
		}
	}

	i.steps.Note("This does not check whether the nodes can pull the image.")
	if len(problems) == 0 {
		return nil
	}

	return console.Problemf("Correct this, or repeat the command with --skip-preflight.",
		"%s failed the preflight checks:\n  - %s", i.home.Title(),
		strings.Join(problems, "\n  - "))
}

// collectState reads the input of the preflight checks and of chooseGateways. A forbidden request is only recorded: the
// installation itself fails if it needs the permission.
func (i *installRun) collectState(ctx context.Context) (clusterState, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	g := &collector{cluster: i.home, finder: podnet.NewFinder(func() {}),
		state: clusterState{withAgents: !i.options.noTunnel && agentsEnabled(i.values), ports: agentPorts(i.values, i.current),
			agentRequests: agentRequests(i.chart.Values, i.values),
			namespaces:    map[string]corev1.Namespace{}}}
	g.state.signer = signerOf(i.chart.Values, i.values)
	g.state.flags = i.home.Flags
	if i.current != nil {
		g.state.releaseStatus = string(i.current.Info.Status)
		g.state.revision = i.current.Version
		g.state.chartVersion = i.current.Chart.Metadata.Version
	}

	reads := map[string]func(context.Context) error{
		"read the version": g.readVersion, "check your permissions": g.readPermissions, "list nodes": g.readNodes,
		"list DaemonSets": g.readDaemonSets,
		"list Services":   g.readServices, "list ServiceCIDRs": g.readServiceCIDRs, "read namespaces": g.readNamespaces,
		"look for leftovers":      g.readLeftovers,
		"look for other releases": g.readOtherReleases, "list pods": g.readPods,
	}

	var group sync.WaitGroup
	for operation, read := range reads {
		group.Go(func() { g.recordError(operation, read(ctx)) })
	}

	group.Wait()
	g.recordError("read the settings of the pod network", g.readNetwork(ctx))
	g.state.applyValues(i.values)
	if i.current != nil {
		g.state.releasePodCIDRs = configuredCIDRs(i.current.Config, "podRanges")
	}

	slices.Sort(g.state.skipped)
	return g.state, g.err
}

// applyValues overrides the detected CIDRs with those that values configure.
func (f *clusterState) applyValues(values map[string]any) {
	cidrs := func(name string, fallback []netip.Prefix) []netip.Prefix {
		if configured := configuredCIDRs(values, name); len(configured) > 0 {
			return configured
		}
		return fallback
	}

	f.configuredPodCIDRs = configuredCIDRs(values, "podRanges")
	pools := []netip.Prefix{netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("240.0.0.0/4")}
	f.podCIDRs = cidrs("podRanges", f.podCIDRs)
	f.serviceCIDRs = cidrs("serviceRanges",
		f.serviceCIDRs)
	f.aliasPools = cidrs("aliasPools", pools)
}

// configuredCIDRs parses the value network.NAME.
func configuredCIDRs(values map[string]any, name string) (cidrs []netip.Prefix) {
	network, _ := values["network"].(map[string]any)
	texts, _ := network[name].([]any)
	for _, text := range texts {
		if parsed, err := netip.ParsePrefix(fmt.Sprint(text)); err == nil {
			cidrs = append(cidrs, parsed)
		}
	}
	return cidrs
}

func agentsEnabled(values map[string]any) bool {
	node, _ := values["node"].(map[string]any)
	enabled, set := node["enabled"].(bool)
	return !set || enabled
}

// collector reads a clusterState with concurrent requests.
type collector struct {
	cluster *cluster.Cluster
	finder  *podnet.Finder

	mu    sync.Mutex // guards the fields below
	state clusterState
	err   error
}

func (g *collector) recordError(operation string, err error) {
	if err == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if apierrors.IsForbidden(err) {
		g.state.skipped = append(g.state.skipped, "you may not "+operation+", so that is not checked")
		return
	}
	g.err = cluster.WrapError(g.cluster, operation, err)
}

// update calls change with the lock held.
func (g *collector) update(change func(*clusterState)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(&g.state)
}

func (g *collector) readVersion(ctx context.Context) error {
	data, err := g.cluster.Get(ctx, "/version")
	if err != nil {
		return err
	}

	var info struct {
		GitVersion string `json:"gitVersion"`
	}
	if err := json.Unmarshal(data, &info); err != nil {
		return fmt.Errorf("decode the version: %w", err)
	}

	g.update(func(f *clusterState) { f.version = info.GitVersion })
	return nil
}

// chartPermissions returns the permissions required to install the chart.
func chartPermissions() []cluster.Permission {
	permissions := []cluster.Permission{
		{Resource: "namespaces"},
		{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions"},
		{Group: "rbac.authorization.k8s.io", Resource: "clusterroles"},
		{Group: "rbac.authorization.k8s.io", Resource: "clusterrolebindings"},
		{Group: "rbac.authorization.k8s.io", Resource: "rolebindings", Namespace: metav1.NamespaceSystem},
		{Group: "rbac.authorization.k8s.io", Resource: "roles", Namespace: metav1.NamespaceSystem},
		{Group: "admissionregistration.k8s.io", Resource: "mutatingwebhookconfigurations"},
		{Group: "admissionregistration.k8s.io", Resource: "validatingadmissionpolicies"},
		{Group: "scheduling.k8s.io", Resource: "priorityclasses"},
		{Group: "storage.k8s.io", Resource: "storageclasses"},
		{Group: "storage.k8s.io", Resource: "csidrivers"},
		{Resource: "secrets", Namespace: v1alpha1.SystemNamespace},
		{Group: "apps", Resource: "deployments", Namespace: v1alpha1.SystemNamespace},
		{Resource: "services", Namespace: v1alpha1.SystemNamespace},
		{Group: "policy", Resource: "poddisruptionbudgets", Namespace: v1alpha1.SystemNamespace},
		{Group: "apps", Resource: "daemonsets", Namespace: cluster.NodeNamespace},
	}

	for i := range permissions {
		permissions[i].Verb = "create"
	}

	// The API server accepts an admission policy with Peerings as its parameters only from a user who may read them.
	permissions = append(permissions, cluster.PeeringPermissions("get", "list")...)
	return append(permissions, cluster.Permission{Verb: "escalate", Group: "rbac.authorization.k8s.io", Resource: "clusterroles"},
		cluster.Permission{Verb: "patch", Resource: "nodes"})
}

// readPermissions records the required permissions that the user lacks. A missing escalate is not reported: a user who
// holds all of the chart's permissions does not need it.
func (g *collector) readPermissions(ctx context.Context) error {
	required := chartPermissions()
	missing := make([]bool, len(required))
	errs := make([]error, len(required))
	var group sync.WaitGroup
	for i, r := range required {
		group.Go(func() { missing[i], errs[i] = cluster.IsDenied(ctx, g.cluster, r) })
	}

	group.Wait()
	var names []string
	for i, r := range required {
		if errs[i] != nil {
			return errs[i]
		}
		if missing[i] && r.Verb != "escalate" {
			names = append(names, r.String())
		}
	}

	g.update(func(f *clusterState) { f.missingPermissions = names })
	return nil
}

func (g *collector) readNodes(ctx context.Context) error {
	list, err := g.cluster.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	g.update(func(f *clusterState) {
		f.nodes = list.Items
		for _, node := range cluster.RealNodes(list.Items) {
			g.finder.SetNode(node.Name, &node)
		}
	})
	return nil
}

// readNetwork detects the pod CIDRs, and any CNI setting that breaks the tunnel. Nodes and pods must have been read.
func (g *collector) readNetwork(ctx context.Context) error {
	err := podnet.LoadCNIObjects(ctx, g.cluster.Config, g.finder)
	found, otherErr := podnetwork.Find(ctx, g.cluster, g.state.cniDaemonSets)
	g.state.obstacle = found
	g.state.podNetwork = g.finder.Network()
	for _, node := range slices.Sorted(maps.Keys(g.state.podNetwork.Nodes)) {
		g.state.podCIDRs = append(g.state.podCIDRs, g.state.podNetwork.Nodes[node]...)
	}
	return errors.Join(err, otherErr)
}

// readDaemonSets detects CNI plugins and conflicting host ports.
func (g *collector) readDaemonSets(ctx context.Context) error {
	list, err := g.cluster.Kube.AppsV1().DaemonSets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var ports []usedPort
	for i := range list.Items {
		set := &list.Items[i]
		if set.Namespace == cluster.NodeNamespace && set.Name == cluster.AgentName {
			continue
		}
		owner := fmt.Sprintf("DaemonSet %s/%s", set.Namespace, set.Name)
		ports = append(ports, hostPortsOf(&set.Spec.Template.Spec, owner, g.state.ports)...)
	}

	g.update(func(f *clusterState) {
		f.cniDaemonSets = podnetwork.Scheduled(list.Items)
		f.hostPorts = ports
	})
	return nil
}

// hostPortsOf returns the host ports of pod that are in needed.
func hostPortsOf(pod *corev1.PodSpec, owner string, needed map[int32]string) []usedPort {
	var ports []usedPort
	for _, container := range pod.Containers {
		for _, port := range container.Ports {
			number := port.HostPort
			if number == 0 && pod.HostNetwork {
				number = port.ContainerPort
			}
			if _, conflicts := needed[number]; conflicts {
				ports = append(ports, usedPort{number, port.Protocol, owner})
			}
		}
	}

	return ports
}

// readServices detects conflicting NodePorts. It ignores Spillway's own Services, which point at the gateways.
func (g *collector) readServices(ctx context.Context) error {
	list, err := g.cluster.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var ports []usedPort
	for i := range list.Items {
		service := &list.Items[i]
		for _, port := range service.Spec.Ports {
			if _, needed := g.state.ports[port.NodePort]; needed && service.Namespace != v1alpha1.SystemNamespace {
				ports = append(ports, usedPort{port.NodePort, port.Protocol, fmt.Sprintf("Service %s/%s", service.Namespace, service.Name)})
			}
		}
	}

	g.update(func(f *clusterState) { f.nodePorts = ports })
	return nil
}

func (g *collector) readServiceCIDRs(ctx context.Context) error {
	list, err := g.cluster.Kube.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil // the cluster does not serve ServiceCIDRs
	}
	if err != nil {
		return err
	}

	g.update(func(f *clusterState) {
		for i := range list.Items {
			for _, text := range list.Items[i].Spec.CIDRs {
				if parsed, err := netip.ParsePrefix(text); err == nil {
					f.serviceCIDRs = append(f.serviceCIDRs, parsed)
				}
			}
		}
	})
	return nil
}

func (g *collector) readNamespaces(ctx context.Context) error {
	for _, name := range []string{v1alpha1.SystemNamespace, cluster.NodeNamespace} {
		namespace, err := g.cluster.Kube.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		g.update(func(f *clusterState) { f.namespaces[name] = *namespace })
	}

	return nil
}

// readLeftovers detects objects of an earlier installation: the CRDs, ClusterRole, webhook and Deployment.
func (g *collector) readLeftovers(ctx context.Context) error {
	for _, known := range []struct{ path, name string }{
		{"/apis/" + v1alpha1.GroupVersion.String(), "CRDs"},
		{"/apis/rbac.authorization.k8s.io/v1/clusterroles/spillwayd", "ClusterRole spillwayd"},
		{"/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/" + v1alpha1.WebhookName,
			"MutatingWebhookConfiguration " + v1alpha1.WebhookName},
		{"/apis/apps/v1/namespaces/" + v1alpha1.SystemNamespace + "/deployments/" + cluster.ControllerName,
			"Deployment " + cluster.ControllerName},
	} {
		_, err := g.cluster.Get(ctx, known.path)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		g.update(func(f *clusterState) { f.leftovers = append(f.leftovers, known.name) })
	}

	return nil
}

// readOtherReleases looks for releases of Spillway under another name or in another namespace.
func (g *collector) readOtherReleases(ctx context.Context) error {
	list, err := g.cluster.Kube.AppsV1().Deployments(metav1.NamespaceAll).List(ctx,
		metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=" + ReleaseName})
	if err != nil {
		return err
	}

	for i := range list.Items {
		owner := list.Items[i].Annotations
		release := owner["meta.helm.sh/release-namespace"] + "/" + owner["meta.helm.sh/release-name"]
		if release != "/" && release != v1alpha1.SystemNamespace+"/"+ReleaseName {
			g.update(func(f *clusterState) { f.otherReleases = append(f.otherReleases, release) })
		}
	}
	return nil
}
