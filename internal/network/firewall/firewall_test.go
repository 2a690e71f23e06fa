//go:build linux && privileged

//suite:needs presubmit cores=0.2 memory=1GiB takes=5s
package firewall

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// enterNamespace moves the test and the commands that it runs into a new network namespace.
func enterNamespace(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("iptables-legacy"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and iptables: run make prerequisites")
	}
	runtime.LockOSThread() // never unlocked, so that the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, script string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// check sets up a firewall, and verifies how many chains are reported and that their commands fix them.
func check(t *testing.T, script string, ipv6 bool, want int) {
	t.Helper()
	enterNamespace(t)
	run(t, script)
	links := []string{"ours0", "ours-vx"}

	chains, err := Dropping(links, ipv6)
	if err != nil || len(chains) != want {
		t.Fatalf("got %+v, %v; want %d chains", chains, err, want)
	}

	for _, c := range chains {
		run(t, strings.Join(c.AcceptCommands("ours"), "\n"))
	}

	if chains, err := Dropping(links, ipv6); err != nil || len(chains) > 0 {
		t.Errorf("after the commands: got %+v, %v; want none", chains, err)
	}
}

func TestDropping_IPTables(t *testing.T) {
	for name, row := range map[string]struct {
		rules string
		want  int
	}{
		"no rules":               {"-F", 1},
		"only INPUT drops":       {"-P FORWARD ACCEPT; -P INPUT DROP", 0},
		"Docker's rules":         {"-N USER; -A USER -j RETURN; -A FORWARD -j USER; -A FORWARD -i docker0 ! -o docker0 -j ACCEPT", 1},
		"only the pod CIDR":      {"-A FORWARD -s 10.1.0.0/16 -j ACCEPT; -A FORWARD -d 10.1.0.0/16 -j ACCEPT", 1},
		"only known connections": {"-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT; -A FORWARD -m mark --mark 1 -j ACCEPT", 1},
		"only one direction":     {"-A FORWARD -i ours+ -j ACCEPT", 1},
		"only one link":          {"-A FORWARD -i ours0 -j ACCEPT; -A FORWARD -o ours0 -j ACCEPT", 1},
		"a name is no prefix":    {"-A FORWARD -i ours -j ACCEPT; -A FORWARD -o ours -j ACCEPT", 1},
		"all other links":        {"-A FORWARD ! -i ours+ -j ACCEPT; -A FORWARD -o ours+ -j ACCEPT", 1},
		"only ICMP and one port": {"-A FORWARD -p icmp -j ACCEPT; -A FORWARD -p tcp --dport 80 -j ACCEPT", 1},
		"counting and logging":   {"-A FORWARD; -A FORWARD -j LOG", 1},
		"accepted after RETURN":  {"-N USER; -A USER -j RETURN; -A USER -j ACCEPT; -A FORWARD -j USER", 1},
		"each protocol":          {"-A FORWARD -p udp -j ACCEPT; -A FORWARD -p tcp -j ACCEPT", 0},
		"links by name":          {"-A FORWARD -i ours0 -j ACCEPT; -A FORWARD -i ours-vx -j ACCEPT; -A FORWARD -o ou+ -j ACCEPT", 0},
		"after a jump":           {"-N USER; -A FORWARD -j USER; -A USER -i ours+ -m comment --comment x -j ACCEPT; -A USER -o ours+ -j ACCEPT", 0},
		"after a goto":           {"-N USER; -A FORWARD -g USER; -A USER -j ACCEPT", 0},
	} {
		for _, command := range []string{"iptables-nft", "iptables-legacy"} {
			t.Run(command+"/"+name, func(t *testing.T) {
				check(t, command+strings.ReplaceAll(" -P FORWARD DROP; "+row.rules, ";", "; "+command), false, row.want)
			})
		}
	}
}

func TestDropping_Tables(t *testing.T) {
	const native = "nft 'add table inet host; add chain inet host routed { type filter hook forward priority 0; policy drop; }; " +
		"add rule inet host routed ct state vmap { established : accept, invalid : drop }'"
	for name, row := range map[string]struct {
		script string
		ipv6   bool
		want   int
	}{
		"native nftables": {native, false, 1},
		"all backends":    {native + "; iptables-nft -P FORWARD DROP; iptables-legacy -P FORWARD DROP", false, 3},
		"IPv6 is used":    {"ip6tables-nft -P FORWARD DROP", true, 1},
		"IPv6 is unused":  {"ip6tables-nft -P FORWARD DROP", false, 0},
	} {
		t.Run(name, func(t *testing.T) { check(t, row.script, row.ipv6, row.want) })
	}
}

func TestDropping_CreatesNoTable(t *testing.T) {
	check(t, "true", true, 0)
	if got := run(t, "iptables-legacy-save; nft list tables"); got != "" {
		t.Errorf("got tables:\n%s", got)
	}
}
