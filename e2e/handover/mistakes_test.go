//go:build linux

package handover

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	plan "github.com/spillway-dev/spillway/internal/handover"
)

// TestMistakes hands over a Helm release with a database under a writer, while its user makes ordinary mistakes.
func TestMistakes(t *testing.T) {
	f := newFixture(t, framework.Options{Nodes: 1})
	partial := f.installStore("partial", "") // the first handover mirrors its headless Service
	s := f.migrateStore("store")
	start := handover("start", s.namespace)
	rollback := handover("rollback", s.namespace)
	finish := handover("finish", s.namespace)

	t.Log("manifests that lack a value or the namespace, and have a new password")
	f.expectRefusal(start+s.render(""), "does not mount the PVC data-db-0", "Nothing was changed")
	f.expectRefusal(start+s.render("--set persistence=true --namespace default"), "secret/db in namespace default")
	start += s.render("--set persistence=true")
	f.spillway(start, "Replaced by -f: statefulset/db", "--replace-secret: secret/db")
	if s.password(cloud) != s.password(home) {
		t.Error("the password was replaced")
	}
	s.expectAllRows(cloud)

	t.Log("a rollback while the cloud is cordoned")
	pods := f.pods(cloud, s.namespace)
	f.spillway("cordon " + cloud)
	f.expectRefusal(rollback+" --dry-run", "is cordoned")
	f.expectRefusal(rollback, "spillway uncordon "+cloud, "Nothing was changed")
	if after := f.pods(cloud, s.namespace); after != pods {
		t.Errorf("the refused rollback has stopped pods:\nbefore: %s\nafter:  %s", pods, after)
	}
	if out := f.expectRefusal(rollback+" --skip-checks Scheduling --timeout 20s", "To run it in the cloud again"); strings.Contains(out, "runs at home") {
		t.Error("the rollback says that a Pending pod runs")
	}
	f.spillway(start)
	f.spillway("uncordon " + cloud)
	s.expectAllRows(cloud)

	t.Log("the database is deleted in the cloud with its PVC, and applied again")
	f.kubectl(cloud, "-n store delete statefulset/db pvc/data-db-0")
	f.kubectl(cloud, "-n store apply --server-side --force-conflicts"+s.render("--set persistence=true"))
	f.eventually(cloud, "-n store get events", "this PVC would be empty")
	f.expectRefusal(finish, "no longer has the PersistentVolume", "handover start store")
	f.spillway(start)
	s.expectAllRows(cloud)

	t.Log("configuration changes at home")
	f.kubectl(home, "-n store create secret generic token --from-literal value=old")
	f.expectRefusal(finish, "secret/token exists only at home")
	f.spillway(start)
	f.kubectl(home, "-n store patch secret token -p", `{"data": {"value": "bmV3"}}`)
	f.expectRefusal(finish, "secret/token has changed at home")
	f.spillway(start)
	f.eventually(cloud, "-n store get secret token -o jsonpath={.data.value}", "bmV3")

	t.Log("a deployment at home after finish")
	f.spillway(finish, "To lift that fence")
	s.expectFenced()
	s.expectAllRows(cloud)

	t.Log("an upgrade of a release of which a part has stayed at home")
	f.spillway(handover("start", partial.namespace) + " --leave deployment/web")
	f.spillway(handover("finish", partial.namespace))
	_, err := partial.tryHelm(home, "upgrade store testdata/store --set greeting=again")
	f.check(err)
	f.kubectl(home, "-n partial rollout status deployment/web --timeout 2m")
	f.eventually(home, "-n partial get events", "lift the fence")
	if pod := f.kubectl(home, "-n partial get pod db-0 --ignore-not-found"); pod != "" {
		t.Errorf("the database has a pod at home:\n%s", pod)
	}
	f.spillway("status", "partial/db: It was handed over to "+cloud+", but exists at home again")

	t.Log("the fence outlasts unpeer, and can be lifted")
	f.spillway("unpeer " + cloud)
	s.expectFenced()
	f.kubectl(home, plan.LiftFenceArgs(s.namespace))
	f.eventually(home, "-n store apply"+s.render(""), "statefulset.apps/db")
}

// TestBegunByPreviousRelease upgrades Spillway while one handover is finished, two are started, and one is still to come.
func TestBegunByPreviousRelease(t *testing.T) {
	f := newFixture(t, framework.Options{Nodes: 1, Release: new(lab.PreviousRelease())})
	forward := f.migrateStore("forward")
	back := f.migrateStore("back")
	finished := f.installStore("finished", "")
	later := f.installStore("later", "")
	for _, s := range []store{forward, back, finished} {
		// That release cannot take over the mirror of a headless Service.
		f.kubectl(cloud, "-n "+s.namespace+" delete service members --ignore-not-found")
		f.spillway(handover("start", s.namespace))
	}
	f.spillway(handover("finish", finished.namespace))
	_, err := finished.tryHelm(home, "upgrade store testdata/store --wait")
	f.check(err)

	f.check(f.Upgrade(t.Context()))
	f.spillway("status --wait")

	f.spillway("status", "handover fence finished", "finished/db: It was handed over to "+cloud+", but exists at home again")
	f.spillway("handover fence finished", "scale statefulset/db --replicas 0")
	f.kubectl(home, "-n finished delete statefulset/db deployment/web --cascade=foreground")

	// Another tool in the cloud deletes the twin PVC while the native pod has its disk.
	twins := "-n " + f.NamespaceIn(cloud, back.namespace)
	f.eventually(cloud, twins+" get pvc -o jsonpath={.items[*].metadata.finalizers}", "spillway.dev/retain-disk")
	f.kubectl(cloud, twins+" delete pvc --all --wait=false")
	f.spillway(handover("rollback", back.namespace), "Home runs back again")
	back.expectAllRows(home)

	f.spillway(handover("finish", forward.namespace))
	forward.expectFenced()
	forward.expectAllRows(cloud)

	finished.expectFenced()
	f.spillway(handover("start", later.namespace), "now runs later")
}
