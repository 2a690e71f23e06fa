package install

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"helm.sh/helm/v3/pkg/action"
	"helm.sh/helm/v3/pkg/release"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// UpgradeCommand returns `spillway upgrade`.
func UpgradeCommand(term console.Terminal) *cobra.Command {
	options := installOptions{command: "upgrade"}
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Upgrade Spillway in a cluster to the version of this program",
		Long: `Upgrade Spillway to the version of this program, CRDs first, and wait until everything works. The values of
the release stay, unless you give new ones. Pods in peers keep running. If the new version removes copies
from peers that are not allowed to have them, --dry-run lists these copies.

Upgrade one minor version at a time. If it fails, revert it with spillway rollback.`,
		Example: `  # what would change?
  spillway upgrade --context home --dry-run

  # upgrade, and keep the values
  spillway upgrade --context home

  # change a value
  spillway upgrade --set controller.replicas=3`,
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
	return cmd
}

// RollbackCommand returns `spillway rollback`.
func RollbackCommand(term console.Terminal) *cobra.Command {
	options := installOptions{command: "rollback"}
	revision := 0
	cmd := &cobra.Command{
		Use:   "rollback",
		Short: "Roll back to an earlier release of Spillway",
		Long: `Roll back to an earlier revision of the Helm release, and wait until everything works. Pods in peers keep
running.

If that revision does not support invitations, the command refuses while a tenant is revoked or has not joined, or while
the revision could not read a credential, and says what to do.`,
		Example: `  # roll back to the last revision that worked
  spillway rollback --context home

  # roll back to a specific revision; helm -n spillway-system history spillway lists them
  spillway rollback --revision 3`,
		Args: console.NoArgumentsUnlike("migrate rollback", "roll back a Migration"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := options.validate(); err != nil {
				return err
			}
			if revision < 0 {
				return console.Usagef("Use a number from helm history, or omit the flag.", "--revision %d is not a revision", revision)
			}
			return runRollback(cmd.Context(), term, options, revision)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	cluster.AddFlags(flags, &options.local, nil)
	flags.IntVar(&revision, "revision", 0, "revision of the release to roll back to (default: the previous deployed revision)")
	flags.BoolVar(&options.force, "force", false, "continue even if another installation seems to be running")
	console.DryRunVar(flags, &options.dryRun, "only print which revision it would use, and what would change")
	flags.BoolVarP(&options.yes, "yes", "y", false, "do not ask for confirmation")
	console.WaitVar(flags, &options.noWait)
	flags.DurationVar(&options.timeout, "timeout", 5*time.Minute, "how long to wait")
	console.ResultVar(flags, &options.format)
	return cmd
}

func runRollback(ctx context.Context, term console.Terminal, options installOptions, revision int) error {
	run := &installRun{options: options, term: term, steps: console.NewSteps(term, options.format)}
	err := run.runRollback(ctx, revision)
	result := run.result()
	return console.FinishChange(term, run.steps, options.format, &result, err)
}

// runRollback picks and checks the target revision, then rolls back to it.
func (i *installRun) runRollback(parent context.Context, revision int) (err error) {
	ctx, cancel := context.WithTimeout(parent, i.options.timeout)
	defer cancel()

	if i.home, err = cluster.Open(i.options.local, "cluster"); err != nil {
		return err
	}
	if i.helm, err = NewHelm(i.home); err != nil {
		return err
	}
	if err := i.steps.Run("the API server answers",
		func() (string, error) { return i.home.Server, ProbeAPIServer(ctx, i.home) }); err != nil {
		return err
	}
	if i.current, err = i.helm.Last(); err != nil {
		return err
	}

	if i.current == nil {
		return console.Problemf("There is nothing to roll back to.", "there is no release of Spillway in %s", i.home.Title())
	}

	history, err := i.helm.Config.Releases.History(ReleaseName)
	if err != nil {
		return cluster.WrapError(i.home, "read the history of the release", err)
	}

	target, err := pickRevision(history, i.current.Version, revision)
	if err != nil {
		return err
	}

	i.chart = target.Chart
	if i.planned, err = planObjects(i.current.Manifest, target.Manifest); err != nil {
		return err
	}
	if err := i.checkTarget(ctx, target.Manifest); err != nil {
		return err
	}
	if i.options.dryRun {
		i.steps.Headline("Would roll back to revision %d, version %s. This was a dry run: nothing was changed.",
			target.Version, target.Chart.Metadata.Version)
		return nil
	}

	question := fmt.Sprintf("Roll back Spillway in %s at %s from version %s to version %s, with the values of revision %d?",
		i.home.Title(), i.home.Server, i.current.Chart.Metadata.Version, target.Chart.Metadata.Version, target.Version)
	return i.ifConfirmed(parent, question, func(ctx context.Context) error { return i.rollBackTo(ctx, target) })
}

func (i *installRun) rollBackTo(ctx context.Context, target *release.Release) error {
	err := i.steps.Run("the release is rolled back", func() (string, error) {
		i.steps.Changed = true
		if err := i.helm.Unlock(i.current, i.options.force); err != nil {
			return "", err
		}

		r := action.NewRollback(i.helm.Config)
		r.Version = target.Version
		r.MaxHistory = maxHistory
		r.Timeout = HelmTimeout(ctx)
		i.revision = i.current.Version + 1
		return fmt.Sprintf("revision %d, version %s", target.Version,
			target.Chart.Metadata.Version), i.helm.WrapError("roll the release back", r.Run(ReleaseName))
	})
	if err != nil || i.options.noWait {
		return err
	}

	if err := i.waitForReady(ctx); err != nil {
		return err
	}

	i.steps.Headline("Rolled back to version %s in %s.", target.Chart.Metadata.Version, console.ShortDuration(i.steps.Elapsed()))
	return nil
}

// pickRevision returns the rollback target: the requested revision or, if that is 0, the latest deployed revision
// before current. It skips revisions created by uninstall.
func pickRevision(history []*release.Release, current, requested int) (*release.Release, error) {
	var best *release.Release
	for _, r := range history {
		switch {
		case r.Version >= current:
		case requested != 0 && r.Version == requested:
			return r, nil
		// Helm calls a release superseded only when the next one has succeeded.
		case requested == 0 && (r.Info.Status == release.StatusSuperseded || r.Info.Status == release.StatusDeployed):
			newest := best == nil || r.Version > best.Version
			if newest && !IsCleaning(r.Config) {
				best = r
			}
		}
	}

	if best != nil {
		return best, nil
	}
	if requested != 0 {
		return nil, console.Problemf("`helm -n "+v1alpha1.SystemNamespace+" history "+ReleaseName+"` lists them.",
			"there is no revision %d before revision %d", requested, current)
	}
	return nil, console.Problemf("Upgrade again, or name one with --revision.", "no revision before %d was deployed", current)
}

// IsCleaning reports whether values put the agents into cleanup mode.
func IsCleaning(values map[string]any) bool {
	node, _ := values["node"].(map[string]any)
	clean, _ := node["clean"].(bool)
	return clean
}

// checkStoredVersions rejects CRDs that drop a stored version. The API server would reject them in the middle of the
// upgrade.
func (i *installRun) checkStoredVersions(ctx context.Context, manifest string) error {
	objects, err := splitManifest(manifest)
	if err != nil {
		return err
	}

	for name, text := range objects {
		crd, isCRD := strings.CutPrefix(name, "CustomResourceDefinition ")
		if !isCRD {
			continue
		}

		stored, err := storedVersions(ctx, i.home, crd)
		if err != nil {
			return cluster.WrapError(i.home, "read CustomResourceDefinition "+crd, err)
		}

		var next crdVersions
		if err := yaml.Unmarshal([]byte(text), &next); err != nil {
			return fmt.Errorf("read CustomResourceDefinition %s of the chart: %w", crd, err)
		}
		if missing := next.missingVersions(stored); len(missing) > 0 {
			return console.Problemf("First move to a version that serves both and migrates the stored objects.",
				"objects of %s are stored as %s, which the target version does not define", crd, strings.Join(missing, ", "))
		}
	}

	return nil
}

// crdVersions holds the version fields of a CustomResourceDefinition.
type crdVersions struct {
	Spec struct {
		Versions []struct {
			Name string `json:"name"`
		} `json:"versions"`
	} `json:"spec"`
	Status struct {
		StoredVersions []string `json:"storedVersions"`
	} `json:"status"`
}

// missingVersions returns the stored versions that k does not define, sorted.
func (k crdVersions) missingVersions(stored []string) []string {
	var missing []string
	for _, version := range stored {
		has := false
		for _, known := range k.Spec.Versions {
			has = has || known.Name == version
		}
		if !has {
			missing = append(missing, version)
		}
	}

	slices.Sort(missing)
	return missing
}

// storedVersions returns status.storedVersions of a CRD, or nil if it does not exist.
func storedVersions(ctx context.Context, c *cluster.Cluster, crd string) ([]string, error) {
	data, err := c.Get(ctx, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/"+crd)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var existing crdVersions
	if err := json.Unmarshal(data, &existing); err != nil {
		return nil, fmt.Errorf("decode CustomResourceDefinition %s: %w", crd, err)
	}
	return existing.Status.StoredVersions, nil
}
