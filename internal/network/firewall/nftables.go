//go:build linux

package firewall

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

func nftablesChains(ipv6 bool) ([]Chain, error) {
	type family struct{ name, iptables string }
	families := map[nftables.TableFamily]family{nftables.TableFamilyINet: {"inet", ""}, nftables.TableFamilyIPv4: {"ip", "iptables"}}
	if ipv6 {
		families[nftables.TableFamilyIPv6] = family{"ip6", "ip6tables"}
	}

	conn := &nftables.Conn{}
	all, err := conn.ListChains()
	if err != nil {
		return nil, fmt.Errorf("list nftables chains: %w", err)
	}

	var out []Chain
	for _, c := range all {
		f, ok := families[c.Table.Family]
		isForward := c.Hooknum != nil && *c.Hooknum == *nftables.ChainHookForward
		dropsByDefault := c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop
		if !ok || !isForward || !dropsByDefault {
			continue
		}

		chain := Chain{Name: fmt.Sprintf("%s %s %s", f.name, c.Table.Name, c.Name), rules: nftablesRules(conn, c.Table, c.Name)}
		if f.iptables != "" && c.Table.Name == "filter" && c.Name == "FORWARD" {
			chain.Name = f.iptables + " FORWARD"
			chain.iptables = f.iptables
		}
		out = append(out, chain)
	}

	return out, nil
}

func nftablesRules(conn *nftables.Conn, table *nftables.Table, chain string) ruleList {
	return sync.OnceValues(func() ([]rule, error) {
		rules, err := conn.GetRules(table, &nftables.Chain{Name: chain})
		var out []rule
		for _, raw := range rules {
			r, target := parseExpressions(raw.Exprs)
			if target != "" {
				r.target = nftablesRules(conn, table, target)
			}
			out = append(out, r)
		}
		return out, err
	})
}

// parseExpressions returns a rule and the name of the chain that it jumps to, if any.
func parseExpressions(exprs []expr.Any) (r rule, target string) {
	const ipv4ProtocolOffset = 9
	var loaded expr.MetaKey
	for _, e := range exprs {
		understood := false
		switch e := e.(type) {
		case *expr.Counter, *expr.Log:
			understood = true
		case *expr.Match:
			understood = e.Name == "comment"
		case *expr.Meta:
			loaded = e.Key
			understood = true
		case *expr.Payload:
			loaded = expr.MetaKeyL4PROTO
			understood = e.Base == expr.PayloadBaseNetworkHeader && e.Offset == ipv4ProtocolOffset
		case *expr.Cmp:
			understood = e.Op == expr.CmpOpEq && r.addCondition(loaded, e.Data)
		case *expr.Verdict:
			r.verdict = map[expr.VerdictKind]verdict{
				expr.VerdictAccept: verdictAccept, expr.VerdictDrop: verdictDrop, expr.VerdictReturn: verdictReturn,
				expr.VerdictJump: verdictJump, expr.VerdictGoto: verdictGoto,
			}[e.Kind]
			return r, e.Chain
		}

		if !understood {
			break
		}
	}

	return rule{}, ""
}

// addCondition reports whether the rule can express that key equals value.
func (r *rule) addCondition(key expr.MetaKey, value []byte) bool {
	switch key {
	case expr.MetaKeyIIFNAME:
		r.in = string(value)
	case expr.MetaKeyOIFNAME:
		r.out = string(value)
	default:
		return key == expr.MetaKeyL4PROTO && bytes.Equal(value, []byte{unix.IPPROTO_TCP})
	}
	return true
}
