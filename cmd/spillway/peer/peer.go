// Package peer implements the commands that make one cluster the consumer of another, or update that peering.
//
// `spillway peer` writes a Peering in each cluster and the credential in the consumer, and waits until both controllers
// report it ready. `spillway invite` and `spillway join` each do one cluster's half, and leave the exchange of the
// credential to the controllers. Pure functions in plan.go and the files *_plan.go compute the desired objects.
package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tokenTimeout is how long a provider may take to issue a credential.
const tokenTimeout = 20 * time.Second

// peerRun holds the state of one run of peer, invite or join. invite has no consumer, and join has no provider.
type peerRun struct {
	options            peerOptions
	steps              *console.Steps
	consumer, provider *cluster.Cluster
	name, consumerName string            // of the Peerings in the consumer and in the provider
	consumerPeering    *v1alpha1.Peering // last observed; nil if it does not exist
	providerPeering    *v1alpha1.Peering // last observed; nil if it does not exist
	secret             *corev1.Secret    // the consumer's credential before this run; nil if it does not exist
	token              []byte            // the credential that the provider issued
	tunnel             tunnelDecision    // how the pod networks are joined
	consumerNodes      []corev1.Node     // empty if the user may not list them
	providerNodes      []corev1.Node     // likewise
	plan               *poolPlan         // nil until the pools are checked
	findings           []console.Finding
	terms              []string   // see reportTerms
	manifests          []manifest // what --dry-run -o yaml prints
}

func runPeer(ctx context.Context, term console.Terminal, options peerOptions) error {
	ctx, cancel := context.WithTimeout(ctx, options.timeout)
	defer cancel()
	p := &peerRun{options: options, steps: console.NewSteps(term, options.format)}
	return p.finish(term, Result{Command: "peer"}, p.run(ctx))
}

// finish prints the manifests of a dry run, or else completes result and prints it.
func (p *peerRun) finish(term console.Terminal, result Result, err error) error {
	if err == nil && p.options.printsManifests() {
		return console.AsFailure(printManifests(term.Out, p.manifests))
	}

	result.Consumer = cluster.SideOf(p.consumer, p.name)
	result.Provider = cmp.Or(cluster.SideOf(p.provider, p.consumerName), result.Provider)
	result.Tunnel = p.tunnelResult()
	result.Services = p.exchangeResult()
	result.Findings = p.findings
	result.DryRun = p.options.dryRun
	if p.plan != nil {
		result.Pools = p.poolResults()
		result.Autoscalers = p.plan.inventory.Autoscalers
		result.Terms = p.terms
	}
	if err == nil && p.plan != nil {
		result.Proposal = p.proposal()
	}

	if p.consumerPeering != nil {
		for _, node := range p.consumerPeering.Status.Nodes {
			result.Nodes = append(result.Nodes, node.Name)
		}
	}
	return console.FinishChange(term, p.steps, p.options.format, &result, err)
}

// forEach calls fn concurrently for the clusters that the command has access to.
func (p *peerRun) forEach(fn func(*cluster.Cluster) error) error {
	if p.consumer == nil || p.provider == nil {
		return fn(cmp.Or(p.consumer, p.provider))
	}
	return cluster.ForBoth(p.consumer, p.provider, fn)
}

// serverFlag returns the flag that sets the address of the provider's API server.
func (p *peerRun) serverFlag() string {
	if p.consumer == nil {
		return "--server"
	}
	return "--remote-server"
}

// contextOf returns the context of c, or fallback if the command has no access to that cluster.
func contextOf(c *cluster.Cluster, fallback string) string {
	if c == nil {
		return fallback
	}
	return c.Context
}

func (p *peerRun) run(ctx context.Context) error {
	if err := p.open(ctx); err != nil {
		return err
	}

	p.steps.Headline("Peering: %s borrows from %s", p.consumer.Context, p.provider.Context)
	err := p.runSteps(ctx, []step{
		{"both API servers answer", p.probe},
		{"you have the permissions", p.checkPermissions},
		{"the clusters are distinct", p.readClusterIDs},
		{"spillwayd runs in both", p.checkControllers},
		{"the cluster is ready for Spillway", p.checkExisting},
		{"tunnel mode", p.decideTunnel},
		{"side effects", p.checkSideEffects},
		{"pools", p.planPools},
	})
	if err != nil {
		return err
	}

	if p.options.dryRun {
		p.manifests = p.peerManifests(ctx)
		p.steps.Headline("Dry run: nothing was changed.")
		p.printProposal()
		return nil
	}

	err = p.runSteps(ctx, []step{
		{"provider: Peering " + p.consumerName, p.writeShare},
		{"provider: tenant is ready", p.waitForTenant},
		{"consumer: Peering " + p.name, p.writeBorrow},
		{"consumer: credential", p.writeCredential},
	})
	if err != nil {
		return err
	}

	for _, waitFor := range append(p.waitSteps(), p.reportExchange, p.reportNetworks) {
		if err := waitFor(ctx); err != nil {
			return err
		}
	}

	p.printSummary("Peered", "Already peered")
	p.printProposal()
	return nil
}

// step is a check or a write. Its action returns the result to print.
type step struct {
	name   string
	action func(context.Context) (string, error)
}

func (p *peerRun) runSteps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := p.steps.Run(s.name, func() (string, error) { return s.action(ctx) }); err != nil {
			return err
		}
	}
	return nil
}

// waitSteps returns the waits that follow the last write, in order. If the API connection uses the tunnel, the tunnel
// comes first.
func (p *peerRun) waitSteps() []func(context.Context) error {
	node := p.conditionWaiter(v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady)
	ready := p.conditionWaiter(v1alpha1.ConditionReady)
	switch {
	case !p.tunnel.usesTunnel():
		return []func(context.Context) error{node, ready}
	case p.consumerPeering.Spec.API.Via == v1alpha1.APIViaTunnel:
		return []func(context.Context) error{p.waitForNetworks, p.waitForTunnelUp, node, ready}
	}
	return []func(context.Context) error{p.waitForNetworks, node, p.waitForTunnelUp, ready}
}

// open creates the clients and defaults the Peering names. It sends no request to the provider.
func (p *peerRun) open(ctx context.Context) (err error) {
	if p.consumer, err = cluster.Open(p.options.local, "consumer"); err != nil {
		return err
	}
	if p.provider, err = cluster.OpenRemote(ctx, p.options.remote, "provider"); err != nil {
		return err
	}

	p.name = p.options.name
	p.consumerName = p.options.consumerName
	if p.name == "" {
		p.name = peerings.NameFromContext(p.provider.Context)
	}
	if p.consumerName == "" {
		p.consumerName = peerings.NameFromContext(p.consumer.Context)
	}
	if err := peerings.CheckName("--name", p.name); err != nil {
		return err
	}
	if err := peerings.CheckName("--consumer-name", p.consumerName); err != nil {
		return err
	}

	return p.checkProviderContext()
}

// checkProviderContext rejects a kubeconfig context from which the consumer cannot learn how to reach the provider.
func (p *peerRun) checkProviderContext() error {
	if p.provider.Insecure && len(p.provider.CABundle) == 0 {
		return console.Problemf("Put the certificate authority of that cluster into the kubeconfig (certificate-authority-data).",
			"the context %q skips TLS verification, which Spillway requires", p.provider.Context)
	}
	if !isHTTPS(p.provider.Server) {
		return console.Problemf("Give an address like https://203.0.113.7:6443 with "+p.serverFlag()+".",
			"the server of context %s %q is not an https address", p.provider.Context, p.provider.Server)
	}
	return nil
}

func (p *peerRun) probe(ctx context.Context) (string, error) {
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error { return cluster.Probe(ctx, c) })
	return p.consumer.Server + ", " + p.provider.Server, err
}

// identify is probe and readClusterIDs for a command that has access to one cluster.
func (p *peerRun) identify(ctx context.Context) (string, error) {
	c := cmp.Or(p.consumer, p.provider)
	if err := cluster.Probe(ctx, c); err != nil {
		return "", err
	}
	err := cluster.ReadID(ctx, c)
	return c.Server + ", id " + c.ID, err
}

// commonPermissions returns the permissions that are needed in both clusters.
func commonPermissions() []cluster.Permission {
	return slices.Concat(cluster.PeeringPermissions("get", "list", "watch", "create", "patch"),
		permissions("", "namespaces", metav1.NamespaceSystem, "get"),
		permissions("coordination.k8s.io", "leases", v1alpha1.SystemNamespace, "list", "watch"))
}

func consumerPermissions() []cluster.Permission {
	return slices.Concat(commonPermissions(), permissions("", "nodes", "", "get"),
		permissions("", "secrets", v1alpha1.SystemNamespace, "get", "create", "patch"))
}

func permissions(group, resource, namespace string, verbs ...string) []cluster.Permission {
	var list []cluster.Permission
	for _, verb := range verbs {
		list = append(list, cluster.Permission{Verb: verb, Group: group, Resource: resource, Namespace: namespace})
	}
	return list
}

func (p *peerRun) checkPermissions(ctx context.Context) (string, error) {
	return "", p.forEach(func(c *cluster.Cluster) error {
		if c == p.consumer {
			return cluster.CheckPermissions(ctx, c, consumerPermissions())
		}
		// The tenant's namespace is unknown until the provider creates it, so check access to Secrets in all namespaces.
		return cluster.CheckPermissions(ctx, c, append(commonPermissions(), permissions("", "secrets", "", "get")...))
	})
}

func (p *peerRun) readClusterIDs(ctx context.Context) (string, error) {
	if err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error { return cluster.ReadID(ctx, c) }); err != nil {
		return "", err
	}
	if p.consumer.ID == p.provider.ID {
		return "", console.Problemf("Name two different clusters with --context and --remote-context.",
			"a cluster cannot be peered with itself: the contexts %q and %q are the same cluster (id %s)",
			p.consumer.Context, p.provider.Context, p.consumer.ID)
	}
	return p.consumer.ID + ", " + p.provider.ID, nil
}

func (p *peerRun) checkControllers(ctx context.Context) (string, error) {
	return "", p.forEach(func(c *cluster.Cluster) error { return cluster.RequireController(ctx, c) })
}

// checkExisting reads the existing Peerings, node and Secret, and fails if they conflict with the new peering.
func (p *peerRun) checkExisting(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error {
		list, err := c.Peerings.List(ctx, metav1.ListOptions{})
		if err != nil {
			return cluster.WrapError(c, "list Peerings", err)
		}
		if c == p.consumer {
			p.consumerPeering = peerings.Find(list.Items, p.name)
			return checkConflict(c, "--name", list.Items, p.name, p.provider.ID)
		}

		p.providerPeering = peerings.Find(list.Items, p.consumerName)
		return checkConflict(c, "--consumer-name", list.Items, p.consumerName, p.consumer.ID)
	})
	if err != nil {
		return "", err
	}

	if err := checkNotRevoked(p.provider, p.providerPeering); err != nil {
		return "", err
	}
	if err := p.checkLoginProxy(); err != nil {
		return "", err
	}
	if err := p.checkVirtualNode(ctx); err != nil {
		return "", err
	}
	if err := p.readSecret(ctx, secretName(p.name), false); err != nil {
		return "", err
	}

	if p.consumerPeering != nil && p.consumerPeering.Spec.Borrow != nil {
		return "already peered as " + p.name, nil
	}
	return "", nil
}

// checkLoginProxy rejects a provider address that is a login proxy, which would not accept the consumer's credential.
func (p *peerRun) checkLoginProxy() error {
	if e := p.consumerPeering; e != nil && e.Spec.API != nil && p.options.remoteServer == "" {
		staysInTunnel := p.options.via == nil && e.Spec.API.Via == v1alpha1.APIViaTunnel
		if staysInTunnel || meta.IsStatusConditionTrue(e.Status.Conditions, v1alpha1.ConditionAuthenticated) {
			return nil // the existing connection is kept
		}
	}

	wantsTunnel := p.options.via != nil && *p.options.via == v1alpha1.APIViaTunnel
	if p.provider.LoginProxyReason == "" || desiredServer(p.consumerPeering, p.options, p.provider.Server) != p.provider.Server || wantsTunnel {
		return nil
	}
	return console.Problemf("Give the address of the API server itself, as pods of the consumer reach it: "+p.serverFlag()+" https://ADDRESS:6443",
		"%s is reached through a login proxy (%s), which does not accept the credential that the provider issues to the consumer",
		p.provider.Title(), p.provider.LoginProxyReason)
}

func (p *peerRun) checkVirtualNode(ctx context.Context) error {
	want := desiredBorrow(p.consumerPeering, p.name, p.options)
	node, err := p.consumer.Kube.CoreV1().Nodes().Get(ctx, v1alpha1.VirtualNodeOf(p.name, want), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		node = nil
		err = nil
	}
	if err != nil {
		return cluster.WrapError(p.consumer, "read node "+v1alpha1.VirtualNodeOf(p.name, want), err)
	}
	return checkNode(p.consumer.Flags, p.consumerPeering, p.name, want, node)
}

// readSecret reads the consumer's Secret. Unless inUse is set, it rejects one that seems to have another purpose.
func (p *peerRun) readSecret(ctx context.Context, name string, inUse bool) error {
	secret, err := p.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(p.consumer, "read Secret "+name, err)
	}
	if !inUse && secret.Labels[cluster.LabelManagedBy] != cluster.ManagedBy && secret.Data[v1alpha1.InvitationSecretKey] == nil {
		return console.Problemf("Delete or rename that Secret, or choose another --name.",
			"%s has a Secret %s/%s that is not Spillway's (it lacks the label "+
				"%s=%s)", p.consumer.Title(), v1alpha1.SystemNamespace, name, cluster.LabelManagedBy, cluster.ManagedBy)
	}

	p.secret = secret
	return nil
}

// waitForTenant waits until the provider has created the tenant, and reads its credential.
func (p *peerRun) waitForTenant(ctx context.Context) (string, error) {
	types := []string{v1alpha1.ConditionTenantReady}
	err := p.waitForPeering(ctx, p.provider, &p.providerPeering, types, func() bool {
		_, ready := peerings.TenantOf(p.providerPeering)
		return ready
	})
	if err != nil {
		return "", err
	}
	tenant, _ := peerings.TenantOf(p.providerPeering)
	return "namespace " + tenant.Namespace, p.waitForToken(ctx, tenant)
}

// waitForToken reads the credential that the provider issues. It polls, because Kubernetes populates a new Secret with
// a delay, and because the provider replaces a deleted or rotated Secret with one of another name.
func (p *peerRun) waitForToken(ctx context.Context, tenant v1alpha1.Tenant) error {
	tokenCtx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()

	var lastErr error
	err := wait.PollUntilContextCancel(tokenCtx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		if latest, err := p.provider.Peerings.Get(ctx, p.consumerName, metav1.GetOptions{}); err == nil {
			if current, ready := peerings.TenantOf(latest); ready {
				tenant = current
			}
		}

		var secret *corev1.Secret
		secret, lastErr = p.provider.Kube.CoreV1().Secrets(tenant.Namespace).Get(ctx, tenant.RenewalSecretName, metav1.GetOptions{})
		if lastErr != nil && !apierrors.IsNotFound(lastErr) {
			return false, lastErr
		}

		p.token = secret.Data[tokenKey]
		return lastErr == nil && len(p.token) > 0, nil
	})
	switch {
	case err == nil:
		return nil
	case (lastErr != nil && !wait.Interrupted(err)) || ctx.Err() != nil:
		return cluster.WrapError(p.provider,
			fmt.Sprintf("read the Secret %s/%s with the credential", tenant.Namespace, tenant.RenewalSecretName), err)
	}

	return console.Problemf("Check that the provider's controller-manager runs (it fills such Secrets), then try again.",
		"the Secret %s/%s in %s has no token after %s", tenant.Namespace, tenant.RenewalSecretName, p.provider.Title(), tokenTimeout)
}

// conditionWaiter returns a function that waits for the consumer's conditions and prints each one as it becomes True.
func (p *peerRun) conditionWaiter(types ...string) func(context.Context) error {
	return func(ctx context.Context) error { return p.waitForConditions(ctx, types) }
}

func (p *peerRun) waitForConditions(ctx context.Context, types []string) error {
	shown := 0
	err := p.waitForPeering(ctx, p.consumer, &p.consumerPeering, types, func() bool {
		for shown < len(types) && peerings.IsConditionTrue(p.consumerPeering, types[shown]) {
			p.steps.OK("consumer: "+types[shown], p.conditionDetail(types[shown]))
			shown++
		}
		return shown == len(types)
	})
	if err != nil {
		p.steps.Failed("consumer: " + types[min(shown, len(types)-1)])
	}

	return err
}

// conditionDetail returns the step result for a condition that is True.
func (p *peerRun) conditionDetail(conditionType string) string {
	if conditionType == v1alpha1.ConditionNodeReady {
		return "node " + v1alpha1.VirtualNodeOf(p.name, p.consumerPeering.Spec.Borrow)
	}
	if conditionType == v1alpha1.ConditionTunnelUp {
		return peerings.SummarizePaths(p.consumerPeering)
	}
	return ""
}

// waitForPeering watches *peering in c and updates it until done returns true. On timeout, the error explains which of
// the condition types is not True.
func (p *peerRun) waitForPeering(ctx context.Context, c *cluster.Cluster, peering **v1alpha1.Peering, types []string,
	done func() bool) error {
	name := (*peering).Name
	gone := false
	err := cluster.WatchUntil(ctx, cluster.PeeringSource(c), cluster.ByName(name), func(found map[string]*v1alpha1.Peering) bool {
		latest, ok := found["/"+name]
		if !ok {
			gone = true
			return true
		}

		*peering = latest
		if done() {
			return true
		}

		reason, _ := peerings.ExplainNotReady(c.Flags, latest, types)
		p.steps.Progress("%s", reason)
		return false
	})
	switch {
	case gone:
		return console.Problemf("Run the same command again.",
			"the Peering %q of %s was deleted while the command was running", name, c.Title())
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		reason, action := peerings.ExplainNotReady(c.Flags, *peering, types)
		return console.Problemf(action, "the peering is not ready after %s; in %s %s",
			p.options.timeout.Round(time.Second), c.Title(), reason)
	}

	return cluster.WrapError(c, "watch Peering "+name, err)
}

// printSummary prints how to use the peering. It starts with changed or unchanged, depending on whether the command wrote.
func (p *peerRun) printSummary(changed, unchanged string) {
	summary := changed + " in " + console.ShortDuration(p.steps.Elapsed())
	if !p.steps.Changed {
		summary = unchanged + ", nothing was changed"
	}

	p.steps.Headline("%s. Pods can run on node %s now. To move those of a Deployment there:\n  %s\nTo let a namespace burst there:\n  %s",
		summary, v1alpha1.VirtualNodeOf(p.name, p.consumerPeering.Spec.Borrow),
		p.consumer.Ref().Spillway("migrate deployment/NAME -n NAMESPACE --to", p.name),
		p.consumer.Ref().Spillway("offload NAMESPACE --when Burst"))
	p.printDoctorHint()
	p.printTunnelHint()

	for _, conditionType := range []string{v1alpha1.ConditionNodeGuarded, v1alpha1.ConditionPoolsOffered} {
		if c := peerings.Condition(p.consumerPeering, conditionType); c != nil {
			p.steps.Note("Warning: %s", c.Message)
			p.steps.Note("%s", peerings.Advise(p.consumer.Flags, p.consumerPeering, *c))
		}
	}
}
