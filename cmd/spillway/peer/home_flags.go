package peer

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// noEntries, as the value of a flag that adds to a list, first empties the list.
const noEntries = "none"

// homeFlags are the unparsed flags for what twins use at home outside the cluster, such as networks and DNS zones.
type homeFlags struct {
	networks, zones, mirrors []string
	openPods                 string
}

// additions are the entries that a flag adds to a list.
type additions[T any] struct {
	reset   bool
	entries []T
}

// homeOptions are the parsed homeFlags.
type homeOptions struct {
	networks additions[v1alpha1.HomeNetwork]
	zones    additions[string]
	mirrors  additions[v1alpha1.ImageMirror]
	openPods v1alpha1.OpenPods // empty means no change
}

func (f *homeFlags) register(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.networks, "home-network", nil, "add a network that twins reach through this cluster, as CIDR:PORTS, "+
		"for example 192.168.77.0/24:5432,8000-8100,53/udp (repeat it; none removes the earlier ones)")
	flags.StringSliceVar(&f.zones, "home-dns-zone", nil,
		"add a DNS zone that this cluster resolves for twins, for example corp.internal (repeat it; none removes the earlier ones)")
	flags.StringArrayVar(&f.mirrors, "image-mirror", nil, "add a registry prefix to rewrite in the images of twins, as PREFIX=REPLACEMENT, "+
		"for example registry.corp.internal=mirror.example.com/corp (repeat it; none removes the earlier ones)")
	flags.StringVar(&f.openPods, "open-pods", "",
		"pods that the provider reaches without a Service: Namespace or None (default: no change; for a new peering Namespace)")
}

func (f *homeFlags) parse() (o homeOptions, err error) {
	var networksErr, zonesErr, mirrorsErr error
	o.networks, networksErr = parseAdditions(f.networks, parseHomeNetwork)
	o.zones, zonesErr = parseAdditions(f.zones, parseZone)
	o.mirrors, mirrorsErr = parseAdditions(f.mirrors, parseMirror)

	for _, known := range []v1alpha1.OpenPods{v1alpha1.OpenPodsNamespace, v1alpha1.OpenPodsNone} {
		if strings.EqualFold(f.openPods, string(known)) {
			o.openPods = known
		}
	}

	if f.openPods != "" && o.openPods == "" {
		err = console.Usagef("Use Namespace or None.", "--open-pods %q is unknown", f.openPods)
	}

	borrow := &v1alpha1.Borrow{}
	o.applyTo(borrow)
	return o, cmp.Or(networksErr, zonesErr, mirrorsErr, err, checkHomeLimits(borrow))
}

func parseAdditions[T any](texts []string, parse func(string) (T, error)) (out additions[T], _ error) {
	for _, text := range texts {
		text = strings.TrimSpace(text)
		if text == noEntries {
			out.reset = true
			continue
		}

		entry, err := parse(text)
		if err != nil {
			return out, err
		}
		out.entries = append(out.entries, entry)
	}

	return out, nil
}

// parseHomeNetwork parses CIDR:PORTS or ADDRESS:PORTS. An IPv6 address without a prefix length is in brackets.
func parseHomeNetwork(text string) (n v1alpha1.HomeNetwork, _ error) {
	const example = "Give a CIDR or an address with its ports, such as 192.168.77.0/24:5432,8000-8100,53/udp."
	parts := regexp.MustCompile(`^(?:([0-9a-fA-F:.]+/\d+)|([0-9.]+)|\[([0-9a-fA-F:]+)\]):(.+)$`).FindStringSubmatch(text)
	if parts == nil {
		return n, console.Usagef(example, "--home-network %q is not of the form CIDR:PORTS", text)
	}

	cidr, err := netip.ParsePrefix(parts[1])
	if addr, addrErr := netip.ParseAddr(parts[2] + parts[3]); addrErr == nil {
		cidr = netip.PrefixFrom(addr, addr.BitLen())
		err = nil
	}
	switch {
	case err != nil:
		return n, console.Usagef(example, "--home-network %q has no valid CIDR", text)
	case cidr != cidr.Masked():
		return n, console.Usagef(fmt.Sprintf("Use %s for the network, or %s for the host.", cidr.Masked(), netip.PrefixFrom(cidr.Addr(), cidr.Addr().BitLen())),
			"--home-network %q has host bits", text)
	}

	if err := address.Check([]netip.Prefix{cidr}); err != nil {
		return n, console.Usagef("Declare only the unicast networks that twins need.", "--home-network %s",
			strings.TrimSuffix(err.Error(), ": "+address.ErrInvalidCIDR.Error()))
	}

	n.CIDR = cidr.String()
	for item := range strings.SplitSeq(parts[4], ",") {
		port, ok := parseNetworkPort(strings.TrimSpace(item))
		if !ok {
			return n, console.Usagef(example, "--home-network %q: %q is not a port from 1 to 65535 or a range, with an optional /tcp, /udp or /sctp", text, item)
		}
		n.Ports = append(n.Ports, port)
	}
	return n, nil
}

func parseNetworkPort(text string) (port v1alpha1.NetworkPort, ok bool) {
	numbers, protocol, _ := strings.Cut(strings.ToUpper(strings.TrimSuffix(strings.ToLower(text), "/tcp")), "/")
	from, to, isRange := strings.Cut(numbers, "-")
	first, err := strconv.ParseUint(from, 10, 16)
	port = v1alpha1.NetworkPort{Protocol: corev1.Protocol(protocol), Port: int32(first)}
	if isRange {
		last, lastErr := strconv.ParseUint(to, 10, 16)
		port.EndPort = int32(last)
		err = cmp.Or(err, lastErr)
	}

	validRange := first > 0 && (!isRange || port.EndPort >= port.Port)
	validProtocol := slices.Contains([]corev1.Protocol{"", corev1.ProtocolUDP, corev1.ProtocolSCTP}, port.Protocol)
	return port, err == nil && validRange && validProtocol
}

func parseZone(text string) (string, error) {
	zone := strings.TrimPrefix(strings.TrimSuffix(strings.ToLower(text), "."), "*.")
	if len(validation.IsDNS1123Subdomain(zone)) > 0 {
		return "", console.Usagef("Give a zone like corp.internal.", "--home-dns-zone %q is not a DNS name", text)
	}
	return zone, nil
}

func parseMirror(text string) (v1alpha1.ImageMirror, error) {
	prefix, replacement, _ := strings.Cut(text, "=")
	m := v1alpha1.ImageMirror{Prefix: strings.TrimSuffix(prefix, "/"), Replacement: strings.TrimSuffix(replacement, "/")}
	isPrefix := regexp.MustCompile(`^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$`).MatchString
	if !isPrefix(m.Prefix) || !isPrefix(m.Replacement) {
		return m, console.Usagef("Give two registries, each with an optional path and without a scheme or a tag, such as docker.io=mirror.example.com/hub.",
			"--image-mirror %q is not of the form PREFIX=REPLACEMENT", text)
	}
	return m, nil
}

// merge returns list with the additions. combine, given an entry of the list and an addition, returns their combination if
// they are for the same thing.
func (a additions[T]) merge(list []T, combine func(old, added T) (T, bool)) []T {
	if a.reset {
		list = nil
	}

	for _, added := range a.entries {
		if i := slices.IndexFunc(list, func(old T) bool {
			_, same := combine(old, added)
			return same
		}); i >= 0 {
			list[i], _ = combine(list[i], added)
		} else {
			list = append(list, added)
		}
	}

	return list
}

func (o homeOptions) applyTo(borrow *v1alpha1.Borrow) {
	borrow.OpenPods = cmp.Or(o.openPods, borrow.OpenPods)
	borrow.Networks = o.networks.merge(borrow.Networks, func(old, added v1alpha1.HomeNetwork) (v1alpha1.HomeNetwork, bool) {
		for _, port := range added.Ports {
			if !slices.Contains(old.Ports, port) {
				old.Ports = append(slices.Clip(old.Ports), port)
			}
		}
		return old, old.CIDR == added.CIDR
	})

	borrow.DNSZones = o.zones.merge(borrow.DNSZones, func(old, added string) (string, bool) { return old, old == added })
	borrow.ImageMirrors = o.mirrors.merge(borrow.ImageMirrors, func(old, added v1alpha1.ImageMirror) (v1alpha1.ImageMirror, bool) {
		return added, old.Prefix == added.Prefix
	})
}

func checkHomeLimits(borrow *v1alpha1.Borrow) error {
	ports := 0
	for _, n := range borrow.Networks {
		ports = max(ports, len(n.Ports))
	}

	for _, list := range []struct {
		what, advice string
		count, limit int
	}{
		{"networks", "Declare wider CIDRs.", len(borrow.Networks), v1alpha1.MaxHomeNetworks},
		{"ports of one network", "Declare ranges of ports.", ports, v1alpha1.MaxHomeNetworkPorts},
		{"DNS zones", "Declare a parent zone.", len(borrow.DNSZones), v1alpha1.MaxDNSZones},
		{"image mirrors", "Use shorter prefixes.", len(borrow.ImageMirrors), v1alpha1.MaxImageMirrors},
	} {
		if list.count > list.limit {
			return console.Usagef(list.advice, "%d %s exceed the limit of %d", list.count, list.what, list.limit)
		}
	}

	return nil
}
