//go:build linux

package endpoint

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
)

const (
	// While a path is down, its host names are resolved every resolveInterval, or resolveRetryInterval after an error.
	resolveInterval      = 30 * time.Second
	resolveRetryInterval = 3 * time.Second
	lookupTimeout        = 5 * time.Second
)

// hostEntry caches the addresses of a host name.
type hostEntry struct {
	addrs   []netip.Addr // from the last successful lookup
	next    time.Time    // when to resolve again, if a path is down
	running bool
	failing bool // the error has been logged
}

// splitHostPort parses HOST:PORT.
func splitHostPort(name string) (host string, port uint16, ok bool) {
	host, text, err := net.SplitHostPort(name)
	if err != nil || host == "" {
		return "", 0, false
	}
	n, err := strconv.ParseUint(text, 10, 16)
	return host, uint16(n), err == nil && n != 0
}

// targetsLocked returns the known addresses of UDP candidates. hasUDP is true if any candidate is well-formed, resolved
// or not.
func (c *Chooser) targetsLocked(names []string) (targets []target, hasUDP bool) {
	for _, name := range names {
		host, port, ok := splitHostPort(name)
		if !ok {
			continue
		}

		hasUDP = true
		var addrs []netip.Addr
		if a, err := netip.ParseAddr(host); err == nil {
			addrs = []netip.Addr{a}
		} else if l := c.hosts[host]; l != nil {
			addrs = l.addrs
		}

		for _, a := range addrs {
			t := target{name, netip.AddrPortFrom(a.Unmap(), port)}
			if !c.isForbidden(a) && !slices.ContainsFunc(targets, func(o target) bool { return o.addr == t.addr }) {
				targets = append(targets, t)
			}
		}
	}

	return targets, hasUDP
}

// resolveLocked starts the lookups that are due for paths that are down or unresolved, and returns when the next is
// due, or zero. It evicts host names that no path uses.
func (c *Chooser) resolveLocked(ctx context.Context, r *runner, now time.Time) time.Time {
	var next time.Time
	used := map[string]bool{}
	for _, e := range c.entries {
		for _, host := range hostNames(e.candidates.UDP) {
			used[host] = true
			l := c.hostEntryLocked(host)
			working := e.state.up && len(l.addrs) > 0

			switch {
			case l.running || working: // no lookup is needed
			case !now.Before(l.next):
				l.running = true
				r.wg.Go(func() { c.resolveHost(ctx, host) })
			case next.IsZero() || l.next.Before(next):
				next = l.next
			}
		}
	}

	maps.DeleteFunc(c.hosts, func(host string, l *hostEntry) bool { return !used[host] && !l.running })
	return next
}

// hostNames returns the hosts of the well-formed candidates that have a DNS name instead of an IP address.
func hostNames(candidates []string) []string {
	var hosts []string
	for _, name := range candidates {
		host, _, ok := splitHostPort(name)
		if !ok {
			continue
		}
		if _, err := netip.ParseAddr(host); err != nil {
			hosts = append(hosts, host)
		}
	}

	return hosts
}

// hostEntryLocked returns the cache entry of a host name, and creates it if it is missing.
func (c *Chooser) hostEntryLocked(host string) *hostEntry {
	if c.hosts[host] == nil {
		c.hosts[host] = &hostEntry{}
	}
	return c.hosts[host]
}

// resolveHost performs one lookup of a host name and updates the paths that use it.
func (c *Chooser) resolveHost(ctx context.Context, host string) {
	lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	addrs, err := net.DefaultResolver.LookupNetIP(lookupCtx, "ip", host)
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	l := c.hosts[host]
	if l == nil || ctx.Err() != nil {
		return
	}

	l.running = false
	l.next = now.Add(resolveInterval)
	if err != nil {
		l.next = now.Add(resolveRetryInterval)
		if !l.failing {
			c.opts.Log.Warn("failed to resolve peer endpoint", zap.String("host", host), zap.Error(err))
		}
	} else {
		if i := slices.IndexFunc(addrs, c.isForbidden); i >= 0 && !slices.Contains(l.addrs, addrs[i]) {
			c.opts.Log.Warn("ignoring an address of a peer endpoint that belongs to this node or cluster", zap.String("host", host),
				zap.Stringer("address", addrs[i]))
		}
		l.addrs = addrs
	}

	l.failing = err != nil
	for _, e := range c.entries {
		if slices.ContainsFunc(e.candidates.UDP, func(name string) bool {
			h, _, _ := splitHostPort(name)
			return h == host
		}) {
			c.updateCandidatesLocked(now, e)
		}
	}
	c.enqueue()
}
