package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migrator holds the state of one run of migrate or switch.
type migrator struct {
	opts       migrateOptions
	steps      *console.Steps
	confirm    func(ctx context.Context, question string) bool
	home       *cluster.Cluster
	migration  *v1alpha1.Migration // the desired object until it is created, then the latest observed one
	check      *dryRunResult
	superseded []string
	snapshot   snapshot
	disks      []transfers.RetainedDisk
}

func (m *migrator) result() Result {
	result := Result{Command: m.opts.command, DryRun: m.opts.dryRun, Check: m.check, Replaces: m.superseded, RetainedDisks: m.disks}
	if m.migration != nil {
		r := NewRow(m.migration)
		result.Migration = &r
	}
	return result
}

func (m *migrator) run(ctx context.Context) error {
	home, namespace, err := cluster.OpenWithNamespace(m.opts.local, m.opts.namespace)
	if err != nil {
		return err
	}

	m.home = home
	if err := cluster.ProbeStep(ctx, home, m.steps); err != nil {
		return err
	}

	if !m.opts.dryRun {
		if err := m.steps.Run("a controller is running",
			func() (string, error) { return "", cluster.RequireControllerIfVisible(ctx, home) }); err != nil {
			return err
		}
	}

	m.migration = &v1alpha1.Migration{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.MigrationKind},
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: m.opts.name},
		Spec:       m.opts.spec,
	}

	if err := m.steps.Run("the workloads exist", func() (string, error) { return m.prepare(ctx) }); err != nil {
		return err
	}
	if err := m.steps.Run("the workloads can be moved", func() (string, error) { return "", m.preflight(ctx) }); err != nil {
		return err
	}
	if m.opts.dryRun {
		m.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := m.confirmExpendable(ctx); err != nil {
		return err
	}

	return m.createAndWait(ctx)
}

// confirmExpendable asks before volumes move to a peer whose cluster autoscaler would delete the nodes of their pods.
func (m *migrator) confirmExpendable(ctx context.Context) error {
	question := "The cluster autoscaler of " + m.opts.to.peer + " can delete the nodes under these pods at any time. Move their volumes anyway?"
	if !m.check.expendable || m.opts.yes || m.confirm(ctx, question) {
		return nil
	}
	return console.Problemf("Answer y, or give --yes.", "nothing has moved")
}

// prepare reads the snapshot, validates the request against it, and names the Migration.
func (m *migrator) prepare(ctx context.Context) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	if m.snapshot, err = readSnapshot(ctx, m.home, m.migration); err != nil {
		return "", err
	}

	taken := func(name string) bool {
		return slices.ContainsFunc(m.snapshot.migrations, func(o v1alpha1.Migration) bool { return o.Name == name })
	}
	if m.superseded, err = validateMigration(m.snapshot, m.home); err != nil {
		return "", err
	}
	if m.opts.otherClasses != "" {
		if err := m.snapshot.mapOtherClasses(m.opts.otherClasses); err != nil {
			return "", err
		}
	}
	if taken(m.opts.name) {
		return "", console.Problemf("Choose another name with --name, or omit the flag.",
			"the Migration %q already exists in namespace %s", m.opts.name,
			m.migration.Namespace)
	}

	if m.migration.Name == "" {
		m.migration.Name = generateName(m.opts.choice, m.migration.Namespace, m.opts.to, taken)
	}

	var names []string
	for _, w := range selectWorkloads(m.opts.choice, m.snapshot.workloads()) {
		names = append(names, formatWorkload(w.WorkloadName))
	}
	return console.JoinNames(names, 5), nil
}

// preflight prints the result of a dry run, and fails if the controller would refuse the Migration.
func (m *migrator) preflight(ctx context.Context) error {
	r, err := dryRun(ctx, m.snapshot)
	if err != nil {
		return err
	}
	if m.opts.to.peer == "" && peerings.Find(m.snapshot.peerings, peerings.Home) != nil {
		r.Notes = append(r.Notes, "home is this cluster; the peer of that name is --to peer/home")
	}

	m.check = &r
	for _, line := range r.lines() {
		m.steps.Note("%s", line)
	}

	if len(r.Refusals) == 0 {
		return nil
	}

	return console.Problemf("Nothing has moved. Fix the cause, or exclude the workloads that cannot move.",
		"this cannot be migrated: %s", strings.Join(r.Refusals, "; "))
}

func (m *migrator) createAndWait(ctx context.Context) error {
	err := m.steps.Run("Migration "+m.migration.Name, func() (string, error) {
		options := metav1.CreateOptions{FieldManager: cluster.MoveFieldManager}
		if m.migration.Spec.Volumes != nil { // in case only the CRD of Migrations is old
			options.FieldValidation = metav1.FieldValidationStrict
		}

		created, err := m.home.Migrations(m.migration.Namespace).Create(ctx, m.migration, options)
		if apierrors.IsBadRequest(err) && strings.Contains(err.Error(), `unknown field "spec.volumes`) {
			return "", oldCRDsError(m.home)
		}
		if err != nil {
			return "", cluster.WrapError(m.home, "create Migration "+m.migration.Name, err)
		}

		m.migration = created
		m.steps.Changed = true
		return console.Created, nil
	})
	if err != nil {
		return err
	}

	watcher := &progressWatcher{steps: m.steps, home: m.home, migration: m.migration,
		onUpdate: func(current *v1alpha1.Migration) { m.deleteSuperseded(ctx, current) }}
	defer func() { m.migration = watcher.migration }()

	if !m.opts.wait.Enabled() {
		return m.waitForStart(ctx, watcher)
	}
	if err = watcher.waitForEnd(ctx); err == nil {
		err = statusError(m.home.Flags, watcher.migration)
	}
	if err == nil {
		m.steps.Headline("%s in %s.", formatSummary(watcher.migration), console.ShortDuration(m.steps.Elapsed()))
		if m.check != nil && len(m.check.LeftBehind) > 0 {
			m.steps.Headline("%s did not move:%s", console.Plural(len(m.check.LeftBehind), "pod"), "\n  - "+strings.Join(m.check.LeftBehind, "\n  - "))
		}
	}

	m.disks = printRetained(ctx, m.steps, m.home, watcher.migration)
	return err
}

// startTimeout is how long --no-wait waits for the controller to check the workloads and gates, so that a refusal is
// still reported.
const startTimeout = 30 * time.Second

// waitForStart implements --no-wait: it returns once the Migration has started.
func (m *migrator) waitForStart(ctx context.Context, watcher *progressWatcher) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	err := watcher.waitUntil(ctx, "starts", func(current *v1alpha1.Migration) bool { return hasStarted(current) || IsFinished(current) })
	timedOut := errors.Is(err, context.DeadlineExceeded)
	if err != nil && !timedOut {
		return err
	}
	if phase := watcher.migration.Status.Phase; phase == v1alpha1.MigrationRefused || phase == v1alpha1.MigrationRolledBack {
		return statusError(m.home.Flags, watcher.migration)
	}
	if timedOut {
		m.steps.Headline("It has not started after %s.", startTimeout)
	}

	for _, name := range m.superseded {
		m.steps.Headline("The Migration %s has finished and is superseded once this one starts. To delete it: %s", name,
			m.home.Flags.Kubectl("-n", m.migration.Namespace, "delete migration", name))
	}

	m.steps.Headline("It continues without this command. To see its progress: %s", subcommand(m.home.Flags, "status", watcher.migration))
	return nil
}

// deleteSuperseded deletes the superseded Migrations once the new one has started. A failure is harmless, because the
// newest Migration takes precedence. One with volumes must complete first: until then, an older one may be the only way
// back to retained disks.
func (m *migrator) deleteSuperseded(ctx context.Context, current *v1alpha1.Migration) {
	if !hasStarted(current) || (current.Spec.Volumes != nil && current.Status.Phase != v1alpha1.MigrationCompleted) {
		return
	}

	names := m.superseded
	m.superseded = nil
	for _, name := range names {
		err := m.home.Migrations(current.Namespace).Delete(ctx, name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			m.steps.Note("The finished Migration %s could not be deleted (%s). It no longer has any effect.", name,
				cluster.StatusMessage(err))
			continue
		}

		m.steps.Note("Deleted the finished Migration %s, which this one supersedes.", name)
		for _, old := range cluster.Pointers(m.snapshot.migrations) {
			if old.Name == name && len(reportedDisks(m.home.Flags, old)) > 0 {
				m.steps.Note("Its retained disks stay. To release them: %s", subcommand(m.home.Flags, "release", old))
			}
		}
	}
}

// subcommand returns the command `spillway migrate VERB` for m.
func subcommand(ref cluster.KubeconfigRef, verb string, m *v1alpha1.Migration) string {
	return ref.Spillway("migrate", verb, m.Name, "-n", m.Namespace)
}
