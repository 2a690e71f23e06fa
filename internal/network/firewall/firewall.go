//go:build linux

package firewall

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// Chain is a forward chain with the policy DROP.
type Chain struct {
	// Name identifies the chain in messages.
	Name string

	iptables string // the command that manages the chain; empty for a native nftables chain
	rules    ruleList
}

// Dropping returns the chains that do not accept new TCP connections from and to all of the links. Chains that only see
// IPv6 are ignored unless ipv6 is set. After an error, the result has the chains that could be read.
func Dropping(links []string, ipv6 bool) ([]Chain, error) {
	chains, nftErr := nftablesChains(ipv6)
	legacy, legacyErr := legacyChains()
	errs := []error{nftErr, legacyErr}
	var out []Chain
	for _, c := range append(chains, legacy...) {
		if ok, err := c.accepts(links); err != nil {
			errs = append(errs, fmt.Errorf("read chain %s: %w", c.Name, err))
		} else if !ok {
			out = append(out, c)
		}
	}

	return out, errors.Join(errs...)
}

// AcceptCommands returns shell commands that make the chain accept all links with the name prefix. The commands append,
// so that rules which enforce NetworkPolicies still come first.
func (c Chain) AcceptCommands(prefix string) []string {
	if c.iptables != "" {
		return []string{
			fmt.Sprintf("%s -A FORWARD -i %s+ -j ACCEPT", c.iptables, prefix),
			fmt.Sprintf("%s -A FORWARD -o %s+ -j ACCEPT", c.iptables, prefix),
		}
	}
	return []string{
		fmt.Sprintf(`nft 'add rule %s iifname "%s*" accept'`, c.Name, prefix),
		fmt.Sprintf(`nft 'add rule %s oifname "%s*" accept'`, c.Name, prefix),
	}
}

func (c Chain) accepts(links []string) (bool, error) {
	for _, link := range links {
		for _, p := range []packet{{in: link}, {out: link}} {
			if v, err := c.rules.evaluate(p); v != verdictAccept {
				return false, err
			}
		}
	}
	return true, nil
}

// packet is a TCP packet of which only the links are known. An empty name stands for any other link.
type packet struct{ in, out string }

type verdict int

const (
	verdictContinue verdict = iota
	verdictAccept
	verdictDrop
	verdictReturn
	verdictJump
	verdictGoto
)

// rule matches TCP packets by their links. A rule with any other condition is parsed as the zero value, which has no
// effect.
type rule struct {
	in, out string // prefixes of the NUL-padded link names
	verdict verdict
	target  ruleList // of a jump or goto
}

func (r rule) matches(p packet) bool {
	padding := strings.Repeat("\x00", unix.IFNAMSIZ)
	return strings.HasPrefix(p.in+padding, r.in) && strings.HasPrefix(p.out+padding, r.out)
}

// ruleList reads the rules of a chain on demand: a node can have thousands of chains that the packet never enters.
type ruleList func() ([]rule, error)

// evaluate returns verdictAccept, verdictDrop or verdictReturn. The kernel rejects loops between chains.
func (l ruleList) evaluate(p packet) (verdict, error) {
	rules, err := l()
	if err != nil {
		return verdictReturn, err
	}

	for _, r := range rules {
		switch {
		case r.verdict == verdictContinue || !r.matches(p):
		case r.verdict == verdictGoto:
			return r.target.evaluate(p)
		case r.verdict == verdictJump:
			if v, err := r.target.evaluate(p); err != nil || v != verdictReturn {
				return v, err
			}
		default:
			return r.verdict, nil
		}
	}

	return verdictReturn, nil
}
