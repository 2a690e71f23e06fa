package archtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/spillway-dev/spillway"

// room is a part of the house. Its packages may import each other, and those of the rooms in mayImport.
type room struct {
	path      string // of the folder; the packages below it belong to it unless another room is closer
	mayImport []string
	why       string // said when an arrow is not in mayImport
}

// rooms is the import table. An arrow that is not here does not exist.
func rooms() []room {
	return []room{
		{"cmd/spillway", []string{"internal/podaffinity", "internal/volumes", "internal/reachability", "internal/residency", "cmd/spillway/console", "cmd/spillway/cluster", "cmd/spillway/peerings", "cmd/spillway/exchanged", "peering/v1alpha1", "peering/clusterset", "peering/policy", "peering/podnet", "provider/placement", "provider/placement/migration", "reflector/translate", "tunnel/report", "internal/address", "internal/netbench", "charts", "internal/eviction", "internal/version", "internal/clidoc"},
			"the command for people only writes and reads the kinds of spillway.dev, so that everything works without it"},
		{"cmd/spillway/console", nil,
			"console is how commands talk; it knows no cluster"},
		{"cmd/spillway/cluster", []string{"cmd/spillway/console", "peering/v1alpha1", "internal/version"},
			"cluster is how commands reach one; what a Peering means is known above it"},
		{"cmd/spillway/peerings", []string{"internal/volumes", "internal/residency", "cmd/spillway/console", "cmd/spillway/cluster", "peering/v1alpha1", "peering/policy"},
			"peerings says what a Peering means to all commands, and knows none of them"},
		{"cmd/spillway/exchanged", []string{"cmd/spillway/console", "cmd/spillway/cluster", "peering/clusterset", "peering/v1alpha1"},
			"exchanged says what exported Services are called to all commands, and knows none of them"},
		{"cmd/spillwayd", []string{"internal/residency", "provider", "provider/placement", "provider/placer", "provider/logs", "peering", "peering/clusterset", "peering/network", "peering/offload", "peering/ready", "peering/v1alpha1", "tunnel", "tunnel/report", "internal/netbench", "internal/address",
			"internal/version", "internal/serverclock", "internal/metrics", "internal/tracing", "internal/clidoc", "internal/recovery", "internal/httpserver"},
			"cmd/spillwayd wires the parts together and decides nothing about pods or kinds itself"},
		{"peering/policy", []string{"internal/podaffinity", "internal/volumes", "peering/v1alpha1", "internal/residency", "reflector/translate"},
			"policy is pure: OffloadPolicies in, what they mean for a pod out"},
		{"peering/network", []string{"peering/v1alpha1", "internal/address"},
			"network is pure: what clusters say of their addresses in, aliases and keys out"},
		{"peering/link", []string{"peering/network", "peering/v1alpha1", "internal/informer", "internal/metrics", "internal/tracing"},
			"link reaches one peer; what follows from how that peer is, peering decides"},
		{"peering/podnet", []string{"peering/v1alpha1", "internal/informer", "internal/address"},
			"podnet finds where pods are; what follows for the networks, others decide"},
		{"peering/tenant", []string{"peering/network", "peering/podnet", "peering/v1alpha1", "internal/informer", "internal/metrics", "internal/fairqueue"},
			"tenant makes what a consumer needs here; it has no way to the consumer"},
		{"peering/offload", []string{"internal/volumes", "internal/residency", "peering/policy", "peering/v1alpha1", "internal/informer", "internal/eviction"},
			"offload looks after policies; it knows a peer by the labels of its virtual node alone"},
		{"peering/clusterset", []string{"internal/residency", "peering/v1alpha1"},
			"clusterset is pure: what clusters export in, what follows in one of them out"},
		{"peering/exchange", []string{"internal/residency", "peering/clusterset", "peering/v1alpha1", "internal/informer", "internal/address", "internal/fairqueue"},
			"exchange keeps what clusters export to each other; how a peer is reached is handed to it"},
		{"peering/ready", []string{"peering/clusterset", "peering/v1alpha1", "internal/informer"},
			"ready says which Services can answer here; who asks, and how he is served, is known above it"},
		{"peering", []string{"internal/volumes", "internal/residency", "peering/clusterset", "peering/exchange", "peering/network", "peering/podnet", "peering/link", "peering/tenant", "peering/offload", "peering/policy", "peering/v1alpha1",
			"internal/informer", "internal/address", "internal/metrics", "internal/exposition", "internal/httpserver"},
			"peering knows whether a cluster is usable, and neither nodes nor pods nor the tunnel"},
		{"peering/v1alpha1", nil,
			"the types are what others stand on; they know nothing of the code that reads them"},
		{"provider", []string{"internal/residency", "reflector", "internal/informer", "internal/address", "internal/exposition", "internal/metrics", "internal/tracing", "internal/httpserver"},
			"provider shows a peer as Nodes and leaves twins to reflector; what it needs of a Peering is handed to it"},
		{"provider/placement", []string{"internal/podaffinity", "internal/volumes", "peering/v1alpha1"},
			"placement decides where pods go from the kinds of spillway.dev alone"},
		{"provider/placement/migration", []string{"internal/volumes", "internal/reachability", "provider/placement", "peering/v1alpha1", "reflector/translate"},
			"migration judges and advances Migrations from the kinds of spillway.dev alone, and asks translate what goes along"},
		{"provider/placer", []string{"internal/podaffinity", "internal/volumes", "internal/reachability", "reflector/translate", "provider/placement", "provider/placement/migration", "peering/v1alpha1", "peering/policy", "internal/informer", "internal/eviction", "internal/metrics"},
			"placer gathers what placement decides on, and applies it; it knows neither peers' API servers nor twins"},
		{"provider/logs", []string{"reflector", "internal/informer", "internal/metrics"},
			"logs reads what pods on virtual nodes write, through home's API server; it knows neither peers nor twins"},
		{"reflector", []string{"internal/residency", "reflector/translate", "internal/informer", "internal/address", "internal/serverclock", "internal/eviction", "internal/metrics", "internal/fairqueue", "internal/tracing"},
			"reflector keeps twins equal; it knows no kind of spillway.dev and not why a pod is on a node"},
		{"reflector/translate", nil,
			"translate is pure: local object in, twin out. What it needs is an argument"},
		{"tunnel/report", nil,
			"report is what an agent says of itself, for the agent and for those who read it"},
		{"tunnel", []string{"tunnel/report", "internal/address", "internal/firewall", "internal/recovery"},
			"tunnel turns wanted peers, routes and translations into kernel state and knows nothing else"},
		{"internal/informer", nil,
			"live is a cache of one watch and knows nothing of what the objects mean"},
		{"internal/residency", []string{"peering/v1alpha1"},
			"residency is pure: it decides what may be in a peer, for the controller and the CLI alike"},
		{"internal/volumes", []string{"reflector/translate"},
			"volumes is pure: it decides where the PVCs of a pod let it run, for the controller and the CLI alike"},
		{"internal/podaffinity", nil,
			"podaffinity is pure: it reads the required affinity between pods, and knows no node"},
		{"internal/reachability", []string{"peering/v1alpha1"},
			"reachability finds what cuts off pods in a peer, and does not know why they go there"},
		{"internal/address", nil,
			"address is arithmetic on ranges; whose they are is not its business"},
		{"internal/firewall", nil,
			"it reads the host's firewall, and knows nothing of tunnels or clusters"},
		{"internal/serverclock", nil,
			"clock says what time it is for an API server; what is timed is known where it happens"},
		{"internal/eviction", nil,
			"eviction asks for the end of a pod; why it is to end is known where it is decided"},
		{"internal/recovery", []string{"internal/metrics"},
			"recovery logs and counts panics, and knows no handler"},
		{"internal/httpserver", []string{"internal/recovery"},
			"serve answers over HTTP; what is answered is known above it"},
		{"internal/version", nil,
			"version says which Spillway this is, to everybody"},
		{"internal/metrics", []string{"internal/version"},
			"metrics has the registry; what is measured is known where it happens"},
		{"internal/tracing", []string{"internal/metrics"},
			"tracing sends spans; which there are is known where they happen"},
		{"internal/fairqueue", []string{"internal/metrics"},
			"a queue does not know what its keys stand for"},
		{"internal/clidoc", nil,
			"manual writes down what commands say of themselves, and knows none"},
		{"internal/golden", nil,
			"golden compares the results of tests with files, and knows none"},
		{"internal/exposition", nil,
			"exposition reads text; whose figures they are is known above it"},
		{"charts", nil,
			"charts has the chart and knows nothing of who installs it"},
		{"build/image", nil,
			"image makes images of any program, those of the lab as well"},
		{"build/binary", nil,
			"binary builds programs and knows nothing of what they do"},
		{"build/release", []string{"build/binary", "charts"},
			"release packs what others have made"},
		{"build/images", []string{"build/image", "build/binary"},
			"images builds the programs and packs them; it knows nothing of what they do"},
		{"build/docs", []string{"charts", "peering/v1alpha1", "internal/metrics", "internal/clidoc"},
			"docs writes pages from what the chart, the kinds and the programs say of themselves"},
		{"internal/netbench", nil,
			"netbench measures the way between two processes and knows nothing of what lies on it"},
	}
}

// barred are imports outside the module that a room must not have, each with the reason.
func barred(roomPath, imported string) string {
	switch {
	case roomPath == "reflector/translate" && under(imported, "k8s.io/client-go"):
		return "translate is pure and has no client; take plain objects"
	case roomPath == "reflector/translate" && under(imported, "go.uber.org/zap"):
		return "translate is pure and has no logger; return what is to be said"
	case roomPath == "peering/network" && under(imported, "k8s.io/client-go"):
		return "network is pure and has no client; take plain objects"
	case roomPath == "tunnel" && (under(imported, "k8s.io") || under(imported, "sigs.k8s.io")):
		return "tunnel knows no Kubernetes; hand it netip values"
	case imported == "log", imported == "log/slog", under(imported, "github.com/sirupsen/logrus"):
		return "zap is the one logger; zap.NewStdLog makes a *log.Logger where a library wants one"
	case under(imported, "k8s.io/klog") && !under(roomPath, "cmd") && !under(roomPath, "e2e"):
		return "zap is the one logger; only cmd points klog at it"
	}
	return ""
}

// pkg is what `go list -json` says of a package.
type pkg struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
	Deps                               []string // of Imports, transitive
}

func TestImports_FollowTheTable(t *testing.T) {
	for _, complaint := range importComplaints(listPackages(t)) {
		t.Error(complaint)
	}
}

// TestImports_ComplaintsGiveTheReason shows that the check above can fail.
func TestImports_ComplaintsGiveTheReason(t *testing.T) {
	for name, row := range map[string]struct {
		from string
		pkg  pkg
		want string // part of the only complaint; empty: none
	}{
		"an arrow of the table":           {"provider", pkg{Imports: ours("reflector")}, ""},
		"within a room":                   {"provider/capacity", pkg{Imports: ours("provider/quota")}, ""},
		"a client belongs to its types":   {"peering", pkg{Imports: ours("peering/v1alpha1/client")}, ""},
		"e2e takes anything":              {"e2e/scenarios", pkg{Imports: ours("reflector/translate", "cmd/spillway/peer")}, ""},
		"an arrow against the table":      {"reflector", pkg{Imports: ours("provider")}, "reflector must not import provider"},
		"an arrow that skips a room":      {"provider", pkg{Imports: ours("reflector/translate")}, "provider must not import reflector/translate"},
		"translate takes nothing of ours": {"reflector/translate", pkg{Imports: ours("peering/v1alpha1")}, "translate is pure"},
		"a folder nobody planned":         {"util", pkg{}, "util is in no room"},
		"nobody imports cmd":              {"peering", pkg{Imports: ours("cmd/spillway")}, "nothing imports cmd"},
		"nobody imports e2e":              {"peering", pkg{Imports: ours("e2e/lab")}, "nothing imports e2e"},
		"a command takes its words":       {"cmd/spillway/doctor", pkg{Imports: ours("cmd/spillway/peerings")}, ""},
		"a command takes another":         {"cmd/spillway/doctor", pkg{Imports: ours("cmd/spillway/bench")}, ""},
		"the console takes no cluster":    {"cmd/spillway/console", pkg{Imports: ours("cmd/spillway/cluster")}, "it knows no cluster"},
		"a program takes no other":        {"cmd/spillwayd", pkg{Imports: ours("cmd/spillway/console")}, "nothing imports cmd"},
		"not even tests import e2e":       {"peering", pkg{TestImports: ours("e2e/lab")}, "nothing imports e2e"},
		"a client in network":             {"peering/network", pkg{Imports: []string{"k8s.io/client-go/rest"}}, "has no client"},
		"a tenant knows no link":          {"peering/tenant", pkg{Imports: ours("peering/link")}, "has no way to the consumer"},
		"a client in translate":           {"reflector/translate", pkg{Imports: []string{"k8s.io/client-go/kubernetes"}}, "has no client"},
		"Kubernetes in tunnel":            {"tunnel", pkg{Imports: []string{"k8s.io/api/core/v1"}}, "knows no Kubernetes"},
		"a second logger":                 {"provider", pkg{Imports: []string{"log"}}, "zap is the one logger"},
		"klog outside cmd":                {"provider", pkg{Imports: []string{"k8s.io/klog/v2"}}, "zap is the one logger"},
		"klog in cmd":                     {"cmd/spillwayd", pkg{Imports: []string{"k8s.io/klog/v2"}}, ""},
		"controller-runtime, far away":    {"provider", pkg{Deps: []string{"sigs.k8s.io/controller-runtime/pkg/client"}}, "controller-runtime"},
	} {
		t.Run(name, func(t *testing.T) {
			row.pkg.ImportPath = module + "/" + row.from
			expectOne(t, importComplaints([]pkg{row.pkg}), row.want)
		})
	}
}

// importComplaints returns one sentence per import that breaks the table.
func importComplaints(packages []pkg) []string {
	var complaints []string
	for _, p := range packages {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		complaints = append(complaints, arrowComplaints(from, p)...)
		if slices.ContainsFunc(p.Deps, func(dep string) bool { return under(dep, "sigs.k8s.io/controller-runtime") }) {
			complaints = append(complaints, fmt.Sprintf(
				"%s depends on sigs.k8s.io/controller-runtime: Spillway has one informer stack, client-go's; `go list -deps` shows the way there", from))
		}
		for _, imported := range p.Imports {
			if reason := barred(roomOf(from).path, imported); reason != "" {
				complaints = append(complaints, fmt.Sprintf("%s must not import %s: %s", from, imported, reason))
			}
		}
	}
	return complaints
}

// arrowComplaints judges the arrows between our own packages.
func arrowComplaints(from string, p pkg) []string {
	home := roomOf(from)
	if home.path == "" {
		return []string{fmt.Sprintf("%s is in no room of the house: put the package below one of the folders of the import table, "+
			"or, if it is a new part, give it a row in rooms() and in docs/architecture.md", from)}
	}
	var complaints []string
	for _, imported := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
		to, ok := strings.CutPrefix(imported, module+"/")
		if !ok || under(from, "e2e") {
			continue
		}
		for _, last := range []string{"cmd", "e2e"} {
			if under(to, last) && !sameProgram(from, to) {
				complaints = append(complaints, fmt.Sprintf("%s must not import %s: nothing imports %s, it is where the arrows end", from, to, last))
			}
		}
	}
	for _, imported := range p.Imports {
		to, ok := strings.CutPrefix(imported, module+"/")
		if !ok || under(to, "cmd") && !sameProgram(from, to) || under(to, "e2e") || under(from, "e2e") {
			continue
		}
		if target := roomOf(to).path; target != home.path && !slices.Contains(home.mayImport, target) {
			complaints = append(complaints, fmt.Sprintf("%s must not import %s: %s", from, to, home.why))
		}
	}
	return complaints
}

// sameProgram says whether both packages belong to one program of cmd.
func sameProgram(a, b string) bool {
	x, y := strings.Split(a, "/"), strings.Split(b, "/")
	return len(x) > 1 && len(y) > 1 && x[0] == "cmd" && slices.Equal(x[:2], y[:2])
}

// roomOf returns the closest room above path, or the zero room.
func roomOf(path string) room {
	if under(path, "e2e") {
		return room{path: "e2e"}
	}
	var closest room
	for _, r := range rooms() {
		if under(path, r.path) && len(r.path) > len(closest.path) {
			closest = r
		}
	}
	return closest
}

// under reports whether path is folder or below it.
func under(path, folder string) bool {
	return path == folder || strings.HasPrefix(path, folder+"/")
}

func ours(paths ...string) []string {
	out := make([]string, len(paths))
	for i, path := range paths {
		out[i] = module + "/" + path
	}
	return out
}

// listPackages asks the go command for every package of this module.
func listPackages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-e", "-tags=privileged",
		"-json=ImportPath,Imports,TestImports,XTestImports,Deps", "./...")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "GOOS=linux") // all packages, also on macOS
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list the packages of %s: %v\n%s", module, err, stderr.String())
	}
	var packages []pkg
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return packages
		} else if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
}

// expectOne fails unless there is exactly one complaint and it contains want, or none if want is empty.
func expectOne(t *testing.T, complaints []string, want string) {
	t.Helper()
	switch {
	case want == "" && len(complaints) > 0:
		t.Errorf("complaints %q, want none", complaints)
	case want != "" && (len(complaints) != 1 || !strings.Contains(complaints[0], want)):
		t.Errorf("complaints %q, want one with %q", complaints, want)
	}
}
