package objects

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Controller owns the copiers of all kinds except PVCs, and the token Secrets. It is safe for concurrent use.
type Controller struct {
	home *core.Home

	configMaps     *copier.Copier[*corev1.ConfigMap]
	secrets        *copier.Copier[*corev1.Secret]
	services       *copier.Copier[*corev1.Service]
	endpointSlices *copier.Copier[*discoveryv1.EndpointSlice]
	ingresses      *copier.Copier[*networkingv1.Ingress]
	policies       *copier.Copier[*networkingv1.NetworkPolicy]

	pods             *lazyCache[*corev1.Pod]
	nodes            *lazyCache[*corev1.Node]
	externalReported atomic.Bool // ExternalEndpoints has returned a known result
}

// New returns a Controller and adds its copiers to home, which runs them.
func New(home *core.Home) *Controller {
	c := &Controller{home: home}
	c.pods = newHomePodCache(c)
	c.nodes = newHomeNodeCache(c)
	c.configMaps = register(home, configMapConfig())
	c.secrets = register(home, secretConfig())
	c.services = register(home, c.serviceConfig())
	c.endpointSlices = register(home, c.endpointSliceConfig())
	c.ingresses = register(home, ingressConfig())
	c.policies = register(home, c.networkPolicyConfig())
	register(home, (&pdbTracker{home: home, decreasingSince: map[core.Key]time.Time{}}).config())
	return c
}

func register[T informer.Object](home *core.Home, cfg copier.Config[T]) *copier.Copier[T] {
	c := copier.New(home, cfg)
	home.Copiers[cfg.Kind] = c
	return c
}

// Run watches the pods and nodes that NetworkPolicies match, from when the first policy needs them until ctx is canceled.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.nodes.run(ctx) })
	c.pods.run(ctx)
	wg.Wait()
}

// OnNamespaceChange enqueues the objects that depend on the labels of namespaces.
func (c *Controller) OnNamespaceChange() { c.enqueueNamespacePolicies(anyPolicy) }

// OnTenantNamespacesChange enqueues the objects whose copies may contain the names of a pair's tenant namespaces.
func (c *Controller) OnTenantNamespacesChange(p *core.Pair) {
	c.enqueueNamespacePolicies(anyPolicy)
	c.enqueueExternalNames(p)
}

// CompleteEnv adds to env what is derived from home's Services, NetworkPolicies and pods.
func (c *Controller) CompleteEnv(ns *core.RemoteNamespace, env *translate.Env) {
	env.DNS.AtHome = c.isHomeNameserver
	if ns.Pair.State().NoIngressToNames {
		env.OnlyName = func(service string) bool { return c.isExternalName(ns.Local, service) }
	}
	c.policyEnv(ns, env)
}

// HasKey implements translate.Env.HasKey for the pods of a local namespace.
func (c *Controller) HasKey(namespace string) func(secret bool, name, key string) bool {
	return func(secret bool, name, key string) bool {
		if secret {
			o, ok := c.secrets.Local.Get(namespace, name)
			return ok && o.Data[key] != nil
		}

		o, ok := c.configMaps.Local.Get(namespace, name)
		if !ok {
			return false
		}

		_, has := o.Data[key]
		return has
	}
}
