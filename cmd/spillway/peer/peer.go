// Package peer is `spillway peer`: it makes one cluster the consumer of another, or changes how it is.
//
// It writes a Peering in each cluster and the credential in the consumer, and waits until both controllers have answered. What is to be
// written is decided by pure functions in plan.go and tunnel_plan.go.
package peer

import (
	"context"
	"errors"
	"fmt"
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

// tokenWithin is how long a provider may take to give out a credential.
const tokenWithin = 20 * time.Second

// peerRun is one run of peer.
type peerRun struct {
	wish               peerWish
	steps              *console.Steps
	consumer, provider *cluster.Cluster
	name, consumerName string            // of the Peerings in the consumer and in the provider
	atConsumer         *v1alpha1.Peering // as last seen; nil when there is none
	atProvider         *v1alpha1.Peering // as last seen; nil when there is none
	secret             *corev1.Secret    // the consumer's, as found; nil when there is none
	token              []byte            // the credential that the provider gives out
	joining            joining           // how the pod networks are joined
	findings           []console.Finding
}

// runPeer peers two clusters as wish says.
func runPeer(ctx context.Context, term console.Terminal, wish peerWish) error {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	p := &peerRun{wish: wish, steps: console.NewSteps(term, wish.format)}
	err := p.run(ctx)
	result := Outcome{Command: "peer", Consumer: cluster.SideOf(p.consumer, p.name), Provider: cluster.SideOf(p.provider, p.consumerName),
		Tunnel: p.outcomeOfTunnel(), Services: p.exchangeOutcome(), Findings: p.findings}
	if p.atConsumer != nil {
		for _, node := range p.atConsumer.Status.Nodes {
			result.Nodes = append(result.Nodes, node.Name)
		}
	}
	return console.FinishChange(term, p.steps, wish.format, &result, err)
}

func (p *peerRun) run(ctx context.Context) error {
	if err := p.open(); err != nil {
		return err
	}
	p.steps.Headline("Peering: %s borrows from %s", p.consumer.Context, p.provider.Context)
	for _, step := range []struct {
		name string
		do   func(context.Context) (string, error)
	}{
		{"both API servers answer", p.reach},
		{"your rights suffice", p.checkRights},
		{"these are two clusters", p.identify},
		{"spillwayd runs in both", p.checkControllers},
		{"the cluster is ready for Spillway", p.lookAround},
		{"way to join the pod networks", p.decideTunnel},
		{"what it touches of yours", p.foresee},
		{"provider: Peering " + p.consumerName, p.writeShare},
		{"provider: tenant is ready", p.awaitTenant},
		{"consumer: Peering " + p.name, p.writeBorrow},
		{"consumer: credential", p.writeCredential},
	} {
		if err := p.steps.Run(step.name, func() (string, error) { return step.do(ctx) }); err != nil {
			return err
		}
	}
	for _, await := range append(p.waits(), p.reportExchange) {
		if err := await(ctx); err != nil {
			return err
		}
	}
	p.farewell()
	return nil
}

// waits are what peer waits for after the last write, in order. A connection through the tunnel comes after the tunnel.
func (p *peerRun) waits() []func(context.Context) error {
	node := p.conditionsOf(v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady)
	ready := p.conditionsOf(v1alpha1.ConditionReady)
	switch {
	case !p.joining.joins():
		return []func(context.Context) error{node, ready}
	case p.atConsumer.Spec.API.Via == v1alpha1.APIViaTunnel:
		return []func(context.Context) error{p.awaitNetworks, p.awaitTunnelUp, node, ready}
	}
	return []func(context.Context) error{p.awaitNetworks, node, p.awaitTunnelUp, ready}
}

// open makes the clients and the names. It talks to no cluster.
func (p *peerRun) open() (err error) {
	if p.consumer, err = cluster.Open(p.wish.local, "consumer"); err != nil {
		return err
	}
	if p.provider, err = cluster.Open(p.wish.remote, "provider"); err != nil {
		return err
	}
	p.name, p.consumerName = p.wish.name, p.wish.consumerName
	if p.name == "" {
		p.name = peerings.Sanitise(p.provider.Context)
	}
	if p.consumerName == "" {
		p.consumerName = peerings.Sanitise(p.consumer.Context)
	}
	if err := peerings.CheckName("--name", p.name); err != nil {
		return err
	}
	if err := peerings.CheckName("--consumer-name", p.consumerName); err != nil {
		return err
	}
	if p.provider.Insecure && len(p.provider.CABundle) == 0 {
		return console.Problemf("Put the certificate authority of that cluster into the kubeconfig (certificate-authority-data).",
			"the context %q skips the check of the server's certificate, which Spillway does not", p.provider.Context)
	}
	return checkServer("the server of context "+p.provider.Context, p.provider.Server)
}

func (p *peerRun) reach(ctx context.Context) (string, error) {
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error { return cluster.Probe(ctx, c) })
	return p.consumer.Server + ", " + p.provider.Server, err
}

func (p *peerRun) checkRights(ctx context.Context) (string, error) {
	common := append(cluster.PeeringPermissions("get", "list", "watch", "create", "patch"),
		cluster.Permission{Verb: "get", Resource: "namespaces", Namespace: metav1.NamespaceSystem}, cluster.Permission{Verb: "list", Group: "coordination.k8s.io",
			Resource: "leases", Namespace: v1alpha1.SystemNamespace},
		cluster.Permission{Verb: "watch", Group: "coordination.k8s.io", Resource: "leases", Namespace: v1alpha1.SystemNamespace})
	// The tenant's namespace is not known before the provider has made it; then only a right to all of them is sure.
	atProvider := append(common[:len(common):len(common)], cluster.Permission{Verb: "get", Resource: "secrets"})
	atConsumer := append(common[:len(common):len(common)], cluster.Permission{Verb: "get", Resource: "nodes"})
	for _, verb := range []string{"get", "create", "patch"} {
		atConsumer = append(atConsumer, cluster.Permission{Verb: verb, Resource: "secrets", Namespace: v1alpha1.SystemNamespace})
	}
	return "", cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error {
		if c == p.consumer {
			return cluster.CheckPermissions(ctx, c, atConsumer)
		}
		return cluster.CheckPermissions(ctx, c, atProvider)
	})
}

func (p *peerRun) identify(ctx context.Context) (string, error) {
	if err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error { return cluster.ReadID(ctx, c) }); err != nil {
		return "", err
	}
	if p.consumer.ID == p.provider.ID {
		return "", console.Problemf("Name two different clusters with --context and --remote-context.",
			"a cluster cannot be peered with itself: the contexts %q and %q are the same cluster (id %s)", p.consumer.Context, p.provider.Context, p.consumer.ID)
	}
	return p.consumer.ID + ", " + p.provider.ID, nil
}

func (p *peerRun) checkControllers(ctx context.Context) (string, error) {
	return "", cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error { return cluster.RequireController(ctx, c) })
}

// lookAround reads what is there already and refuses what cannot be combined with it.
func (p *peerRun) lookAround(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	err := cluster.ForBoth(p.consumer, p.provider, func(c *cluster.Cluster) error {
		list, err := c.Peerings.List(ctx, metav1.ListOptions{})
		if err != nil {
			return cluster.WrapError(c, "list Peerings", err)
		}
		if c == p.consumer {
			p.atConsumer = peerings.Find(list.Items, p.name)
			return conflict(c, "--name", list.Items, p.name, p.provider.ID)
		}
		p.atProvider = peerings.Find(list.Items, p.consumerName)
		return conflict(c, "--consumer-name", list.Items, p.consumerName, p.consumer.ID)
	})
	if err != nil {
		return "", err
	}
	if err := p.checkWay(); err != nil {
		return "", err
	}
	if err := p.lookAtNode(ctx); err != nil {
		return "", err
	}
	if err := p.lookAtSecret(ctx); err != nil {
		return "", err
	}
	if p.atConsumer != nil && p.atConsumer.Spec.Borrow != nil {
		return "already peered as " + p.name, nil
	}
	return "", nil
}

// checkWay refuses an address of the provider at which its credential counts for nothing.
func (p *peerRun) checkWay() error {
	if e := p.atConsumer; e != nil && e.Spec.API != nil && p.wish.remoteServer == "" &&
		(meta.IsStatusConditionTrue(e.Status.Conditions, v1alpha1.ConditionAuthenticated) || p.wish.via == nil && e.Spec.API.Via == v1alpha1.APIViaTunnel) {
		return nil // it works as it is
	}
	if p.provider.LoginProxyReason == "" || wantServer(p.atConsumer, p.wish, p.provider.Server) != p.provider.Server || p.wish.via != nil && *p.wish.via == v1alpha1.APIViaTunnel {
		return nil
	}
	return console.Problemf("Give the address of the API server itself, as pods of the consumer reach it: --remote-server https://ADDRESS:6443",
		"%s is reached through a login proxy (%s), which does not know the credential that it gives to the consumer", p.provider.Title(), p.provider.LoginProxyReason)
}

func (p *peerRun) lookAtNode(ctx context.Context) error {
	want := wantBorrow(p.atConsumer, p.name, p.wish)
	node, err := p.consumer.Kube.CoreV1().Nodes().Get(ctx, v1alpha1.VirtualNodeOf(p.name, want), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		node, err = nil, nil
	}
	if err != nil {
		return cluster.WrapError(p.consumer, "read node "+v1alpha1.VirtualNodeOf(p.name, want), err)
	}
	return checkNode(p.consumer.Flags, p.atConsumer, p.name, want, node)
}

func (p *peerRun) lookAtSecret(ctx context.Context) error {
	name := secretName(p.name)
	secret, err := p.consumer.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(p.consumer, "read Secret "+name, err)
	}
	if secret.Labels[cluster.LabelManagedBy] != cluster.ManagedBy {
		return console.Problemf("Delete or rename that Secret, or choose another --name.",
			"%s has a Secret %s/%s that is not Spillway's (it lacks the label "+
				"%s=%s)", p.consumer.Title(), v1alpha1.SystemNamespace, name, cluster.LabelManagedBy, cluster.ManagedBy)
	}
	p.secret = secret
	return nil
}

// awaitTenant waits until the provider has made the tenant, and reads the credential it gives out.
func (p *peerRun) awaitTenant(ctx context.Context) (string, error) {
	types := []string{v1alpha1.ConditionTenantReady}
	err := p.await(ctx, p.provider, &p.atProvider, types, func() bool {
		_, ready := peerings.TenantOf(p.atProvider)
		return ready
	})
	if err != nil {
		return "", err
	}
	tenant, _ := peerings.TenantOf(p.atProvider)
	return "namespace " + tenant.Namespace, p.awaitToken(ctx, tenant)
}

// awaitToken reads the credential that the provider gives out. One that was deleted there is made again, and then Kubernetes writes the
// token into it: both take a moment.
func (p *peerRun) awaitToken(ctx context.Context, tenant v1alpha1.Tenant) error {
	short, cancel := context.WithTimeout(ctx, tokenWithin)
	defer cancel()
	var last error
	err := wait.PollUntilContextCancel(short, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		var secret *corev1.Secret
		secret, last = p.provider.Kube.CoreV1().Secrets(tenant.Namespace).Get(ctx, tenant.RenewalSecretName, metav1.GetOptions{})
		if last != nil && !apierrors.IsNotFound(last) {
			return false, last
		}
		p.token = secret.Data[tokenKey]
		return last == nil && len(p.token) > 0, nil
	})
	switch {
	case err == nil:
		return nil
	case last != nil && !wait.Interrupted(err) || ctx.Err() != nil:
		return cluster.WrapError(p.provider, fmt.Sprintf("read the Secret %s/%s with the credential", tenant.Namespace, tenant.RenewalSecretName), err)
	}
	return console.Problemf("Check that the provider's controller-manager runs (it fills such Secrets), then try again.",
		"the Secret %s/%s in %s has no token after %s", tenant.Namespace, tenant.RenewalSecretName, p.provider.Title(), tokenWithin)
}

// conditionsOf waits for the consumer's conditions of these types and shows each as it comes true.
func (p *peerRun) conditionsOf(types ...string) func(context.Context) error {
	return func(ctx context.Context) error { return p.awaitConditions(ctx, types) }
}

func (p *peerRun) awaitConditions(ctx context.Context, types []string) error {
	shown := 0
	err := p.await(ctx, p.consumer, &p.atConsumer, types, func() bool {
		for shown < len(types) && peerings.Holds(p.atConsumer, types[shown]) {
			p.steps.OK("consumer: "+types[shown], p.detail(types[shown]))
			shown++
		}
		return shown == len(types)
	})
	if err != nil {
		p.steps.Failed("consumer: " + types[min(shown, len(types)-1)])
	}
	return err
}

// detail is what there is to say about a condition that holds.
func (p *peerRun) detail(conditionType string) string {
	if conditionType == v1alpha1.ConditionNodeReady {
		return "node " + v1alpha1.VirtualNodeOf(p.name, p.atConsumer.Spec.Borrow)
	}
	return ""
}

// await keeps *peering up to date with c until done says so, or explains which of the conditions did not come true.
func (p *peerRun) await(ctx context.Context, c *cluster.Cluster, peering **v1alpha1.Peering, types []string, done func() bool) error {
	name := (*peering).Name
	gone := false
	err := cluster.WatchUntil(ctx, cluster.PeeringSource(c), cluster.ByName(name), func(found map[string]*v1alpha1.Peering) bool {
		now, ok := found["/"+name]
		if !ok {
			gone = true
			return true
		}
		*peering = now
		if done() {
			return true
		}
		what, _ := peerings.WhyNot(c.Flags, now, types)
		p.steps.Progress("%s", what)
		return false
	})
	switch {
	case gone:
		return console.Problemf("Run the same command again.", "somebody deleted the Peering %q of %s meanwhile", name, c.Title())
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		what, do := peerings.WhyNot(c.Flags, *peering, types)
		return console.Problemf(do, "the peering is not ready after %s; in %s %s", p.wish.timeout.Round(time.Second), c.Title(), what)
	}
	return cluster.WrapError(c, "watch Peering "+name, err)
}

func (p *peerRun) farewell() {
	verdict := "Peered in " + console.ShortDuration(p.steps.Elapsed())
	if !p.steps.Changed {
		verdict = "Peered already, nothing had to be changed"
	}
	p.steps.Headline("%s. Pods can run on node %s now. To move those of a Deployment there:\n  %s\nAn OffloadPolicy sends new pods there: %s",
		verdict, v1alpha1.VirtualNodeOf(p.name, p.atConsumer.Spec.Borrow),
		p.consumer.Ref().Spillway("migrate deployment/NAME -n NAMESPACE --to", p.name), p.consumer.Ref().Kubectl("explain offloadpolicies.spec"))
	p.noteTunnel()
	if c := peerings.Condition(p.atConsumer, v1alpha1.ConditionNodeGuarded); c != nil {
		p.steps.Note("Warning: %s", c.Message)
		p.steps.Note("%s", peerings.Advise(p.consumer.Flags, p.atConsumer, *c))
	}
}
