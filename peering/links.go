package peering

import (
	"context"
	"time"

	"github.com/spillway-dev/spillway/peering/internal/credential"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// credentialRetryInterval is how often a missing or rejected credential is read again.
const credentialRetryInterval = 2 * time.Second

// ensureLink returns the link of a Peering. It recreates the link if spec.api or the peer's CA has changed, if an
// invitation was redeemed, or if the peer rejects the credential and the Secrets have something else to try. A link is
// created even without a credential: it reports that error, and the peer is treated as unreachable.
func (c *Controller) ensureLink(ctx context.Context, p *v1alpha1.Peering) (*link.Link, error) {
	l := c.links[p.Name]
	var current credential.State
	if l != nil {
		current = c.credentials[p.Name].State()
	}

	same := l != nil && !current.Outdated && l.Same(current.Secrets.Endpoint(p.Spec.API))
	if same && !l.Refused() {
		return l, nil
	}

	secrets, err := credential.Load(ctx, c.cfg.Client.CoreV1(), p)
	if l != nil && (err != nil || secrets.IsEmpty() || (same && secrets.SameAccess(current.Secrets))) {
		c.queue.AddAfter(p.Name, credentialRetryInterval)
		return l, nil // no better credential is available
	}
	if err != nil {
		return nil, err
	}

	c.closeLink(p.Name)
	onChange := func() { c.queue.Add(p.Name) }
	target := &v1alpha1.Peering{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
	target.Spec.API = secrets.Endpoint(p.Spec.API)
	if l, err = link.DialWithCredentials(c.ctx, target, secrets.Credentials(), c.cfg.Log, onChange); err != nil {
		return nil, err
	}

	c.links[p.Name] = l
	c.credentials[p.Name] = credential.Start(c.ctx, credential.Config{
		Local: c.cfg.Client.CoreV1(), Remote: l.Client.CoreV1(), Link: l, ClusterID: c.cfg.ClusterID,
		Peering: p, Secrets: secrets, OnChange: onChange, Log: c.cfg.Log,
	})
	return l, nil
}

// remotePeering returns the provider's Peering for this cluster, or nil while it is unknown.
func (c *Controller) remotePeering(name string) *v1alpha1.Peering {
	if l := c.links[name]; l != nil {
		return l.State().Remote
	}
	return nil
}

func (c *Controller) closeLink(name string) {
	if l := c.links[name]; l != nil {
		c.credentials[name].Stop()
		l.Close()
		delete(c.links, name)
		delete(c.credentials, name)
	}
}
