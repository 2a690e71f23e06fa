package footprint

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// addLinks parses `ip -j -d link show`. It ignores carrier state, which for a bridge depends on its pods, and MAC
// addresses, which are random.
func (f Footprint) addLinks(text string) error {
	var all []struct {
		Name   string   `json:"ifname"`
		Flags  []string `json:"flags"`
		MTU    int      `json:"mtu"`
		Master string   `json:"master"`
		Info   struct {
			Kind string          `json:"info_kind"`
			Data json.RawMessage `json:"info_data"`
		} `json:"linkinfo"`
	}

	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return err
	}

	for _, l := range all {
		attrs := []string{fmt.Sprintf("mtu %d", l.MTU)}
		if slices.Contains(l.Flags, "UP") {
			attrs = append(attrs, "up")
		}
		if l.Info.Kind != "" {
			attrs = append(attrs, "kind "+l.Info.Kind)
		}
		if l.Master != "" {
			attrs = append(attrs, "master "+l.Master)
		}
		f.add("link "+l.Name, attrs...)
	}

	return nil
}

// addAddresses parses `ip -j address show`. It ignores IPv6 link-local addresses, which the kernel assigns.
func (f Footprint) addAddresses(text string) error {
	var all []struct {
		Name  string `json:"ifname"`
		Addrs []struct {
			Local  string `json:"local"`
			Length int    `json:"prefixlen"`
			Scope  string `json:"scope"`
		} `json:"addr_info"`
	}

	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return err
	}

	for _, l := range all {
		for _, a := range l.Addrs {
			if a.Scope != "link" || !strings.HasPrefix(a.Local, "fe80:") {
				f.add(fmt.Sprintf("address %s %s/%d", l.Name, a.Local, a.Length), "scope "+a.Scope)
			}
		}
	}
	return nil
}

// routeParser returns a parser for lines of `ip route show table all`. It ignores link-local and multicast routes,
// which the kernel adds when a link gets an address or carrier.
func (f Footprint) routeParser(family string) func(string) {
	return func(line string) {
		var fields []string
		skip := 0
		for _, field := range strings.Fields(line) {
			switch {
			case skip > 0:
				skip--
			case field == "linkdown", field == "dead", field == `\`:
			case field == "expires", field == "error":
				skip = 1
			default:
				fields = append(fields, field)
			}
		}

		if slices.ContainsFunc(fields, isLinkLocalOrMulticast) {
			return
		}
		f.add("route " + family + " " + strings.Join(fields, " "))
	}
}

func isLinkLocalOrMulticast(field string) bool {
	return strings.HasPrefix(field, "fe80:") || strings.HasPrefix(field, "ff00:")
}

// addRuleset parses `nft -s list ruleset` into one item per table, chain, set or map. The order of elements is ignored.
func (f Footprint) addRuleset(text string) error {
	table := ""
	block := ""
	elements := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case elements != "":
			elements += " " + line
		case strings.HasPrefix(line, "elements = {"):
			elements = line
		case table == "" && strings.HasSuffix(line, "{"):
			table = "nft " + strings.TrimSuffix(line, " {")
			f.add(table)
		case block == "" && strings.HasSuffix(line, "{"):
			block = table + " " + strings.TrimSuffix(line, " {")
			f.add(block)
		case line == "}" && block != "":
			block = ""
		case line == "}":
			table = ""
		default:
			f.add(cmp.Or(block, table), line)
		}

		if strings.HasSuffix(elements, "}") {
			f.addElements(block, elements)
			elements = ""
		}
	}

	if table != "" {
		return fmt.Errorf("%s is not terminated", table)
	}
	return nil
}

// addElements records the elements of a set, unless the set has the timeout flag.
func (f Footprint) addElements(block, text string) {
	if slices.ContainsFunc(f[block],
		func(line string) bool { return strings.HasPrefix(line, "flags ") && strings.Contains(line, "timeout") }) {
		return
	}
	text = strings.TrimSuffix(strings.TrimPrefix(text, "elements = {"), "}")
	for element := range strings.SplitSeq(text, ",") {
		element, _, _ = strings.Cut(strings.TrimSpace(element), " expires ")
		f.add(block, "element "+element)
	}
}
