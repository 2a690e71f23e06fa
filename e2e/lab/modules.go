//go:build linux

package lab

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// Copies of the nested modules' files, because a module's files cannot be embedded from outside it. A test checks that
// they are current.
//
//go:generate cp binaries/go.mod modules/go.mod.txt
//go:generate cp binaries/go.sum modules/go.sum.txt
//go:generate cp binaries/coredns/main.go modules/coredns.go.txt
//go:generate cp binaries/metrics/go.mod modules/metrics.go.mod.txt
//go:generate cp binaries/metrics/go.sum modules/metrics.go.sum.txt
//go:generate cp binaries/karpenter/go.mod modules/karpenter.go.mod.txt
//go:generate cp binaries/karpenter/go.sum modules/karpenter.go.sum.txt
//go:generate cp binaries/logs/go.mod modules/logs.go.mod.txt
//go:generate cp binaries/logs/go.sum modules/logs.go.sum.txt
//go:generate cp binaries/networks/go.mod modules/networks.go.mod.txt
//go:generate cp binaries/networks/go.sum modules/networks.go.sum.txt
//go:generate cp binaries/networks/flannel/main.go modules/flannel.go.txt
//go:generate cp binaries/networks/policies/main.go modules/policies.go.txt
//go:generate cp binaries/storage/go.mod modules/storage.go.mod.txt
//go:generate cp binaries/storage/go.sum modules/storage.go.sum.txt

//go:embed modules/go.mod.txt
var goMod []byte

//go:embed modules/go.sum.txt
var goSum []byte

//go:embed modules/coredns.go.txt
var corednsMain []byte

//go:embed modules/metrics.go.mod.txt
var metricsMod []byte

//go:embed modules/metrics.go.sum.txt
var metricsSum []byte

//go:embed modules/karpenter.go.mod.txt
var karpenterMod []byte

//go:embed modules/karpenter.go.sum.txt
var karpenterSum []byte

//go:embed modules/logs.go.mod.txt
var logsMod []byte

//go:embed modules/logs.go.sum.txt
var logsSum []byte

//go:embed modules/networks.go.mod.txt
var networksMod []byte

//go:embed modules/networks.go.sum.txt
var networksSum []byte

//go:embed modules/flannel.go.txt
var flannelMain []byte

//go:embed modules/policies.go.txt
var policiesMain []byte

//go:embed modules/storage.go.mod.txt
var storageMod []byte

//go:embed modules/storage.go.sum.txt
var storageSum []byte

// VictoriaLogs is a log store, for tests that want one (see Binary).
const VictoriaLogs = "victoria-logs"

// module is a nested module and the binaries built from it.
type module struct {
	folder        string            // relative to this file
	files         map[string][]byte // go.mod, go.sum and the module's own sources, keyed by relative path
	groups        []buildGroup
	incompleteSum bool // the go command must fetch missing sums from the checksum database
}

// modules returns the nested modules. There are several because metrics-server, Flannel and the CSI sidecars need newer
// versions of Kubernetes' dependencies, and Karpenter and the log store need different ones.
func modules() []module {
	return []module{
		{folder: "binaries", files: map[string][]byte{"go.mod": goMod, "go.sum": goSum, "coredns/main.go": corednsMain},
			groups: buildGroups()},
		{folder: "binaries/metrics", files: map[string][]byte{"go.mod": metricsMod, "go.sum": metricsSum}, groups: []buildGroup{
			{packages: []string{"sigs.k8s.io/metrics-server/cmd/metrics-server"}},
		}},
		{folder: "binaries/karpenter", files: map[string][]byte{"go.mod": karpenterMod, "go.sum": karpenterSum}, groups: []buildGroup{
			{packages: []string{karpenterPackage}},
		}},
		{folder: "binaries/logs", files: map[string][]byte{"go.mod": logsMod, "go.sum": logsSum}, groups: []buildGroup{
			{packages: []string{"github.com/VictoriaMetrics/VictoriaLogs/app/victoria-logs"}},
		}},
		{folder: "binaries/networks", files: map[string][]byte{
			"go.mod": networksMod, "go.sum": networksSum, "flannel/main.go": flannelMain, "policies/main.go": policiesMain,
		}, groups: []buildGroup{
			{packages: []string{"./flannel"}},
			{packages: []string{"./policies"}},
		}},
		{folder: "binaries/storage", files: map[string][]byte{"go.mod": storageMod, "go.sum": storageSum}, groups: []buildGroup{
			{packages: []string{
				"github.com/kubernetes-csi/external-provisioner/v6/cmd/" + CSIProvisioner,
				"github.com/kubernetes-csi/external-resizer/v2/cmd/" + CSIResizer,
			}},
		}},
	}
}

// programs lists the binaries built from the module.
func (m module) programs() []string {
	var names []string
	for _, g := range m.groups {
		names = append(names, g.names()...)
	}
	return names
}

// findProgram returns the module that builds the named binary.
func findProgram(name string) (module, error) {
	var all []string
	for _, m := range modules() {
		if slices.Contains(m.programs(), name) {
			return m, nil
		}
		all = append(all, m.programs()...)
	}
	return module{}, fmt.Errorf("unknown binary %q: the lab builds %s", name, strings.Join(all, ", "))
}
