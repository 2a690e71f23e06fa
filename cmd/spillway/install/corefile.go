package install

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/peering/clusterset"
)

// directive is a line of a Corefile with the block that it opens: a server block, a plugin, or an option of a plugin.
type directive struct {
	words []string // name and arguments, or the addresses of a server block
	block directives
}

type directives []directive

// corefileWords splits a line and drops its comment.
func corefileWords(line string) []string {
	line, _, _ = strings.Cut(line, "#")
	return strings.Fields(line)
}

// parseCorefile parses the conventional layout, in which "{" ends a line and "}" has its own. It returns nil for any
// other layout.
func parseCorefile(text string) directives {
	var root directive
	open := []*directive{&root}
	for line := range strings.Lines(text) {
		words := corefileWords(line)
		if len(words) == 0 {
			continue
		}
		if len(open) > 1 && slices.Equal(words, []string{"}"}) {
			open = open[:len(open)-1]
			continue
		}

		opens := words[len(words)-1] == "{"
		if opens {
			words = words[:len(words)-1]
		}
		if len(words) == 0 || slices.Contains(words, "{") || slices.Contains(words, "}") {
			return nil
		}

		parent := open[len(open)-1]
		parent.block = append(parent.block, directive{words: words})
		if opens {
			open = append(open, &parent.block[len(parent.block)-1])
		}
	}

	if len(open) > 1 {
		return nil
	}
	return root.block
}

// get returns the first directive with a name, or the zero value.
func (ds directives) get(name string) directive {
	for _, d := range ds {
		if d.words[0] == name {
			return d
		}
	}
	return directive{}
}

func (ds directives) has(name string) bool { return ds.get(name).words != nil }

// address returns the first zone and port of a server block. Both are empty for a snippet, or a protocol other than
// plain DNS.
func (d directive) address() (zone, port string) {
	address := strings.TrimSuffix(strings.TrimPrefix(d.words[0], "dns://"), ",")
	if strings.Contains(address, "://") || strings.HasPrefix(address, "(") {
		return "", ""
	}
	zone, port, _ = strings.Cut(address, ":")
	return cmp.Or(strings.TrimSuffix(zone, "."), "."), port
}

// mentionsClusterset reports whether a configuration names the zone outside of comments. CoreDNS does not start if a
// zone is defined twice.
func mentionsClusterset(text string) bool {
	for line := range strings.Lines(strings.ToLower(text)) {
		if strings.Contains(strings.Join(corefileWords(line), " "), clusterset.Domain) {
			return true
		}
	}
	return false
}

// clustersetBlock returns a server block for the zone that listens where sibling does. Another port or address may be
// taken or privileged.
func clustersetBlock(sibling directive, plugin string, options ...string) string {
	_, port := sibling.address()
	var b strings.Builder
	fmt.Fprintf(&b, "%s {\n    errors\n", strings.TrimSuffix(clusterset.Domain+":"+port, ":"))
	write := func(plugin string, options []string) {
		if len(options) > 0 {
			plugin += " {\n        " + strings.Join(options, "\n        ") + "\n    }"
		}
		fmt.Fprintf(&b, "    %s\n", plugin)
	}

	for _, d := range sibling.block {
		if d.words[0] == "bind" {
			write(d.String(), d.options())
		}
	}

	write(plugin, options)
	return b.String() + "}\n"
}

func (d directive) String() string { return strings.Join(d.words, " ") }

func (d directive) options() (lines []string) {
	for _, option := range d.block {
		lines = append(lines, option.String())
	}
	return lines
}

// withoutSharedMulticluster removes the zone and the option multicluster from each kubernetes plugin that also serves
// other zones. It works line by line, so that the layout of the rest of the file does not matter.
func withoutSharedMulticluster(corefile string) string {
	zoneArgument := regexp.MustCompile(`[ \t]+` + regexp.QuoteMeta(clusterset.Domain) + `([ \t])`)
	var lines []string
	plugin := -1 // index in lines of the enclosing plugin, if it is shared
	for line := range strings.Lines(corefile) {
		words := corefileWords(line)
		switch {
		case len(words) > 3 && words[0] == "kubernetes" && slices.Contains(words, clusterset.Domain):
			plugin = len(lines)
		case slices.Contains(words, "}"):
			plugin = -1
		case plugin >= 0 && slices.Equal(words, []string{"multicluster", clusterset.Domain}):
			lines[plugin] = zoneArgument.ReplaceAllString(lines[plugin], "$1")
			continue
		}
		lines = append(lines, line)
	}

	return strings.Join(lines, "")
}

// requiresServiceImports reports whether CoreDNS depends on listing ServiceImports for more than the zone of exported
// Services. The only safe place for the option multicluster is a server block for that zone alone, without the plugin
// ready.
func requiresServiceImports(corefile string) bool {
	uses := 0
	for line := range strings.Lines(corefile) {
		if slices.Contains(corefileWords(line), "multicluster") {
			uses++
		}
	}

	for _, server := range parseCorefile(corefile) {
		zone, _ := server.address()
		isolated := zone == clusterset.Domain && len(server.words) == 1 && !server.block.has("ready") && !server.block.has("import")
		if isolated && server.block.get("kubernetes").block.has("multicluster") {
			uses--
		}
	}
	return uses > 0
}
