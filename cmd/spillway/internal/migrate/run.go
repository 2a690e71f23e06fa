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
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// migrateRun is one run of migrate or switch.
type migrateRun struct {
	wish       migrateWish
	steps      *console.Steps
	home       *cluster.Cluster
	migration  *v1alpha1.Migration // as it is wanted, then as it is
	check      *foresight
	superseded []string
	facts      migrateFacts
}

func (m *migrateRun) outcome() Result {
	result := Result{Command: m.wish.command, DryRun: m.wish.dryRun, Check: m.check, Replaces: m.superseded}
	if m.migration != nil {
		r := RowOf(m.migration)
		result.Migration = &r
	}
	return result
}

func (m *migrateRun) run(ctx context.Context) error {
	home, namespace, err := cluster.OpenIn(m.wish.local, m.wish.namespace)
	if err != nil {
		return err
	}
	m.home = home
	if err := m.steps.Run("the API server answers", func() (string, error) { return home.Server, cluster.Reach(ctx, home) }); err != nil {
		return err
	}
	if !m.wish.dryRun {
		if err := m.steps.Run("a controller works", func() (string, error) { return "", cluster.RequireControllerIfVisible(ctx, home) }); err != nil {
			return err
		}
	}
	m.migration = &v1alpha1.Migration{
		TypeMeta:   metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.MigrationKind},
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: m.wish.name},
		Spec:       m.wish.spec,
	}
	if err := m.steps.Run("what is to be moved is there", func() (string, error) { return m.look(ctx) }); err != nil {
		return err
	}
	if err := m.steps.Run("it can be moved", func() (string, error) { return "", m.judge(ctx) }); err != nil {
		return err
	}
	if m.wish.dryRun {
		m.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	return m.do(ctx)
}

// look reads what the Migration is judged by, and judges what the user gave.
func (m *migrateRun) look(ctx context.Context) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.ReachTimeout)
	defer cancel()
	if m.facts, err = gatherMigrate(ctx, m.home, m.migration); err != nil {
		return "", err
	}
	taken := func(name string) bool {
		return slices.ContainsFunc(m.facts.migrations, func(o v1alpha1.Migration) bool { return o.Name == name })
	}
	if m.superseded, err = judgeMigration(m.facts, m.home); err != nil {
		return "", err
	}
	if taken(m.wish.name) {
		return "", console.Problemf("Give another with --name, or leave it out.", "there is a Migration %q already in namespace %s", m.wish.name,
			m.migration.Namespace)
	}
	if m.migration.Name == "" {
		m.migration.Name = nameFor(m.wish.choice, m.migration.Namespace, m.wish.to, taken)
	}
	var names []string
	for _, w := range chosen(m.wish.choice, m.facts.all()) {
		names = append(names, words(w.WorkloadName))
	}
	return console.Shortened(names, 5), nil
}

// judge says what the Migration would do, and refuses one that would break something.
func (m *migrateRun) judge(ctx context.Context) error {
	r, err := checkMigration(ctx, m.facts)
	if err != nil {
		return err
	}
	if m.wish.to.peer == "" && peerings.Find(m.facts.peerings, peerings.Home) != nil {
		r.Notes = append(r.Notes, "home is this cluster; the peer of that name is --to peer/home")
	}
	m.check = &r
	for _, line := range r.lines() {
		m.steps.Note("%s", line)
	}
	if len(r.Breaks) == 0 {
		return nil
	}
	return console.Problemf("Nothing has moved. Correct that, or leave out what cannot follow.", "this cannot be migrated: %s", strings.Join(r.Breaks, "; "))
}

// do makes the Migration and follows it.
func (m *migrateRun) do(ctx context.Context) error {
	err := m.steps.Run("Migration "+m.migration.Name, func() (string, error) {
		got, err := m.home.Migrations(m.migration.Namespace).Create(ctx, m.migration, metav1.CreateOptions{FieldManager: cluster.MoveFieldManager})
		if err != nil {
			return "", cluster.Explain(m.home, "make Migration "+m.migration.Name, err)
		}
		m.migration, m.steps.Changed = got, true
		return console.Created, nil
	})
	if err != nil {
		return err
	}
	watched := &follower{steps: m.steps, home: m.home, migration: m.migration, each: func(now *v1alpha1.Migration) { m.supersede(ctx, now) }}
	defer func() { m.migration = watched.migration }()
	if !m.wish.wait.Enabled() {
		return m.leave(ctx, watched)
	}
	if err = watched.toTheEnd(ctx); err == nil {
		err = verdictOn(m.home.Flags, watched.migration)
	}
	if err == nil {
		m.steps.Headline("%s in %s.", endWords(watched.migration), console.ShortDuration(m.steps.Took()))
	}
	return err
}

// beginTimeout is how long somebody who does not wait for the end waits for the beginning: until the controller has looked at what
// is to be moved, and asked the gates, so that a refusal is told.
const beginTimeout = 30 * time.Second

// leave sees the Migration begin, and leaves it alone then.
func (m *migrateRun) leave(ctx context.Context, watched *follower) error {
	ctx, cancel := context.WithTimeout(ctx, beginTimeout)
	defer cancel()
	err := watched.until(ctx, "begins", func(now *v1alpha1.Migration) bool { return begun(now) || IsFinished(now) })
	late := errors.Is(err, context.DeadlineExceeded)
	if err != nil && !late {
		return err
	}
	if watched.migration.Status.Phase == v1alpha1.MigrationRefused {
		return verdictOn(m.home.Flags, watched.migration)
	}
	if late {
		m.steps.Headline("It has not begun after %s.", beginTimeout)
	}
	for _, name := range m.superseded {
		m.steps.Headline("The Migration %s has ended and no longer counts once this one has begun: %s", name,
			m.home.Flags.Kubectl("-n", m.migration.Namespace, "delete migration", name))
	}
	m.steps.Headline("It continues without this command. To see its progress: %s", subcommand(m.home.Flags, "status", watched.migration))
	return nil
}

// supersede deletes the Migrations that the new one takes the place of, once it has begun. One that cannot be deleted is no harm:
// the newer one counts.
func (m *migrateRun) supersede(ctx context.Context, now *v1alpha1.Migration) {
	if !begun(now) || len(m.superseded) == 0 {
		return
	}
	names := m.superseded
	m.superseded = nil
	for _, name := range names {
		err := m.home.Migrations(now.Namespace).Delete(ctx, name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			m.steps.Note("The Migration %s, which has ended, could not be deleted (%s). It does not count any more.", name, cluster.ServerWords(err))
			continue
		}
		m.steps.Note("The Migration %s, which had ended, is deleted: this one takes its place.", name)
	}
}

// subcommand returns the command `spillway migrate VERB` for m.
func subcommand(ref cluster.KubeconfigRef, verb string, m *v1alpha1.Migration) string {
	return ref.Spillway("migrate", verb, m.Name, "-n", m.Namespace)
}
