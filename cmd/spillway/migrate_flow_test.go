package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const migrationsPath = "/apis/spillway.dev/v1alpha1/namespaces/shop/migrations/"

// withShop peers home with cloud and puts workloads into namespace shop of home.
func withShop(t *testing.T) *pair {
	p := newPair(t)
	setUpPeering(t, p)
	p.Home.Put("/api/v1/namespaces/shop", map[string]any{"metadata": map[string]any{"name": "shop"}})
	pods := map[string]any{"metadata": map[string]any{"labels": map[string]any{"app": "web"}},
		"spec": map[string]any{"containers": []any{map[string]any{"name": "web",
			"envFrom": []any{map[string]any{"configMapRef": map[string]any{"name": "settings"}}}}}}}
	selector := map[string]any{"matchLabels": map[string]any{"app": "web"}}
	p.Home.Put("/apis/apps/v1/namespaces/shop/deployments/web", clustertest.Stored("shop", "web", map[string]any{"tier": "front"},
		map[string]any{"spec": map[string]any{"replicas": 10, "selector": selector, "template": pods}}))
	p.Home.Put("/apis/apps/v1/namespaces/shop/statefulsets/queue",
		clustertest.Stored("shop", "queue", nil,
			map[string]any{"spec": map[string]any{"replicas": 3, "selector": selector, "template": pods}}))
	p.Home.Put("/apis/apps/v1/namespaces/shop/statefulsets/db", clustertest.Stored("shop", "db", nil,
		map[string]any{"spec": map[string]any{"replicas": 1, "template": pods,
			"volumeClaimTemplates": []any{map[string]any{"metadata": map[string]any{"name": "data"}}}}}))
	p.Home.Put("/apis/batch/v1/namespaces/shop/cronjobs/report",
		clustertest.Stored("shop", "report", nil,
			map[string]any{"spec": map[string]any{"jobTemplate": map[string]any{"spec": map[string]any{"template": pods}}}}))
	p.Home.Put("/api/v1/namespaces/shop/services/web", clustertest.Stored("shop", "web", nil,
		map[string]any{"spec": map[string]any{"selector": map[string]any{"app": "web"}}}))
	p.Home.Put("/api/v1/nodes/spillway-cloud", map[string]any{"metadata": map[string]any{"name": "spillway-cloud",
		"labels": map[string]any{v1alpha1.LabelPeer: "cloud"}},
		"status": map[string]any{"conditions": []any{map[string]any{"type": "Ready", "status": "True"}},
			"allocatable": map[string]any{"cpu": "64", "memory": "256Gi", "pods": "200"}}})
	p.Home.Written()
	p.Cloud.Written()
	return p
}

// stage is one status that the fake controller gives a Migration.
type stage struct {
	status v1alpha1.MigrationStatus
}

func ref(phase v1alpha1.MigrationPhase, step, moved int32, message string) stage {
	return stage{status: v1alpha1.MigrationStatus{Phase: phase, Step: step, Message: message, Detail: message,
		Workloads: []v1alpha1.MigratedWorkload{
			{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}, Replicas: 10, Moved: moved}}}}
}

// runMigrations applies the stages in order to each new Migration of namespace shop, until the test ends.
func (p *pair) runMigrations(t *testing.T, stages ...stage) {
	ctx, cancel := context.WithCancel(t.Context())
	c := p.Open(t, "home")
	done := map[types.UID]int{}
	var group sync.WaitGroup
	group.Go(func() {
		_ = cluster.WatchUntil(ctx, migrate.Source(c, "shop"), metav1.ListOptions{}, func(found map[string]*v1alpha1.Migration) bool {
			for _, m := range found {
				if m.Labels["preexisting"] != "" || done[m.UID] == len(stages) {
					continue
				}

				status := stages[done[m.UID]].status
				status.ObservedGeneration = m.Generation
				done[m.UID]++
				data, err := json.Marshal(map[string]any{"status": status})
				if err == nil {
					_, err = c.Migrations("shop").Patch(ctx, m.Name, types.MergePatchType, data, metav1.PatchOptions{}, "status")
				}
				if err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}

			return false
		})
	})
	t.Cleanup(func() {
		cancel()
		group.Wait()
	})
}

// putMigration stores a Migration of deployment/web in namespace shop, which runMigrations ignores.
func (p *pair) putMigration(name string, s stage) {
	s.status.ObservedGeneration = 1
	p.Home.Put(migrationsPath+name,
		map[string]any{"metadata": map[string]any{"name": name, "namespace": "shop", "labels": map[string]any{"preexisting": "yes"}},
			"spec": v1alpha1.MigrationSpec{Workloads: v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment,
				Name: "web"}}}, To: v1alpha1.Destination{Peer: "cloud"}},
			"status": s.status})
}

// writesTo returns the writes to a resource at home, except status updates.
func (p *pair) writesTo(resource string) []string {
	return slices.DeleteFunc(p.Home.Written(),
		func(w string) bool { return !strings.Contains(w, "/"+resource) || strings.HasSuffix(w, "/status") })
}

func TestMigrate_ShowsEachStep(t *testing.T) {
	p := withShop(t)
	p.putMigration("web-to-cloud", ref(v1alpha1.MigrationCompleted, 1, 10, ""))
	p.runMigrations(t, ref(v1alpha1.MigrationMoving, 1, 0, "1 pod is moving"),
		ref(v1alpha1.MigrationGating, 1, 1, "soaks"), ref(v1alpha1.MigrationMoving, 2, 1, ""),
		ref(v1alpha1.MigrationMoving, 3, 5, ""), ref(v1alpha1.MigrationCompleted, 3, 10, "the selected workloads have moved to cloud"))

	out := p.mustRun(t, "migrate", "deploy/web", "-n", "shop", "--to", "cloud", "--steps", "10,50%,100",
		"--max-concurrent", "2", "--on-failure", "pause",
		"--soak", "1m", "--http", "http://web.shop.svc", "--max-p99", "300ms")
	for _, want := range []string{"deployment/web moves from home to cloud: 1, 5, 10 of its 10 pods",
		"Dependencies: configmap/settings, service/web",
		"✓ Migration web-to-cloud-2", "Deleted the finished Migration web-to-cloud,", "✓ step 1 of 3 (10 %)", "✓ step 2 of 3 (50 %)",
		"✓ step 3 of 3 (100 %)",
		"1 workload moved to cloud (10 pods) in"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	m, err := p.Open(t, "home").Migrations("shop").Get(t.Context(), "web-to-cloud-2", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	want := `{"workloads":{"names":[{"kind":"Deployment","name":"web"}]},"to":{"peer":"cloud"},"steps":[10,50,100],` +
		`"gate":{"soak":"1m0s","http":{"url":"http://web.shop.svc","maxP99":"300ms"}},"onFailure":"Pause","maxConcurrent":2}`
	got, err := json.Marshal(m.Spec)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"POST " + strings.TrimSuffix(migrationsPath, "/"), "DELETE " + migrationsPath + "web-to-cloud"},
		p.writesTo("migrations")); diff != "" {
		t.Error(diff)
	}
}

func TestMigrate_Outcomes(t *testing.T) {
	for name, row := range map[string]struct {
		args   []string
		stages []stage
		code   int
		want   []string
	}{
		"refused": {stages: []stage{ref(v1alpha1.MigrationRefused, 0, 0, "cloud has no capacity for 10 pods")}, code: 1,
			want: []string{"was refused: cloud has no capacity for 10 pods.", "Nothing has moved."}},
		"rolled back": {stages: []stage{ref(v1alpha1.MigrationMoving, 1, 3, ""), ref(v1alpha1.MigrationRollingBack, 1, 2, ""),
			ref(v1alpha1.MigrationRolledBack, 1, 0, "the gate failed: 12 % errors")}, code: 1,
			want: []string{"was rolled back: the gate failed: 12 % errors.", "Everything is back where it was"}},
		"paused": {stages: []stage{ref(v1alpha1.MigrationPaused, 1, 3, "the gate failed")}, code: 1,
			want: []string{"is paused: the gate failed.", "spillway migrate resume web-to-cloud -n shop"}},
		"no wait": {args: []string{"--no-wait"}, stages: []stage{ref(v1alpha1.MigrationMoving, 1, 0, "")},
			want: []string{"It continues without this command", "spillway migrate status web-to-cloud -n shop"}},
		"no wait, refused": {args: []string{"--wait=false"}, stages: []stage{ref(v1alpha1.MigrationRefused, 0, 0, "no capacity")}, code: 1,
			want: []string{"was refused: no capacity"}},
		"dry run": {args: []string{"--dry-run"}, want: []string{"deployment/web moves from home to cloud: 10 pods in one step",
			"nothing was changed"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := withShop(t)
			if len(row.stages) > 0 {
				p.runMigrations(t, row.stages...)
			}

			code, out, errs := p.run(t, append([]string{"migrate", "deployment/web", "-n", "shop", "--to", "cloud"}, row.args...)...)
			if code != row.code {
				t.Errorf("exit %d, want %d\n%s%s", code, row.code, out, errs)
			}

			for _, want := range row.want {
				if !strings.Contains(out+errs, want) {
					t.Errorf("output lacks %q:\n%s%s", want, out, errs)
				}
			}

			if writes := p.writesTo("migrations"); (name == "dry run") != (len(writes) == 0) {
				t.Errorf("written: %v", writes)
			}
		})
	}
}

// interrupter buffers a command's output, and calls interrupt once the output contains trigger.
type interrupter struct {
	bytes.Buffer
	trigger   string
	interrupt func()
}

func (w *interrupter) Write(p []byte) (int, error) {
	n, err := w.Buffer.Write(p)
	if strings.Contains(w.String(), w.trigger) {
		w.interrupt()
	}
	return n, err
}

func TestMigrate_ContinuesAfterInterrupt(t *testing.T) {
	p := withShop(t)
	p.runMigrations(t, ref(v1alpha1.MigrationMoving, 1, 3, ""))
	ctx, interrupt := context.WithCancel(t.Context())
	out := &interrupter{trigger: "✓ Migration web-to-cloud", interrupt: interrupt}
	errs := &bytes.Buffer{}
	t.Setenv("KUBECONFIG", p.Kubeconfig)

	code := run(ctx, []string{"spillway", "migrate", "deployment/web", "-n", "shop", "--to", "cloud"},
		console.Terminal{Out: out, Err: errs})
	if code != exitFailed || !strings.Contains(errs.String(), "the Migration web-to-cloud continues") ||
		!strings.Contains(errs.String(), "spillway migrate status web-to-cloud -n shop") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	if writes := p.writesTo("migrations"); len(writes) != 1 {
		t.Errorf("written: %v", writes)
	}
}

func TestSwitch_MovesAllInOneStep(t *testing.T) {
	p := withShop(t)
	p.Home.Put("/apis/apps/v1/namespaces/shop/statefulsets/db", clustertest.Stored("shop", "db", nil, map[string]any{}))
	p.runMigrations(t, ref(v1alpha1.MigrationMoving, 1, 3, ""), ref(v1alpha1.MigrationCompleted, 1, 10, ""))
	var result migrate.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, "switch", "namespace", "shop", "--to", "cloud", "-o", "json")), &result); err != nil {
		t.Fatal(err)
	}

	m := result.Migration
	if !result.OK || result.Command != "switch" || m == nil || m.Name != "shop-to-cloud" || m.Phase != "Completed" || m.Moved != 10 ||
		len(result.Check.Moves) != 4 {
		t.Errorf("result: %+v %+v", result, m)
	}
}

func TestMigrate_PauseResumeRollback(t *testing.T) {
	p := withShop(t)
	p.putMigration("busy", ref(v1alpha1.MigrationMoving, 1, 3, ""))
	p.putMigration("done", ref(v1alpha1.MigrationCompleted, 1, 10, ""))
	p.putMigration("stuck", ref(v1alpha1.MigrationPaused, 1, 5, "the gate failed"))

	reply := func(name string, phase v1alpha1.MigrationPhase, moved int32) {
		c := p.Open(t, "home")
		ctx := t.Context()
		go func() {
			_ = cluster.WatchUntil(ctx, migrate.Source(c, "shop"), cluster.ByName(name), func(found map[string]*v1alpha1.Migration) bool {
				m := found["shop/"+name]
				if m.Generation == 1 || (m.Spec.Paused && phase != v1alpha1.MigrationPaused) {
					return false
				}
				s := ref(phase, 1, moved, "as requested").status
				s.ObservedGeneration = m.Generation
				data, _ := json.Marshal(map[string]any{"status": s})
				_, err := c.Migrations("shop").Patch(ctx, name, types.MergePatchType, data, metav1.PatchOptions{}, "status")
				return err == nil
			})
		}()
	}

	reply("busy", v1alpha1.MigrationPaused, 4)
	if out := p.mustRun(t, "migrate", "pause", "busy", "-n", "shop"); !strings.Contains(out, "It is paused: 4 of 10 moved") {
		t.Error(out)
	}

	reply("done", v1alpha1.MigrationRolledBack, 0)
	if out := p.mustRun(t, "migrate", "rollback", "done", "-n", "shop"); !strings.Contains(out,
		"Everything is back where it was: as requested.") {
		t.Error(out)
	}

	reply("stuck", v1alpha1.MigrationCompleted, 10)
	if out := p.mustRun(t, "migrate", "resume", "stuck", "-n", "shop"); !strings.Contains(out, "1 workload moved to cloud") {
		t.Error(out)
	}

	out := p.mustRun(t, "migrate", "list", "-A")
	for _, want := range []string{"busy    cloud   Paused       0%      4/10", "done    cloud   RolledBack", "stuck   cloud   Completed"} {
		if !strings.Contains(out, want) {
			t.Errorf("list lacks %q:\n%s", want, out)
		}
	}

	if out := p.mustRun(t, "migrate", "status", "busy", "-n", "shop"); !strings.Contains(out, "deployment/web   home   4/10") ||
		!strings.Contains(out, "████░░") {
		t.Error(out)
	}
}

// Invalid input prints the problem and a suggested action, sets the right exit code, and writes nothing.
func TestMigrate_BadInput(t *testing.T) {
	for name, row := range badMigrations() {
		t.Run(name, func(t *testing.T) {
			p := withShop(t)
			p.putMigration("busy", ref(v1alpha1.MigrationPaused, 1, 5, ""))
			p.putMigration("done", ref(v1alpha1.MigrationCompleted, 1, 10, ""))
			code, out, errs := p.run(t, row.args...)
			if code != row.code {
				t.Errorf("exit %d, want %d\n%s%s", code, row.code, out, errs)
			}

			for _, want := range row.want {
				if !strings.Contains(errs, want) {
					t.Errorf("stderr lacks %q:\n%s", want, errs)
				}
			}
			expectNoWrites(t, p)
		})
	}
}

// badInput is an invalid command line and the expected failure.
type badInput struct {
	args []string
	code int
	want []string // in stderr
}

func badMigrations() map[string]badInput {
	web := func(flags ...string) []string {
		return append([]string{"migrate", "deployment/web", "-n", "shop", "--to", "cloud"}, flags...)
	}
	queue := func(flags ...string) []string {
		return append([]string{"migrate", "sts/queue", "-n", "shop"}, flags...)
	}

	rows := map[string]badInput{
		"nothing":        {[]string{"migrate", "--to", "cloud"}, 2, []string{"there is no workload to move", "deployment/web"}},
		"no destination": {queue(), 2, []string{"there is no destination"}},
		"both":           {web("--all"), 2, []string{"are mutually exclusive"}},
		"twice":          {web("deploy/web"), 2, []string{"deployment/web is given twice"}},
		"bare name":      {[]string{"migrate", "web", "--to", "cloud"}, 2, []string{`"web" does not name a workload`}},
		"kind": {[]string{"migrate", "replicationcontroller/x", "--to", "cloud"}, 2,
			[]string{`"replicationcontroller" is not a kind of workload`}},
		"DaemonSet":           {[]string{"migrate", "ds/x", "--to", "cloud"}, 2, []string{`"ds/x" cannot be moved`, "belong to the nodes"}},
		"pod":                 {[]string{"migrate", "pod/x", "--to", "cloud"}, 2, []string{"that creates it"}},
		"selector":            {[]string{"migrate", "-l", "a==b==c", "--to", "cloud"}, 2, []string{`--selector "a==b==c"`}},
		"peer name":           {queue("--to", "The_Cloud"), 2, []string{`--to "The_Cloud" is not a valid peer name`}},
		"decreasing steps":    {web("--steps", "50,10,100"), 2, []string{"10 does not come after 50", "rise to 100"}},
		"equal steps":         {web("--steps", "50,50,100"), 2, []string{"50 does not come after 50"}},
		"last step below 100": {web("--steps", "10,50"), 2, []string{"ends at 50"}},
		"zero step":           {web("--steps", "0,100"), 2, []string{`"0" is not a percentage`}},
		"step above 100":      {web("--steps", "50,200"), 2, []string{`"200" is not a percentage`}},
		"empty step":          {web("--steps", "50,,100"), 2, []string{`"" is not a percentage`}},
		"soak":                {web("--soak", "60"), 2, []string{`--soak "60" is not a duration`}},
		"step timeout":        {web("--step-timeout", "0s"), 2, []string{"--step-timeout 0s"}},
		"failure":             {web("--on-failure", "panic"), 2, []string{"Use rollback or pause."}},
		"zero concurrency":    {web("--max-concurrent", "0"), 2, []string{"--max-concurrent 0 must be positive"}},
		"no http":             {web("--max-p99", "1s"), 2, []string{"--max-p99 requires --http"}},
		"no address":          {web("--http", "web.shop.svc"), 2, []string{`--http "web.shop.svc" is not an HTTP URL`}},
		"errors":              {web("--http", "http://web", "--max-error-percent", "101"), 2, []string{"--max-error-percent 101"}},
		"no prometheus":       {web("--query", "up"), 2, []string{"--query requires --prometheus"}},
		"no query":            {web("--prometheus", "http://prom", "--max", "1"), 2, []string{"the query for Prometheus is missing"}},
		"no limit":            {web("--prometheus", "http://prom", "--query", "up"), 2, []string{"Add --min or --max."}},
		"limit":               {web("--prometheus", "http://prom", "--query", "up", "--min", "one"), 2, []string{`--min "one"`}},
		"job":                 {web("--job", "A"), 2, []string{`--job "A"`}},
		"name":                {web("--name", "A"), 2, []string{`"A" is not a valid Migration name`}},
		"namespace":           {[]string{"migrate", "--all", "-n", "A", "--to", "cloud"}, 2, []string{`"A" is not a valid namespace name`}},
		"unknown flag":        {web("--step"), 2, []string{"unknown flag: --step", "migrate --help"}},
		"two namespaces":      {[]string{"switch", "namespace", "a", "b", "--to", "cloud"}, 2, []string{"one namespace"}},
		"no such namespace":   {[]string{"switch", "namespace", "shoop", "--to", "cloud"}, 1, []string{`no namespace "shoop"`}},
		"no such workload": {[]string{"migrate", "deployment/wep", "-n", "shop", "--to", "cloud"}, 1,
			[]string{`no Deployment "wep" in namespace "shop"`, "There are: web."}},
		"nothing selected": {[]string{"migrate", "-l", "tier=back", "-n", "shop", "--to", "cloud"}, 1,
			[]string{"matches none of the 4 workloads"}},
		"no such peer": {queue("--to", "clout"), 1, []string{`no peer "clout"`, "There are: cloud, and home."}},
		"no such job":  {queue("--to", "cloud", "--job", "smoke"), 1, []string{`no CronJob "smoke"`, "There are: report."}},
		"volume": {[]string{"migrate", "sts/db", "-n", "shop", "--to", "cloud"}, 1,
			[]string{"statefulset/db has PVCs (volumeClaimTemplates data), which cannot follow", "Nothing has moved."}},
		"already moving": {web(), 1, []string{`the Migration "busy" is already moving deployment/web (Paused)`,
			"spillway migrate rollback busy -n shop"}},
		"name taken": {queue("--to", "cloud", "--name", "done"), 1, []string{`the Migration "done" already exists`}},
	}

	for verb, reason := range map[string]string{"pause": "there is nothing to pause",
		"resume": "there is nothing to resume", "status": "", "rollback": ""} {
		rows[verb+" without a name"] = badInput{[]string{"migrate", verb}, 2, []string{"takes the name of one Migration"}}
		rows[verb+" of an unknown Migration"] = badInput{[]string{"migrate", verb, "lost", "-n", "shop"}, 1,
			[]string{`no Migration "lost" in namespace "shop"`, "There are: busy, done."}}
		if reason != "" {
			rows[verb+" of a finished Migration"] = badInput{[]string{"migrate", verb, "done", "-n", "shop"}, 1,
				[]string{fmt.Sprintf("the Migration done is Completed: %s", reason)}}
		}
	}

	return rows
}
