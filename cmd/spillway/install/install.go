// Package install implements `spillway install`, `spillway upgrade` and `spillway rollback`.
//
// The commands use the Helm library, so `helm` and GitOps tools can manage the resulting release. The preflight checks
// in preflight.go are pure functions of a clusterState.
package install

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/release"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// installOptions holds the flags of install, upgrade and rollback.
type installOptions struct {
	command       string // install, upgrade or rollback
	local         cluster.KubeconfigRef
	values        valueFlags
	chart         string   // path; empty means the embedded chart
	gatewayNodes  []string // nil means choose automatically if the cluster has no gateway
	noTunnel      bool
	skipPreflight bool
	force         bool // allow downgrades and skipped versions, and take over a pending release
	dryRun        bool
	yes           bool
	noWait        bool
	editDNS       bool
	timeout       time.Duration
	format        string
}

// installRun holds the state of one run of install, upgrade or rollback.
type installRun struct {
	options  installOptions
	term     console.Terminal
	steps    *console.Steps
	home     *cluster.Cluster
	helm     *Helm
	chart    *chart.Chart
	values   map[string]any // values of the next revision
	current  *release.Release
	state    clusterState
	findings []console.Finding
	gateways []string // nodes that this run labels
	planned  []plannedObject
	manifest string
	revision int

	mistyped      []string // namespaces
	obsolete      []obsoleteCopy
	obsoleteError string // why obsolete is not known
}

// Command returns `spillway install`.
func Command(term console.Terminal) *cobra.Command {
	options := installOptions{command: "install"}
	cmd := &cobra.Command{
		Use:   "install",
		Short: "Install Spillway in a cluster",
		Long: `Check whether Spillway can run in the cluster, install it, and wait until everything works. The result is an
ordinary Helm release: spillway, in the namespace spillway-system.

You can run it again at any time: it creates only what is missing, and keeps the values of the release unless you give
new ones. If no node has the label spillway.dev/gateway, it chooses up to two nodes of one node group as gateways of the
tunnel. The controller then replaces them within that group.`,
		Example: `  # run the preflight checks and list the objects to create
  spillway install --context home --dry-run

  # install
  spillway install --context home

  # choose the gateways, an image mirror and other values
  spillway install --gateway-nodes edge-0,edge-1 --set image.repository=mirror.example/spillwayd --values mine.yaml

  # print only the manifests, for review or GitOps
  spillway install --dry-run -o yaml`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := options.validate(); err != nil {
				return err
			}
			return runInstall(cmd.Context(), term, options)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &options.local, nil)
	addReleaseFlags(flags, &options)
	flags.StringSliceVar(&options.gatewayNodes, "gateway-nodes", nil,
		"nodes to label as gateways of the tunnel (default: up to two when none is labelled)")
	flags.BoolVar(&options.noTunnel, "no-tunnel", false,
		"install no agents on the nodes: pods of two clusters cannot reach each other, unless their networks are already connected")
	return cmd
}

// addReleaseFlags registers the flags that install and upgrade share.
func addReleaseFlags(flags *pflag.FlagSet, options *installOptions) {
	flags.StringArrayVarP(&options.values.files, "values", "f", nil,
		"YAML file with values of the chart (may be given several times; - reads stdin)")
	flags.StringArrayVar(&options.values.set, "set", nil, "one value of the chart, PATH=VALUE (may be given several times)")
	flags.BoolVar(&options.values.reset, "reset-values", false, "ignore the values of the release, and use only those that you give now")
	flags.StringVar(&options.chart, "chart", "", "directory or archive of Spillway's chart (default: the embedded chart)")
	console.DryRunVar(flags, &options.dryRun, "only run the checks and print what would change")
	flags.BoolVar(&options.skipPreflight, "skip-preflight", false, "do not check the cluster first")
	flags.BoolVar(&options.force, "force", false, "continue even if versions are skipped, or if another installation seems to be running")
	flags.BoolVarP(&options.yes, "yes", "y", false, "do not ask before changing the installed version")
	console.WaitVar(flags, &options.noWait)
	flags.BoolVar(&options.editDNS, "edit-coredns", false,
		"with services.enabled: let CoreDNS answer names under clusterset.local, and restart it")
	flags.DurationVar(&options.timeout, "timeout", 5*time.Minute, "how long to wait")
	flags.StringVarP(&options.format, "output", "o", "",
		"print one object at the end, as json or yaml (progress goes to stderr); with --dry-run, yaml prints the manifests")
}

func (w *installOptions) validate() error {
	if err := console.CheckTimeout(w.timeout); err != nil {
		return err
	}
	if w.noTunnel && len(w.gatewayNodes) > 0 {
		return console.Usagef("Use only one of them.", "--no-tunnel and --gateway-nodes are mutually exclusive")
	}
	return console.CheckFormat(w.format, console.FormatJSON, console.FormatYAML)
}

// installResult is what install, upgrade and rollback print with -o json or yaml.
type installResult struct {
	Command   string            `json:"command"` // install, upgrade or rollback
	DryRun    bool              `json:"dryRun,omitempty"`
	Cluster   *cluster.Side     `json:"cluster,omitempty"`
	Version   string            `json:"version,omitempty"`  // target chart version
	From      string            `json:"from,omitempty"`     // previous chart version
	Revision  int               `json:"revision,omitempty"` // of the Helm release
	Preflight []console.Finding `json:"preflight,omitempty"`
	Gateways  []string          `json:"gateways,omitempty"` // nodes that were labelled
	Objects   []plannedObject   `json:"objects,omitempty"`  // with --dry-run
	console.Outcome

	// ObsoleteCopies are what the upgrade removes from peers. ObsoleteCopiesError says why they could not be listed.
	ObsoleteCopies      []obsoleteCopy `json:"obsoleteCopies,omitempty"`
	ObsoleteCopiesError string         `json:"obsoleteCopiesError,omitempty"`
	// MistypedNamespaces have an unknown value of v1alpha1.LabelOffload.
	MistypedNamespaces []string `json:"mistypedNamespaces,omitempty"`
}

// runInstall runs install or upgrade.
func runInstall(ctx context.Context, term console.Terminal, options installOptions) error {
	run := &installRun{options: options, term: term, steps: console.NewSteps(term, options.format)}
	err := run.run(ctx)
	result := run.result()
	format := options.format
	if err == nil && options.dryRun && format == console.FormatYAML {
		_, err = fmt.Fprint(term.Out, run.manifest)
		format = ""
	}
	return console.FinishChange(run.term, run.steps, format, &result, err)
}

func (i *installRun) result() installResult {
	result := installResult{Command: i.options.command, DryRun: i.options.dryRun, Cluster: cluster.SideOf(i.home, ""),
		Preflight: i.findings, MistypedNamespaces: i.mistyped,
		Gateways: i.gateways, Objects: i.planned, Revision: i.revision, ObsoleteCopies: i.obsolete, ObsoleteCopiesError: i.obsoleteError}
	if i.chart != nil {
		result.Version = i.chart.Metadata.Version
	}
	if i.current != nil {
		result.From = i.current.Chart.Metadata.Version
	}
	return result
}

func (i *installRun) run(parent context.Context) (err error) {
	ctx, cancel := context.WithTimeout(parent, i.options.timeout)
	defer cancel()

	if err := i.open(); err != nil {
		return err
	}
	if err := i.steps.Run("the API server answers",
		func() (string, error) { return i.home.Server, ProbeAPIServer(ctx, i.home) }); err != nil {
		return err
	}
	if i.current, err = i.helm.Last(); err != nil {
		return err
	}
	if err := i.resolveValues(); err != nil {
		return err
	}

	if err := i.checkVersion(); err != nil {
		return err
	}

	i.reportMistypedNamespaces(ctx)
	if err := i.preflight(ctx); err != nil {
		return err
	}
	if i.gateways, err = i.chooseGateways(); err != nil {
		return err
	}
	if i.options.dryRun {
		return i.printPlan(ctx)
	}

	i.reportObsoleteCopies(ctx)
	if i.current == nil || i.current.Chart.Metadata.Version == i.chart.Metadata.Version {
		return i.apply(ctx)
	}

	return i.ifConfirmed(parent, fmt.Sprintf("Change Spillway in %s at %s from version %s to version %s?",
		i.home.Title(), i.home.Server, i.current.Chart.Metadata.Version, i.chart.Metadata.Version), i.apply)
}

// ifConfirmed asks a question, and then calls change with the timeout.
func (i *installRun) ifConfirmed(ctx context.Context, question string, change func(context.Context) error) error {
	if !i.options.yes {
		if err := console.RequireConfirmation(ctx, i.term, i.steps, question); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, i.options.timeout)
	defer cancel()
	return change(ctx)
}

// reportMistypedNamespaces lists the namespaces whose label an earlier version has ignored.
func (i *installRun) reportMistypedNamespaces(ctx context.Context) {
	if i.current == nil {
		return
	}

	namespaces, err := peerings.ListMetadata(ctx, i.home, residency.Namespace, "")
	if err != nil {
		i.steps.Note("cannot check the label %s of namespaces: %s", v1alpha1.LabelOffload, cluster.StatusMessage(err))
	}

	for _, ns := range namespaces {
		if residency.IsMistyped(&ns) {
			i.mistyped = append(i.mistyped, ns.Name)
			i.steps.Note("namespace %s has the unknown value %q for its label %s, so nothing new will go to any peer. To correct it: %s",
				ns.Name, ns.Labels[v1alpha1.LabelOffload], v1alpha1.LabelOffload,
				i.home.Ref().Kubectl("label namespace", ns.Name, "--overwrite", v1alpha1.LabelOffload+"=VALUE")+", with enabled, disabled or services")
		}
	}
}

// open creates the clients and loads the chart and values. It sends no request to the cluster.
func (i *installRun) open() (err error) {
	if i.home, err = cluster.Open(i.options.local, "cluster"); err != nil {
		return err
	}
	if i.helm, err = NewHelm(i.home); err != nil {
		return err
	}
	if i.chart, err = loadChart(i.options.chart); err != nil {
		return err
	}

	i.values, err = i.options.values.read()
	return err
}

// resolveValues merges the user's values over those of the release, and validates the result.
func (i *installRun) resolveValues() error {
	if i.options.noTunnel {
		i.values = MergeValues(map[string]any{"node": map[string]any{"enabled": false}}, i.values)
	}
	if i.current != nil && !i.options.values.reset {
		i.values = MergeValues(i.values, reusableValues(i.current.Config))
	}
	return checkValues(i.chart, i.values)
}

// reusableValues returns the values of a release without node.clean, which an interrupted uninstall leaves behind.
func reusableValues(values map[string]any) map[string]any {
	kept := maps.Clone(values)
	if node, ok := kept["node"].(map[string]any); ok && IsCleaning(values) {
		node = maps.Clone(node)
		delete(node, "clean")
		kept["node"] = node
		if len(node) == 0 {
			delete(kept, "node")
		}
	}
	return kept
}

// apply installs or upgrades the release and waits until it is ready.
func (i *installRun) apply(ctx context.Context) error {
	if err := i.steps.Run("namespace spillway-system exists", func() (string, error) { return i.ensureNamespace(ctx) }); err != nil {
		return err
	}
	if err := i.labelGateways(ctx); err != nil {
		return err
	}

	if i.current != nil {
		if err := i.helm.Unlock(i.current, i.options.force); err != nil {
			return err
		}

		next, err := i.dryRunRelease(ctx)
		if err == nil {
			err = i.checkTarget(ctx, next.Manifest)
		}
		if err != nil {
			return err
		}
	}

	if err := i.steps.Run("the chart is installed", func() (string, error) { return i.applyRelease(ctx) }); err != nil {
		return i.withRollbackHint(err)
	}
	if !i.options.noWait {
		if err := i.waitForReady(ctx); err != nil {
			return i.withRollbackHint(err)
		}
	}
	if err := i.configureDNS(ctx); err != nil {
		return err
	}

	i.printSummary()
	return nil
}

// applyRelease creates the next revision unless the release is up to date.
func (i *installRun) applyRelease(ctx context.Context) (string, error) {
	upToDate, err := i.isUpToDate(ctx)
	if err != nil {
		return "", err
	}
	if upToDate {
		i.revision = i.current.Version
		return fmt.Sprintf("%s, unchanged", i.current.Chart.Metadata.Version), nil
	}

	i.steps.Changed = true
	if err := i.helm.Unlock(i.current, i.options.force); err != nil {
		return "", err
	}

	i.helm.setProgressFunc(func(count int) { i.steps.Progress("the chart: %s so far", console.Plural(count, "object")) })
	defer i.helm.setProgressFunc(nil)

	var applied *release.Release
	if i.wasEverDeployed() {
		applied, err = i.helm.Upgrade(ctx, i.chart, i.values, false)
	} else {
		applied, err = i.helm.install(ctx, i.chart, i.values, false)
	}
	if err != nil {
		return "", err
	}

	i.revision = applied.Version
	return fmt.Sprintf("%s, revision %d", applied.Chart.Metadata.Version, applied.Version), nil
}

// isUpToDate reports whether the deployed release has the desired manifest, version and values, and all of its objects
// exist.
func (i *installRun) isUpToDate(ctx context.Context) (bool, error) {
	if i.current == nil || i.current.Info.Status != release.StatusDeployed {
		return false, nil
	}

	next, err := i.helm.Upgrade(ctx, i.chart, i.values, true)
	if err != nil {
		return false, err
	}
	if next.Manifest != i.current.Manifest || next.Chart.Metadata.Version != i.current.Chart.Metadata.Version ||
		!equalValues(next.Config, i.current.Config) {
		return false, nil
	}

	missing, err := i.helm.missingObjects(i.current.Manifest)
	return len(missing) == 0, err
}

// wasEverDeployed reports whether Helm can upgrade the release. If no revision has succeeded, it must be installed
// again.
func (i *installRun) wasEverDeployed() bool {
	if i.current == nil {
		return false
	}
	all, err := i.helm.Config.Releases.History(ReleaseName)
	return err == nil && slices.ContainsFunc(all, func(r *release.Release) bool {
		return r.Info.Status == release.StatusDeployed || r.Info.Status == release.StatusSuperseded
	})
}

func (i *installRun) printSummary() {
	verb := "Installed"
	if i.options.command == "upgrade" || i.current != nil {
		verb = "Upgraded"
	}
	if !i.steps.Changed {
		i.steps.Headline("Spillway %s is already installed: nothing to do.", i.chart.Metadata.Version)
		return
	}

	text := fmt.Sprintf("%s in %s.", verb, console.ShortDuration(i.steps.Elapsed()))
	if i.options.noWait {
		text += " The command did not wait for its pods."
	}
	if i.current == nil {
		text += " Once it is also installed in the other cluster:\n  " + i.home.Ref().Spillway("peer") + " --remote-context OTHER"
	}
	i.steps.Headline("%s", text)
}
