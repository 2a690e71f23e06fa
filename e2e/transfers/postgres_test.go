//go:build linux

package transfers

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
)

// TestPostgreSQL moves a database to the peer and back, while pgbench at home uses it through its Service.
func TestPostgreSQL(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nil)
	db := f.startDatabase()
	before := f.pvc(statefulPVC)
	original := f.disks(home)

	f.expectText(f.migrate(statefulSet, peer, "--storage-class", lab.ClassDisk+"="+lab.ClassFixed, "--dry-run"),
		statefulPVC, lab.ClassFixed)
	db.underLoad(peer, func() { f.migrate(statefulSet, peer) })
	f.expectDisks(home, original)
	f.expectText(f.spillway("status", "-o", "json"), f.transfers()[0].Status.Volumes[0].RetainedVolume)

	f.restoreRecords()
	f.labelNamespace("false") // a typo does not keep the data from coming home
	db.underLoad(home, func() { f.control("rollback") })
	if disks := f.disks(home); len(disks) != 2 {
		t.Errorf("home has the disks %v, want the retained one and a new one", disks)
	}
	f.release()
	f.expectOnlyVolumes(1, 0)
	if f.disks(home)[0] == original[0] {
		t.Error("the rollback has reused the retained disk")
	}
	if after := f.pvc(statefulPVC); after.UID != before.UID {
		t.Errorf("the PVC was replaced: it was %s, and is %s", before.UID, after.UID)
	}
	db.expectConsistent()
}

// database is PostgreSQL with pgbench's tables, and a client pod.
type database struct {
	*fixture
	client testbed.Pod
}

const connection = "host=db user=postgres connect_timeout=5"

func (f *fixture) startDatabase() database {
	f.Helper()
	server := asNonRoot(testbed.PodSpec(realnode.DatabaseImage, "postgres", testbed.DataDir+"/postgres"))
	server.Containers[0].ReadinessProbe = &corev1.Probe{PeriodSeconds: 2, TimeoutSeconds: 30, ProbeHandler: corev1.ProbeHandler{
		Exec: &corev1.ExecAction{Command: []string{"psql", "host=127.0.0.1 user=postgres", "-c", "SELECT 1"}},
	}}

	client := asNonRoot(testbed.PodSpec(realnode.DatabaseImage, "sleep"))
	client.Containers[0].VolumeMounts = nil
	f.create(
		testbed.StatefulSet("db", server, lab.ClassDisk, framework.ShortOrLong("256Mi", "1Gi")),
		&corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "db"},
			Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "db"}, Ports: []corev1.ServicePort{{Port: 5432}}}},
		&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "client"}, Spec: client},
	)

	db := database{f, f.awaitPod(home, "client")}
	db.query("SELECT 1")
	_, err := f.Exec(f.Context(), db.client, "pgbench", "--initialize", "--quiet",
		"--scale", framework.ShortOrLong("1", "20"), connection)
	f.check(err)
	return db
}

// query waits until the database answers a query with a number.
func (db database) query(sql string) (result int) {
	db.Helper()
	db.eventually("the database answers", func(ctx context.Context) error {
		out, err := db.Exec(ctx, db.client, "psql", connection, "--no-align", "--tuples-only", "-c", sql)
		if err == nil {
			result, err = strconv.Atoi(strings.TrimSpace(out))
		}
		return err
	})
	return result
}

// committed returns the number of pgbench's transactions in the database.
func (db database) committed() int {
	db.Helper()
	return db.query("SELECT count(*) FROM pgbench_history")
}

// underLoad calls move while pgbench runs, which ends when the server stops. The server in cluster must have every
// transaction that pgbench has seen committed.
func (db database) underLoad(cluster string, move func()) {
	db.Helper()
	before := db.committed()
	report := make(chan string, 1)
	go func() {
		// With one client, no later transaction can stand in for a lost one.
		out, err := db.Exec(db.Context(), db.client, "pgbench", "--no-vacuum", "--client", "1",
			"--rate", "50", "--time", "3600", connection)
		report <- fmt.Sprint(out, err)
	}()
	db.eventually("pgbench commits transactions", func(context.Context) error {
		if db.committed() == before {
			return fmt.Errorf("there are still %d", before)
		}
		return nil
	})
	move()
	server := db.awaitPod(cluster, "db-0")
	db.eventually("pgbench ends", func(context.Context) error {
		if len(report) == 0 {
			return errors.New("it still has a connection")
		}
		return nil
	})
	text := <-report
	match := regexp.MustCompile(`transactions actually processed: ([1-9]\d*)`).FindStringSubmatch(text)
	if match == nil || (!strings.Contains(text, "administrator command") && !strings.Contains(text, "aborted")) {
		db.Fatalf("pgbench did not run until the server stopped:\n%s", text)
	}
	acknowledged, _ := strconv.Atoi(match[1])
	if got := db.committed() - before; got < acknowledged {
		db.Fatalf("DATA LOSS: pgbench has committed %d transactions, and %s has %d", acknowledged, cluster, got)
	}
	db.Logf("%s has all %d transactions", cluster, acknowledged)
	db.expectConsistent()

	log, err := db.Kube(cluster).CoreV1().Pods(server.Namespace).GetLogs(server.Name, &corev1.PodLogOptions{}).DoRaw(db.Context())
	db.check(err)
	if !regexp.MustCompile(`Bad checksums: +0\n`).Match(log) {
		db.Fatalf("pg_checksums was not clean in %s:\n%s", cluster, log)
	}
}

// expectConsistent checks that every transaction has changed all four tables by the same amount.
func (db database) expectConsistent() {
	db.Helper()
	const sums = `SELECT count(*) FROM (SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(tbalance) FROM pgbench_tellers
		UNION SELECT sum(bbalance) FROM pgbench_branches UNION SELECT sum(delta) FROM pgbench_history) AS sums`
	if n := db.query(sums); n != 1 {
		db.Errorf("DATA LOSS: pgbench's tables have %d different sums", n)
	}
}
