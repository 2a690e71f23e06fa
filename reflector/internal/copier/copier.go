package copier

import (
	"cmp"
	"context"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// Copier implements core.Copier for one kind.
type Copier[T informer.Object] struct {
	Config[T]
	home  *core.Home
	Local *informer.Cache[T]
}

// New returns the copier of one kind. The caller adds it to Home.Copiers.
func New[T informer.Object](h *core.Home, cfg Config[T]) *Copier[T] {
	c := &Copier[T]{Config: cfg, home: h}
	indexers := cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
	maps.Copy(indexers, cfg.Indexers)
	if cfg.Overrides != nil {
		maps.Copy(indexers, cfg.Overrides.Indexers)
	}
	if cfg.SecretNames != nil {
		indexers[indexSecrets] = c.secretIndex
	}

	c.Local = informer.New(informer.Options[T]{
		Name: string(cfg.Kind) + "s", ListWatch: cfg.ListWatch(h.Config.Client, "", cfg.TweakLocalList), Changed: c.OnLocalChange,
		Indexers: indexers, Trim: c.trimLocal, PageSize: informer.UserPageSize,
	})
	return c
}

// Run implements core.Copier.
func (c *Copier[T]) Run(ctx context.Context) { c.Local.Run(ctx) }

// HasSynced implements core.Copier.
func (c *Copier[T]) HasSynced() bool { return c.Local.HasSynced() }

// IsDisabled implements core.Copier.
func (c *Copier[T]) IsDisabled(namespace, name string) bool {
	o, ok := c.Local.Get(namespace, name)
	return ok && c.hasDisabledLabel(o)
}

// hasDisabledLabel reports whether an object is a ConfigMap or Secret that is labeled to stay at home.
func (c *Copier[T]) hasDisabledLabel(o T) bool {
	return (c.Kind == core.KindConfigMap || c.Kind == core.KindSecret) && residency.Disabled(o)
}

// IsMissing implements core.Copier.
func (c *Copier[T]) IsMissing(ns *core.RemoteNamespace, name string) bool {
	local, ok := c.Local.Get(ns.Local, name)
	if !ok {
		return false
	}
	return !ns.Copies[c.Kind].Has(name) || core.IsStub(local)
}

// OnLocalChange enqueues an object for every pair that it is relevant to.
func (c *Copier[T]) OnLocalChange(before, after T) {
	var none T
	o := cmp.Or(after, before)
	if after == none {
		c.home.Budget.Release(c.localKey(o))
	}

	relabeled := (before != none && c.hasDisabledLabel(before)) != (after != none && c.hasDisabledLabel(after))
	loaded := before != none && core.IsStub(before) && (after == none || !core.IsStub(after))
	secrets := c.secretsOf(before, after)
	c.home.ForEachPair(func(p *core.Pair) {
		if relabeled || loaded {
			p.EnqueueReferencingPods(p.KeyFor(c.Kind, o.GetNamespace(), o.GetName()), relabeled)
		}
		if !c.IsRelevant(p, o) {
			return
		}

		k := p.KeyFor(c.Kind, o.GetNamespace(), o.GetName())
		p.Changes.RecordChange(k, core.SideHome)
		c.home.Queue.Add(k)
		for _, name := range secrets {
			c.home.Queue.Add(p.KeyFor(core.KindSecret, o.GetNamespace(), name))
		}
	})

	if c.OnChange != nil {
		c.OnChange(before, after)
	}
	if c.Overrides != nil {
		c.Overrides.OnLocalChange(before, after)
	}
}

// IsRelevant reports whether a pair has to reconcile an object: its peer has a copy, or is to get one.
func (c *Copier[T]) IsRelevant(p *core.Pair, o T) bool {
	if c.Overrides != nil {
		return c.Overrides.IsRelevant(p, o)
	}
	ns := p.Namespace(o.GetNamespace())
	return ns != nil && (ns.Copies[c.Kind].Has(o.GetName()) || c.decide(p, o) == residency.Sync)
}

// decide returns what to do about an object at the peer of a pair.
func (c *Copier[T]) decide(p *core.Pair, o T) residency.Action {
	ns := p.Namespace(o.GetNamespace())
	return p.Decide(o.GetNamespace(), o.GetName(), residency.Object{
		Kind: residency.Kind(c.Kind), Present: ns != nil && ns.Copies[c.Kind].Has(o.GetName()),
		Disabled: c.hasDisabledLabel(o), OnlyIfWanted: c.OnlyIfReferenced != nil && c.OnlyIfReferenced(o),
	})
}

// indexSecrets indexes local objects by namespace/name of the Secrets that they reference.
const indexSecrets = "secrets"

func (c *Copier[T]) secretIndex(obj any) ([]string, error) {
	o := obj.(T)
	names := c.SecretNames(o)
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = o.GetNamespace() + "/" + name
	}
	return keys, nil
}

// secretsOf returns the Secrets that the objects reference. Nil objects are ignored.
func (c *Copier[T]) secretsOf(objects ...T) []string {
	var none T
	var names []string
	for _, o := range objects {
		if o != none && c.SecretNames != nil {
			names = append(names, c.SecretNames(o)...)
		}
	}
	return names
}

// ReferencesSecret implements core.Copier.
func (c *Copier[T]) ReferencesSecret(namespace, secret string) bool {
	return c.SecretNames != nil && len(c.Local.Index(indexSecrets, namespace+"/"+secret)) > 0
}

// Reconcile implements core.Copier.
func (c *Copier[T]) Reconcile(ctx context.Context, ns *core.RemoteNamespace, k core.Key) (time.Duration, error) {
	in := Input[T]{Config: c.Config}
	local, ok := c.Local.Get(k.Namespace, k.Name)
	have, copied := c.CopiesIn(ns).copyOf(k.Name)
	in.Have = have
	if c.Overrides != nil {
		in.Local = local
		in.Want, in.Skip, in.Err = c.Overrides.Desired(ns, local, in.Have)
		return Sync(ctx, ns, k, in)
	}

	action := residency.Remove
	if ok {
		action = c.decide(ns.Pair, local)
	}

	if action != residency.Sync {
		in.Skip = action == residency.Retain
		if !in.Skip {
			c.home.Budget.Release(k)
		}
		if ok && (in.Skip || !copied) {
			c.unload(local)
		}
		return Sync(ctx, ns, k, in)
	}

	if !c.reserve(k, local) {
		if syncErr := ns.BudgetError(k); ns.Pair.SetSyncError(k, syncErr) {
			c.home.Config.Events.Event(local, corev1.EventTypeWarning, syncErr.Reason, syncErr.Message)
		}
		return core.RejectedRetryInterval, nil
	}

	if core.IsStub(local) {
		return core.ReloadInterval, c.load(ctx, local)
	}
	if c.IsReady != nil && !c.IsReady(local) {
		return time.Second / 10, nil
	}

	in.Local = local
	in.Want = c.Translate(local, ns.Env())
	return Sync(ctx, ns, k, in)
}

// SyncedChannels implements core.Copier.
func (c *Copier[T]) SyncedChannels() []<-chan struct{} {
	return []<-chan struct{}{c.Local.Synced()}
}

// EnqueueLocal implements core.Copier. It also enqueues the Secrets that the objects reference.
func (c *Copier[T]) EnqueueLocal(ns *core.RemoteNamespace) {
	if !c.CopyAll && c.Overrides == nil && !ns.Pair.Grant(ns.Local).All[string(c.Kind)] {
		return
	}
	locals := c.Local.Index(cache.NamespaceIndex, ns.Local)
	for _, o := range locals {
		c.home.Queue.Add(ns.Pair.KeyFor(c.Kind, ns.Local, o.GetName()))
	}
	for _, name := range c.secretsOf(locals...) {
		c.home.Queue.Add(ns.Pair.KeyFor(core.KindSecret, ns.Local, name))
	}
}

// List returns the cached local objects, which may be stubs. The caller must not modify them.
func (c *Copier[T]) List() []T { return c.Local.List() }
