package main

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/migrate"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withDatabase is withShop with a bound PVC of statefulset/db, and one of another workload.
func withDatabase(t *testing.T) *pair {
	p := withShop(t)
	p.Home.PutYAML(t, "/apis/storage.k8s.io/v1/storageclasses/standard",
		`{metadata: {name: standard, annotations: {spillway.dev/rehearsed-driver: disks}}, provisioner: disks}`)
	p.Home.PutYAML(t, "/apis/storage.k8s.io/v1/storageclasses/spillway", `{metadata: {name: spillway}, provisioner: spillway.dev/volumes}`)
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0", `
metadata: {namespace: shop, name: data-db-0, uid: uid-data}
spec: {storageClassName: standard, volumeName: pv-0, accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
status: {phase: Bound, capacity: {storage: 10Gi}}`)
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/persistentvolumeclaims/data-db-copy-0",
		`{metadata: {namespace: shop, name: data-db-copy-0}, spec: {storageClassName: other}}`)

	p.Home.PutYAML(t, pvPath+"pv-0", `
metadata: {name: pv-0, annotations: {pv.kubernetes.io/provisioned-by: disks}}
spec:
  storageClassName: standard
  capacity: {storage: 10Gi}
  csi: {driver: disks}
  claimRef: {namespace: shop, name: data-db-0, uid: uid-data}
status: {phase: Bound}`)
	return p
}

func transferStage(phase v1alpha1.MigrationPhase, transfer *v1alpha1.VolumeTransfer) stage {
	s := ref(phase, 1, 0, "")
	s.status.Transfers = []v1alpha1.MigratedVolumes{transfers.Summary(transfer)}
	return s
}

// putVolumeMigration stores the Migration db-to-cloud with one transfer. runMigrations ignores it.
func (p *pair) putVolumeMigration(t *testing.T, phase v1alpha1.MigrationPhase, transfer *v1alpha1.VolumeTransfer) {
	s := transferStage(phase, transfer)
	s.status.ObservedGeneration = 1
	p.Home.PutTransfer(t, transfer)
	p.Home.Put(migrationsPath+"db-to-cloud", clustertest.Stored("shop", "db-to-cloud", map[string]any{"preexisting": "yes"}, map[string]any{
		"spec":   v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "cloud"}, Volumes: &v1alpha1.MigrationVolumes{}},
		"status": s.status}))
}

// answerWith gives db-to-cloud the status of s after each change of its spec.
func (p *pair) answerWith(t *testing.T, s stage) {
	ctx, cancel := context.WithCancel(t.Context())
	c := p.Open(t, "home")
	var group sync.WaitGroup
	group.Go(func() {
		_ = cluster.WatchUntil(ctx, migrate.Source(c, "shop"), metav1.ListOptions{}, func(found map[string]*v1alpha1.Migration) bool {
			if m := found["shop/db-to-cloud"]; m.Generation > m.Status.ObservedGeneration {
				s.status.ObservedGeneration = m.Generation
				data, _ := json.Marshal(map[string]any{"status": s.status})
				_, _ = c.Migrations("shop").Patch(ctx, m.Name, types.MergePatchType, data, metav1.PatchOptions{}, "status")
			}
			return false
		})
	})
	t.Cleanup(func() {
		cancel()
		group.Wait()
	})
}

// expectVolumesSpec compares spec.volumes of db-to-cloud with JSON.
func (p *pair) expectVolumesSpec(t *testing.T, want string) {
	t.Helper()
	m, err := p.Open(t, "home").Migrations("shop").Get(t.Context(), "db-to-cloud", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	got, _ := json.Marshal(m.Spec.Volumes)
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Errorf("spec.volumes (-want +got):\n%s", diff)
	}
}

func TestMigrate_Volumes(t *testing.T) {
	p := withDatabase(t)
	p.Home.Deny("get persistentvolumes", "get volumetransfers", "get peerings", "get nodes") // a namespace user
	p.runMigrations(t, transferStage(v1alpha1.MigrationMoving, clustertest.Transferred(clustertest.Copying)),
		transferStage(v1alpha1.MigrationCompleted, clustertest.Transferred()))
	out := p.mustRun(t, strings.Fields("migrate sts/db -n shop --to cloud --volumes --storage-class fast --storage-class logs=cheap "+
		"--max-downtime 2m --bandwidth-limit 50Mi")...)
	expectOutput(t, out, "PVC data-db-0 to cloud: Completed", "- shop/data-db-0 (at home)",
		"spillway migrate release db-to-cloud -n shop", "spillway migrate rollback db-to-cloud -n shop")
	p.expectVolumesSpec(t, `{"storageClasses":{"logs":"cheap","standard":"fast"},"maxDowntime":"2m0s","bandwidthLimit":"50Mi"}`)
}

func TestMigrate_VolumesDryRun(t *testing.T) {
	const command = "migrate sts/db -n shop --to cloud --volumes --storage-class fast --dry-run"
	p := withDatabase(t)
	p.AddGateways()
	p.mustRun(t, "peer", "--remote-context", "cloud", "--remote-endpoint", "vpn.example.org:51820", "--endpoint", "none")
	p.Home.Written()
	p.Cloud.Written()
	expectOutput(t, p.mustRun(t, strings.Fields(command)...),
		"PVC data-db-0 (10Gi, class standard", ") is copied to class fast of cloud")
	p.Home.PutYAML(t, "/apis/storage.k8s.io/v1/storageclasses/standard", `{metadata: {name: standard}, provisioner: disks}`)

	code, out, _ := p.run(t, strings.Fields(command)...)
	if code != exitFailed {
		t.Errorf("exit %d for a driver without a rehearsal", code)
	}

	expectOutput(t, out, ") is refused", "spillway migrate rehearse")
	expectNoWrites(t, p)
}

func TestMigrate_VolumesNeedNewCRDs(t *testing.T) {
	p := withDatabase(t)
	p.Home.NoTransfers = true
	p.expectRefusal(t, "migrate sts/db -n shop --to cloud --volumes", "its CRDs are from an older version", "spillway upgrade")
}

func TestMigrate_BadVolumeFlags(t *testing.T) {
	p := newPair(t)
	const db = "migrate sts/db --to cloud "
	for command, want := range map[string]string{
		db + "--storage-class fast":                                      "--storage-class requires --volumes",
		db + "--max-downtime 1m":                                         "--max-downtime requires --volumes",
		"switch namespace shop --to cloud --bandwidth-limit 1Mi":         "--bandwidth-limit requires --volumes",
		db + "--volumes --max-downtime 0s":                               "must be positive",
		db + "--volumes --bandwidth-limit 50m":                           "is not a usable rate",
		db + "--volumes --bandwidth-limit 50MB/s":                        "is not a usable rate",
		db + "--volumes --storage-class a=":                              "invalid StorageClass name",
		db + "--volumes --storage-class a --storage-class b":             "both a and b",
		db + "--volumes --storage-class a=b --storage-class a=c":         "maps a twice",
		"migrate rollback m --discard-writes --overwrite-retained-disks": "mutually exclusive",
		db + "--read-limit 1Mi":                                          "--read-limit requires --volumes",
		db + "--volumes --final-copy some":                               "Use one of All, Changed",
		db + "--volumes --skip-checks fsgroup,all":                       `"all" is not valid`,
		db + "--volumes --target-size 20":                                "--target-size",
		"migrate release m --skip-checks FSGroup":                        "Use one of Audit",
		"migrate resume m --max-downtime -1s":                            "must be positive",
		"migrate release volumetransfer/":                                "is not a valid",
	} {
		t.Run(command, func(t *testing.T) {
			if code, _, errs := p.run(t, strings.Fields(command)...); code != exitUsage || !strings.Contains(errs, want) {
				t.Errorf("%s: exit %d, want %q in %s", command, code, want, errs)
			}
		})
	}
}

func TestMigrateResume_RaisesMaxDowntime(t *testing.T) {
	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationMoving, clustertest.Transferred(clustertest.Copying))
	p.mustRun(t, strings.Fields("migrate resume db-to-cloud -n shop --max-downtime 20m --no-wait")...)
	p.expectVolumesSpec(t, `{"maxDowntime":"20m0s"}`)
}

func TestMigrateRollback_SaysWhatIsLost(t *testing.T) {
	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationMoving, clustertest.Transferred(clustertest.Copying))
	p.expectRefusal(t, "migrate rollback db-to-cloud -n shop --discard-writes", "has no retained disk")
	p.putVolumeMigration(t, v1alpha1.MigrationCompleted, clustertest.Transferred())

	for _, row := range []struct{ flag, method, loss string }{
		{"--discard-writes", "DiscardWrites", "PersistentVolume retained-0): all writes since 2027-01-15T05:00:00Z are lost"},
		{"--overwrite-retained-disks", "OverwriteRetained", "the retained data of 2027-01-15T05:00:00Z is overwritten"},
		{"", "Copy", ""}, // the method of an earlier command does not apply
	} {
		expectOutput(t, p.mustRun(t, strings.Fields("migrate rollback db-to-cloud -n shop --no-wait --yes "+row.flag)...), row.loss)
		p.expectVolumesSpec(t, `{"rollbackMethod":"`+row.method+`"}`)
	}
}

func TestMigrateRollback_ChangesTransferOptions(t *testing.T) {
	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationCompleted, clustertest.Transferred())
	p.mustRun(t, strings.Fields("migrate rollback db-to-cloud -n shop --offline-copy --read-limit 1Mi --final-copy changed --no-wait")...)
	p.expectVolumesSpec(t, `{"readLimit":"1Mi","finalCopy":"Changed","offlineCopy":true,"rollbackMethod":"Copy"}`)
}

func TestMigrateRollback_DiscardsWritesOrFails(t *testing.T) {
	const command = "migrate rollback db-to-cloud -n shop --discard-writes --yes"
	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationMoving,
		clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) { t.Status.Phase = v1alpha1.TransferSwitching }))
	expectOutput(t, p.mustRun(t, strings.Fields(command+" --no-wait")...), "all writes since")

	p = withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationRollingBack, clustertest.Transferred())
	p.Home.PutTransfer(t, clustertest.Transferred(clustertest.Homeward, func(t *v1alpha1.VolumeTransfer) {
		t.Name = "back"
		t.Status.CommitTime = new(clustertest.Ago(time.Minute))
	}))
	p.expectRefusal(t, command, "no write was discarded: data-db-0 was already copied back")
}

func TestMigrateRollback_RefusesIfNothingWasMoved(t *testing.T) {
	p := withShop(t)
	p.Home.Put(migrationsPath+"db-to-cloud", clustertest.Stored("shop", "db-to-cloud", map[string]any{"preexisting": "yes"}, map[string]any{
		"spec":   v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "cloud"}},
		"status": v1alpha1.MigrationStatus{Phase: v1alpha1.MigrationCompleted, Workloads: []v1alpha1.MigratedWorkload{{From: "cloud"}}}}))
	p.expectRefusal(t, "migrate rollback db-to-cloud -n shop", "has moved nothing that a rollback could undo")
}

func TestMigrateRelease(t *testing.T) {
	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationPaused, clustertest.Transferred())
	for _, name := range []string{"db-to-cloud -n shop", "volumetransfer/db-0"} {
		t.Run(name, func(t *testing.T) {
			p.expectRefusal(t, "migrate release "+name, "has not finished")
		})
	}

	p.expectRefusal(t, "migrate release other -n shop", `there is no Migration "other"`)
	p.Home.Drop(migrationsPath + "db-to-cloud")
	p.putVolumeMigration(t, v1alpha1.MigrationCompleted, clustertest.Transferred())
	expectOutput(t, p.mustRun(t, strings.Fields("migrate release db-to-cloud -n shop --dry-run")...),
		"- shop/data-db-0 (at home, 10Gi, PersistentVolume retained-0)")
	expectNoWrites(t, p)
	p.answerWith(t, transferStage(v1alpha1.MigrationCompleted,
		clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) { t.Status.Phase = v1alpha1.TransferReleased })))

	var result migrate.Result
	out := p.mustRun(t, strings.Fields("migrate release db-to-cloud -n shop --yes -o json")...)
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	if !result.OK || len(result.RetainedDisks) != 1 || result.Migration.Transfers[0].Phase != v1alpha1.TransferReleased {
		t.Errorf("result: %+v", result)
	}
	p.expectVolumesSpec(t, `{"release":true}`)
}

func TestMigrateRelease_WithoutMigration(t *testing.T) {
	for _, name := range []string{"db-to-cloud -n shop", "volumetransfer/db-0"} {
		t.Run(name, func(t *testing.T) {
			p := withShop(t)
			p.Home.Drop("/api/v1/namespaces/shop")
			p.Home.PutTransfer(t, clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) {
				t.Status.Reason = "NotReady"
				t.Status.Message = "pod db-0 is not Ready"
			}))
			p.Home.PutTransfer(t, clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) {
				t.Name = "elsewhere"
				t.Spec.Namespace = "store"
			}))

			code, out, errs := p.run(t, strings.Fields("migrate release --yes --timeout 2s "+name)...)
			if code != exitFailed || !strings.Contains(errs, "data-db-0 is held back: pod db-0 is not Ready") {
				t.Errorf("%s: exit %d\n%s%s", name, code, out, errs)
			}
			if diff := cmp.Diff([]string{"PATCH /apis/spillway.dev/v1alpha1/volumetransfers/db-0"}, p.writesTo("volumetransfers")); diff != "" {
				t.Errorf("%s: writes (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestMigrateRollback_StopsWhenTransferFails(t *testing.T) {
	for _, reason := range []string{v1alpha1.ReasonTransferAborted, v1alpha1.ReasonTransferRefused} {
		t.Run(reason, func(t *testing.T) {
			p := withShop(t)
			p.putVolumeMigration(t, v1alpha1.MigrationCompleted, clustertest.Transferred())
			blocked := ref(v1alpha1.MigrationRollingBack, 1, 0, "the disk is full")
			blocked.status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionProgressing, Status: metav1.ConditionFalse, Reason: reason}}
			p.answerWith(t, blocked)

			code, out, errs := p.run(t, strings.Fields("migrate rollback db-to-cloud -n shop")...)
			if code != exitFailed || strings.Contains(out, "Everything is back") {
				t.Errorf("%s: exit %d\n%s%s", reason, code, out, errs)
			}

			expectOutput(t, errs, "the rollback of Migration db-to-cloud has stopped: the disk is full",
				"spillway migrate resume db-to-cloud -n shop")
		})
	}
}

// The controller acts on a release that it has ignored only after it has seen the field unset.
func TestMigrateRelease_RepeatsIgnoredRelease(t *testing.T) {
	p := withShop(t)
	ignored := transferStage(v1alpha1.MigrationRolledBack, clustertest.Transferred())
	ignored.status.ObservedGeneration = 1
	ignored.status.ReleaseIgnored = true
	p.Home.Put(migrationsPath+"db-to-cloud", clustertest.Stored("shop", "db-to-cloud", nil, map[string]any{
		"spec": v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "cloud"}, Rollback: true,
			Volumes: &v1alpha1.MigrationVolumes{Release: true}},
		"status": ignored.status}))

	command := strings.Fields("migrate release db-to-cloud -n shop --yes --timeout")
	if code, out, errs := p.run(t, append(command, "500ms")...); code != exitFailed {
		t.Errorf("without a controller: exit %d\n%s%s", code, out, errs)
	}

	p.expectVolumesSpec(t, `{}`)
	p.answerWith(t, transferStage(v1alpha1.MigrationRolledBack, clustertest.Transferred()))
	p.mustRun(t, append(command, "1m", "--no-wait")...)
	p.expectVolumesSpec(t, `{"release":true}`)
}

// After a return from a dead peer no disk is retained, but the PVC's volume has the policy Retain until the release.
func TestMigrateRelease_WithoutRetainedDisk(t *testing.T) {
	returned := clustertest.Transferred(clustertest.Homeward, func(t *v1alpha1.VolumeTransfer) {
		t.Status.Volumes[0].RetainedVolume = ""
		t.Status.Reason = "PodNotReady"
		t.Status.Message = "no pod is Ready"
	})

	p := withShop(t)
	p.putVolumeMigration(t, v1alpha1.MigrationRolledBack, returned)
	expectOutput(t, p.mustRun(t, strings.Fields("migrate release db-to-cloud -n shop --yes --no-wait")...), "No disk is retained")
	p.expectVolumesSpec(t, `{"release":true}`)

	code, out, errs := p.run(t, strings.Fields("migrate release volumetransfer/db-0 --yes --timeout 2s")...)
	if code != exitFailed || !strings.Contains(errs, "data-db-0 is held back: no pod is Ready") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
}
