//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// database is the name of the StatefulSet and of its Migration.
const database = "orders"

const databaseManifest = `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: orders, namespace: shop}
spec:
  selector: {matchLabels: {app: orders}}
  template:
    metadata: {labels: {app: orders}}
    spec:
      securityContext: {runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      containers:
      - name: postgres
        image: ` + realnode.DatabaseImage + `
        imagePullPolicy: Never
        env: [{name: PGHOST, value: 127.0.0.1}, {name: PGUSER, value: postgres}]
        readinessProbe: {exec: {command: [psql, -c, SELECT 1]}, periodSeconds: 1, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: ` + lab.ClassDisk + `, accessModes: [ReadWriteOnce], resources: {requests: {storage: 256Mi}}}
`

// missingForDatabase returns what this host lacks for moveDatabase, apart from real nodes.
func missingForDatabase() []string {
	return slices.Concat(realnode.StoragePreflight(), realnode.DatabasePreflight())
}

// realNodeBinaries returns the lab binaries that clusters with real nodes need in addition to a control plane.
func realNodeBinaries() []string {
	if len(missingForDatabase()) > 0 {
		return realnode.Binaries()
	}
	return append(realnode.Binaries(), lab.CSIProvisioner, lab.CSIResizer)
}

// moveDatabase moves PostgreSQL to cloud and back, and adds rows on both sides.
func (d *demo) moveDatabase(ctx context.Context) error {
	d.out.heading("Move a database, with its data",
		"PostgreSQL has an ordinary disk at home. Spillway copies the disk while the database runs, stops the pod briefly for the\n"+
			"last changes, and starts it in the cloud.\n"+
			"The first time, a rehearsal on a scratch volume shows that the storage driver is safe.")
	if missing := missingForDatabase(); len(missing) > 0 {
		d.out.line("   This is left out: %s.", missing[0])
		return nil
	}
	if err := d.startDatabase(ctx); err != nil {
		return err
	}
	if err := d.addOrders(ctx, home, 1000); err != nil {
		return err
	}

	rehearse := []string{"spillway", "migrate", "rehearse", "--storage-class", lab.ClassDisk, "--to", cloud, "--context", home}
	if err := d.runCommand(ctx, rehearse...); err != nil {
		return err
	}
	if err := d.runMigrate(ctx, "statefulset/"+database, "--to", cloud, "--volumes", "--name", database, "--soak", "2s"); err != nil {
		return err
	}
	if err := d.addOrders(ctx, cloud, 2000); err != nil {
		return err
	}

	d.out.heading("And back, with the new orders",
		"A rollback copies the data to a new disk at home. Spillway retains the old disks until you release them.")
	if err := d.runMigrate(ctx, "rollback", database); err != nil {
		return err
	}
	if err := d.addOrders(ctx, home, 3000); err != nil {
		return err
	}
	if err := d.runMigrate(ctx, "release", database); err != nil {
		return err
	}

	return d.runCommand(ctx, inShop("kubectl", "delete", "migrations.spillway.dev/"+database,
		"statefulset/"+database, "pvc/data-"+database+"-0")...)
}

// inShop returns a command for the demo's namespace at home.
func inShop(program string, args ...string) []string {
	return append([]string{program, "--context", home, "-n", namespace}, args...)
}

func (d *demo) runMigrate(ctx context.Context, args ...string) error {
	return d.runCommand(ctx, slices.Concat([]string{"spillway", "migrate"}, args, []string{"-n", namespace, "--context", home})...)
}

func (d *demo) startDatabase(ctx context.Context) error {
	if err := d.runCommandWithInput(ctx, databaseManifest, "kubectl", "--context", home, "apply", "-f", "-"); err != nil {
		return err
	}
	if err := d.runCommand(ctx, inShop("kubectl", "rollout", "status", "statefulset/"+database, "--timeout=2m")...); err != nil {
		return err
	}
	return d.runCommand(ctx, psql("CREATE TABLE orders (taken_in text)")...)
}

func psql(sql string) []string {
	return inShop("kubectl", "exec", database+"-0", "--", "psql", "-Atc", sql)
}

// addOrders adds 1000 rows in the cluster where the database should run, and checks the total.
func (d *demo) addOrders(ctx context.Context, cluster string, total int) error {
	pods, err := d.listPods(ctx, database)
	if err != nil {
		return err
	}
	if len(pods) != 1 || pods[0].isOffloaded() != (cluster == cloud) {
		return fmt.Errorf("the database does not run in %s", cluster)
	}

	insert := fmt.Sprintf("INSERT INTO orders SELECT '%s' FROM generate_series(1, 1000)", cluster)
	if err := d.runCommand(ctx, psql(insert)...); err != nil {
		return err
	}

	count := exec.CommandContext(ctx, d.kubectl, psql("SELECT count(*) FROM orders")[1:]...)
	count.Env = append(os.Environ(), "KUBECONFIG="+d.kubeconfig)
	out, err := count.Output()
	if got := strings.TrimSpace(string(out)); err != nil || got != fmt.Sprint(total) {
		return errors.Join(fmt.Errorf("the database has %q orders, not %d", got, total), err)
	}

	d.out.ok("the database runs on %s, and has all %d orders", pods[0].running().Spec.NodeName, total)
	return nil
}
