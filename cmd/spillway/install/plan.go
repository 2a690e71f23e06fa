package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"helm.sh/helm/v3/pkg/release"
	"helm.sh/helm/v3/pkg/releaseutil"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	semver "k8s.io/apimachinery/pkg/util/version"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// plannedObject is the planned action for one object.
type plannedObject struct {
	Object string `json:"object"` // kind namespace/name
	Action string `json:"deed"`   // create, change, keep or delete
}

// Values of plannedObject.Action.
const (
	actionCreate = "create"
	actionChange = "change"
	actionKeep   = "keep"
	actionDelete = "delete"
)

// planObjects returns the actions that turn the manifest current into next, sorted by object.
func planObjects(current, next string) ([]plannedObject, error) {
	before, err := splitManifest(current)
	if err != nil {
		return nil, err
	}

	after, err := splitManifest(next)
	if err != nil {
		return nil, err
	}

	var plan []plannedObject
	for name, text := range after {
		operation := actionCreate
		if old, exists := before[name]; exists && old == text {
			operation = actionKeep
		} else if exists {
			operation = actionChange
		}
		plan = append(plan, plannedObject{name, operation})
	}

	for name := range before {
		if _, kept := after[name]; !kept {
			plan = append(plan, plannedObject{name, actionDelete})
		}
	}

	slices.SortFunc(plan, func(a, b plannedObject) int { return strings.Compare(a.Object, b.Object) })
	return plan, nil
}

// splitManifest returns the documents of a manifest, keyed by "kind namespace/name".
func splitManifest(manifest string) (map[string]string, error) {
	objects := map[string]string{}
	for _, text := range releaseutil.SplitManifests(manifest) {
		var head struct {
			Kind     string `json:"kind"`
			Metadata struct {
				Name      string `json:"name"`
				Namespace string `json:"namespace"`
			} `json:"metadata"`
		}

		if err := yaml.Unmarshal([]byte(text), &head); err != nil {
			return nil, fmt.Errorf("read an object of the manifest: %w", err)
		}

		name := head.Metadata.Name
		if head.Metadata.Namespace != "" {
			name = head.Metadata.Namespace + "/" + name
		}
		if head.Kind != "" {
			objects[head.Kind+" "+name] = strings.TrimSpace(text)
		}
	}

	return objects, nil
}

// printPlan prints the result of a dry run.
func (i *installRun) printPlan(ctx context.Context) error {
	next, err := i.dryRunRelease(ctx)
	if err != nil {
		return err
	}

	current := ""
	if i.current != nil {
		current = i.current.Manifest
	}

	namespace, err := namespaceManifest()
	if err != nil {
		return err
	}

	i.manifest = namespace + next.Manifest
	if i.planned, err = planObjects(current, next.Manifest); err != nil {
		return err
	}
	if len(i.gateways) > 0 {
		i.steps.Note("gateways of the tunnel: %s", strings.Join(i.gateways, ", "))
	}

	for _, object := range i.planned {
		i.steps.Note("%-6s %s", object.Action, object.Object)
	}

	i.reportObsoleteCopies(ctx)
	i.steps.Headline("This was a dry run: nothing was changed.")
	return nil
}

// namespaceManifest returns the manifest of Spillway's namespace, for users who apply the manifests themselves.
func namespaceManifest() (string, error) {
	want := desiredNamespace()
	data, err := yaml.Marshal(map[string]any{"apiVersion": "v1", "kind": "Namespace",
		"metadata": map[string]any{"name": want.Name, "labels": want.Labels, "annotations": want.Annotations}})
	if err != nil {
		return "", fmt.Errorf("encode namespace %s: %w", want.Name, err)
	}
	return "---\n" + string(data), nil
}

func (i *installRun) dryRunRelease(ctx context.Context) (*release.Release, error) {
	if i.wasEverDeployed() {
		return i.helm.Upgrade(ctx, i.chart, i.values, true)
	}
	return i.helm.install(ctx, i.chart, i.values, true)
}

// checkVersion rejects an upgrade without a release and, unless --force is set, untested upgrade paths.
func (i *installRun) checkVersion() error {
	if i.current == nil {
		if i.options.command == "upgrade" {
			return console.Problemf("Install it: "+i.home.Ref().Spillway("install")+".", "there is no installation to upgrade in %s",
				i.home.Title())
		}
		return nil
	}

	if i.options.force {
		return nil
	}
	return checkUpgradePath(i.home.Flags, i.current.Chart.Metadata.Version, i.chart.Metadata.Version)
}

// checkUpgradePath rejects downgrades and upgrades that skip a minor version.
func checkUpgradePath(ref cluster.KubeconfigRef, from, to string) error {
	old, errOld := semver.ParseSemantic(from)
	target, errNew := semver.ParseSemantic(to)
	if errOld != nil || errNew != nil {
		return console.Problemf("Repeat the command with --force if you know that they are compatible.",
			"versions %q and %q cannot be compared", from, to)
	}

	switch {
	case target.LessThan(old):
		return console.Problemf("Use a newer spillway CLI, or roll back with: "+ref.Spillway("rollback")+
			". To downgrade anyway, use --force.",
			"version %s is installed, which is newer than %s", from, to)
	case target.Major() == old.Major() && target.Minor() > old.Minor()+1, target.Major() > old.Major()+1:
		return console.Problemf(fmt.Sprintf("Upgrade to %d.%d first, with the spillway CLI of that version. To skip it anyway, use --force.",
			old.Major(), old.Minor()+1),
			"from %s to %s is more than one minor version", from, to)
	}

	return nil
}

// withRollbackHint adds the rollback command to the error of a failed upgrade.
func (i *installRun) withRollbackHint(err error) error {
	var p *console.Problem
	if err == nil || i.current == nil || !i.steps.Changed || !errors.As(err, &p) {
		return err
	}
	hint := fmt.Sprintf("To roll back to revision %d (version %s): %s.", i.current.Version,
		i.current.Chart.Metadata.Version, i.home.Ref().Spillway("rollback"))
	return &console.Problem{Message: p.Message, Action: strings.TrimSpace(console.Sentence(p.Action) + " " + hint), Cause: err}
}

// ProbeAPIServer returns an error unless c's API server responds and accepts the credential. Unlike cluster.Probe, it
// does not require Spillway's CRDs.
func ProbeAPIServer(ctx context.Context, c *cluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	_, err := c.Get(ctx, "/api/v1")
	if apierrors.IsForbidden(err) {
		return console.Problemf("Log in, or use a context whose user the API server knows.",
			"the API server of %s at %s forbids API discovery (403): it treats you as anonymous", c.Title(), c.Server)
	}
	return cluster.WrapError(c, "discover API resources", err)
}
