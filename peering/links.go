package peering

import (
	"context"
	"errors"
	"time"

	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// credentialRetryInterval is how often a missing or rejected credential is read again.
const credentialRetryInterval = 2 * time.Second

// ensureLink returns the link of a Peering. It recreates the link if spec.api has changed, or if the peer rejects the
// credential and a different one is available. A link is created even without a credential: it reports that error, and
// the peer is treated as unreachable.
func (c *Controller) ensureLink(ctx context.Context, p *v1alpha1.Peering) (*link.Link, error) {
	l := c.links[p.Name]
	same := l != nil && l.Same(p.Spec.API)
	if same && !l.Refused() {
		return l, nil
	}
	credential, err := link.RenewalToken(ctx, c.cfg.Client, p.Spec.API)
	missing := errors.Is(err, link.ErrCredentialMissing)
	if missing || same && credential == l.Renewal {
		c.queue.AddAfter(p.Name, credentialRetryInterval)
	}
	if l != nil && (err != nil || same && credential == l.Renewal) {
		return l, nil // no better credential is available
	}
	if err != nil && !missing {
		return nil, err
	}
	c.closeLink(p.Name)
	if l, err = link.Dial(c.ctx, p, credential, c.cfg.Log, func() { c.queue.Add(p.Name) }); err != nil {
		return nil, err
	}
	c.links[p.Name] = l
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
		l.Close()
		delete(c.links, name)
	}
}
