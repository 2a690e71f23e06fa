//go:build linux

package names

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"
)

var errNoUpstream = errors.New("cluster DNS address is not known yet")

// maxUDPResponseSize is the largest upstream response over UDP, in bytes, if the client did not specify a size.
const maxUDPResponseSize = 4096

// udpAttempts is how often a query is sent over UDP, unless there are more upstream servers than that.
const udpAttempts = 3

// queryUpstream sends a query to the upstream servers in turn until one responds, the attempts are used up or ctx is
// cancelled. The caller owns the response.
func queryUpstream(ctx context.Context, upstream []netip.AddrPort, query *dns.Msg, tcp bool) (*dns.Msg, error) {
	if len(upstream) == 0 {
		return nil, errNoUpstream
	}

	client := dns.Client{Net: "udp", UDPSize: maxUDPResponseSize,
		Timeout: queryTimeout}
	attempts := max(udpAttempts, len(upstream))
	timeout := initialUDPTimeout
	if tcp {
		client.Net = "tcp"
		attempts = len(upstream)
		timeout = queryTimeout / 2
	}

	var lastErr error
	for i := range attempts {
		resp, err := queryServer(ctx, &client, upstream[i%len(upstream)], query, timeout)
		if err == nil {
			return resp, nil
		}
		lastErr = err
		if ctx.Err() != nil {
			break
		}
		timeout += timeout / 2
	}

	return nil, lastErr
}

func queryServer(ctx context.Context, client *dns.Client, server netip.AddrPort, query *dns.Msg, timeout time.Duration) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	conn, err := client.DialContext(ctx, server.String())
	if err != nil {
		return nil, fmt.Errorf("connect to DNS server %s: %w", server, err)
	}
	defer conn.Close()

	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // unblock the exchange
	defer stop()

	resp, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	if err != nil {
		return nil, fmt.Errorf("query DNS server %s: %w", server, err)
	}
	if !isResponseTo(resp, query) {
		return nil, fmt.Errorf("query DNS server %s: response does not match the query", server)
	}
	return resp, nil
}

func isResponseTo(resp, query *dns.Msg) bool {
	if !resp.Response || len(resp.Question) != 1 {
		return resp.Response && len(resp.Question) == 0 && resp.Rcode != dns.RcodeSuccess
	}
	a := resp.Question[0]
	q := query.Question[0]
	return a.Qtype == q.Qtype && a.Qclass == q.Qclass && strings.EqualFold(a.Name, q.Name)
}
