package footprint

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Command returns a command that runs as root in all namespaces of a node, see realnode.Nodes.Command.
type Command func(ctx context.Context, args ...string) (*exec.Cmd, error)

// sectionPrefix starts a section of the script's output.
const sectionPrefix = "### "

// script prints the state of a node. A section is empty if it does not apply, and unreadable entries are omitted.
const script = `
section() { echo "` + sectionPrefix + `$1"; }
section links; ip -j -d link show
section addresses; ip -j address show
section routes4; ip -o -4 route show table all
section routes6; ip -o -6 route show table all
section rules4; ip -4 rule show
section rules6; ip -6 rule show
section neighbours; ip neigh show nud permanent
section forwarding; bridge fdb show 2>/dev/null
section nftables; nft -s list ruleset
section settings; grep -r -s . /proc/sys/net
section mounts; cat /proc/self/mountinfo
section listening; ss -H -l -n -t -u -p
section files; for d in /etc /run /opt/cni /var/lib/spillway /var/lib/cni /etc/cni; do find $d -xdev -printf '%y %m %p %l\n' 2>/dev/null; done
section contents; find /etc /var/lib/spillway -xdev -type f -exec sha256sum {} + 2>/dev/null
section processes
for p in /proc/[0-9]*; do
	[ "$(readlink $p/ns/mnt)" = "$(readlink /proc/self/ns/mnt)" ] || continue
	[ "${p#/proc/}" = $$ ] || tr '\0' ' ' 2>/dev/null <$p/cmdline && echo
done
`

// SnapshotNode snapshots a node: links (including WireGuard devices), addresses, routes, rules, nftables, network
// sysctls, mounts, processes, listening ports, and the files in /etc, /run and the directories of Spillway and CNI.
func SnapshotNode(ctx context.Context, command Command) (Footprint, error) {
	cmd, err := command(ctx, "sh", "-c", script)
	if err != nil {
		return nil, err
	}

	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("inspect node: %w: %s", err, stderr.String())
	}
	return parseNode(string(out))
}

// parseNode parses the output of script.
func parseNode(text string) (Footprint, error) {
	f := Footprint{}
	lineParsers := map[string]func(line string){
		"routes4": f.routeParser("-4"), "routes6": f.routeParser("-6"), "rules4": f.verbatimParser("rule -4"),
		"rules6":     f.verbatimParser("rule -6"),
		"neighbours": f.verbatimParser("neighbour"), "forwarding": f.verbatimParser("fdb"), "settings": f.addSysctl, "mounts": f.addMount,
		"listening": f.addPort, "files": f.addFile, "contents": f.addChecksum, "processes": f.addProcess,
	}

	sectionParsers := map[string]func(text string) error{"links": f.addLinks, "addresses": f.addAddresses, "nftables": f.addRuleset}
	for _, section := range strings.Split("\n"+text, "\n"+sectionPrefix)[1:] {
		name, body, _ := strings.Cut(section, "\n")
		if read := sectionParsers[name]; read != nil {
			if err := read(body); err != nil {
				return nil, fmt.Errorf("read %s of a node: %w", name, err)
			}
			continue
		}

		read := lineParsers[name]
		if read == nil {
			return nil, fmt.Errorf("parse node state: unknown section %q", name)
		}

		for line := range strings.Lines(body) {
			line = strings.TrimSpace(line)
			if line != "" {
				read(line)
			}
		}
	}

	return f, nil
}

// verbatimParser returns a parser that records each line as an item, with whitespace normalized.
func (f Footprint) verbatimParser(kind string) func(string) {
	return func(line string) { f.add(kind + " " + strings.Join(strings.Fields(line), " ")) }
}

// addSysctl parses a FILE:VALUE line from /proc/sys/net. It ignores the conntrack counter.
func (f Footprint) addSysctl(line string) {
	file, value, _ := strings.Cut(line, ":")
	if strings.HasSuffix(file, "/nf_conntrack_count") {
		return
	}

	file = strings.TrimPrefix(file, "/proc/sys/")
	// Per-link sysctls (net/ipv4/conf/LINK/NAME) come and go with the link, so they form one item.
	if parts := strings.SplitN(file, "/", 5); len(parts) == 5 {
		f.add("settings of "+parts[3], fmt.Sprintf("%s %s %s = %s", parts[1], parts[2], parts[4], value))
		return
	}
	f.add("setting "+file, value)
}

// addMount parses a line of mountinfo. It ignores mount IDs and device numbers, which are arbitrary.
func (f Footprint) addMount(line string) {
	first, last, _ := strings.Cut(line, " - ")
	fields := strings.Fields(first)
	rest := strings.Fields(last)
	if len(fields) < 5 || len(rest) < 2 {
		return
	}
	f.add("mount "+fields[4], rest[0]+" "+rest[1]+" "+fields[3])
}

// addPort parses a line of ss. It records the listening program without its PID.
func (f Footprint) addPort(line string) {
	fields := strings.Fields(line)
	if len(fields) < 5 {
		return
	}

	program := "the kernel"
	if len(fields) > 6 {
		if parts := strings.Split(fields[6], `"`); len(parts) > 1 {
			program = parts[1]
		}
	}
	f.add("port "+fields[0]+" "+fields[4], program)
}

// addFile parses TYPE MODE PATH [TARGET]. Contents under /run and /var/lib/cni are runtime state and are not compared.
func (f Footprint) addFile(line string) {
	fields := strings.Fields(line)
	if len(fields) < 3 {
		return
	}
	attrs := fields[0] + " " + fields[1]
	if len(fields) > 3 {
		attrs += " → " + fields[len(fields)-1]
	}
	f.add("file "+fields[2], attrs)
}

// addChecksum parses a line of sha256sum.
func (f Footprint) addChecksum(line string) {
	if sum, file, ok := strings.Cut(line, "  "); ok {
		f.add("file "+file, "contents "+sum[:min(12, len(sum))])
	}
}

// addProcess records a command line. It ignores the commands that run script itself.
func (f Footprint) addProcess(line string) {
	program, _, _ := strings.Cut(line, " ")
	switch program[strings.LastIndexByte(program, '/')+1:] {
	case "sh", "tr", "readlink", "runc", "nsenter", "xtables-nft-multi":
		return
	}
	f.add("process " + line)
}
