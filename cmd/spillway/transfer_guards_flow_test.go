package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const pvPath = "/api/v1/persistentvolumes/"

// withMovedVolume is withShop after shop/data-db-0 has been transferred to cloud.
func withMovedVolume(t *testing.T) *pair {
	p := withShop(t)
	p.Home.PutTransfer(t, clustertest.Transferred())
	p.Home.PutYAML(t, pvPath+"retained-0", `metadata: {name: retained-0, labels: {spillway.dev/volume-transfer: db-0}}`)
	p.Home.PutYAML(t, pvPath+"pv-0", `
metadata:
  name: pv-0
  labels: {spillway.dev/peer: cloud}
  annotations: {spillway.dev/transferred-by: db-0}
  finalizers: [spillway.dev/volume]
spec: {claimRef: {namespace: shop, name: data-db-0}}`)

	p.Cloud.PutYAML(t, "/api/v1/namespaces/shop-1f2e/persistentvolumeclaims/twin", `
metadata:
  namespace: shop-1f2e
  name: twin
  labels: {`+v1alpha1.LabelOrigin+`: id-home}
  annotations: {spillway.dev/transferred-by: db-0}`)
	return p
}

// expectRefusal runs a command that must fail without a write.
func (p *pair) expectRefusal(t *testing.T, command string, wants ...string) {
	t.Helper()
	code, out, errs := p.run(t, strings.Fields(command)...)
	if code != exitFailed {
		t.Errorf("%s: exit %d\n%s%s", command, code, out, errs)
	}
	expectOutput(t, errs, wants...)
	expectNoWrites(t, p)
}

func TestGuards_RefuseWhilePeerHasOnlyCopy(t *testing.T) {
	p := withMovedVolume(t)
	for _, command := range []string{"unpeer cloud", "unpeer cloud --force", "unpeer cloud --borrow-only", "drain cloud --force",
		"unpeer cloud --force --remote-context dead"} {
		t.Run(command, func(t *testing.T) {
			p.expectRefusal(t, command, "- shop/data-db-0: cloud has the only current copy",
				"spillway migrate statefulset/db -n shop --to home --volumes", "--discard-volumes")
		})
	}

	p.expectRefusal(t, "unpeer home --context cloud --force", "- shop-1f2e/twin: ", "--discard-volumes")
	expectOutput(t, p.mustRun(t, "unpeer", "cloud", "--dry-run"), "This would be refused", "shop/data-db-0")
	p.Home.Deny("get volumetransfers")
	p.expectRefusal(t, "unpeer cloud", "- shop/data-db-0: cloud has the only current copy")
}

func TestGuards_RefuseDuringTransfer(t *testing.T) {
	p := withShop(t)
	p.Home.PutTransfer(t, clustertest.Transferred(clustertest.Copying))
	for _, command := range []string{"unpeer cloud", "drain cloud", "unpeer home --context cloud --remote-context home"} {
		t.Run(command, func(t *testing.T) {
			p.expectRefusal(t, command, "- shop/data-db-0: its transfer to cloud is in progress")
		})
	}

	p.Cloud.PutYAML(t, "/api/v1/namespaces/shop-1f2e/pods/mover", `
metadata: {namespace: shop-1f2e, name: mover, labels: {`+v1alpha1.LabelOrigin+`: id-home, batch.kubernetes.io/job-name: receiver}}
spec: {containers: [{name: mover, args: [mover]}]}`)
	p.expectRefusal(t, "unpeer home --context cloud", "- shop-1f2e/mover: this pod is transferring")
}

func TestUnpeer_DiscardsVolumes(t *testing.T) {
	for name, row := range map[string]struct {
		command       string
		providerStays bool
	}{
		"at the consumer":  {command: "unpeer cloud --discard-volumes"},
		"at the provider":  {command: "unpeer home --context cloud --remote-context home --discard-volumes"},
		"the peer is dead": {command: "unpeer cloud --remote-context dead --discard-volumes", providerStays: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := withMovedVolume(t)
			expectOutput(t, p.mustRun(t, strings.Fields(row.command)...),
				"Discarding shop/data-db-0: all writes since 2027-01-15T05:00:00Z are lost; its retained disk at home stays")
			if paths := p.Home.Paths(); slices.Contains(paths, pvPath+"pv-0") || !slices.Contains(paths, pvPath+"retained-0") {
				t.Errorf("home has %v", paths)
			}
			if stays := slices.Contains(p.Cloud.Paths(), "/apis/spillway.dev/v1alpha1/peerings/home"); stays != row.providerStays {
				t.Errorf("the provider's Peering stays: %t", stays)
			}
		})
	}
}

// The provider's flag works whatever the tenant has written, and without access to the consumer.
func TestUnpeer_ProviderOverridesTenant(t *testing.T) {
	p := withMovedVolume(t)
	expectOutput(t, p.mustRun(t, "unpeer", "home", "--context", "cloud", "--discard-volumes"), "Discarding shop-1f2e/twin")
	expectNoWrites(t, &pair{&clustertest.Clusters{Home: p.Home, Cloud: p.Home}})
}

func TestDrain_DiscardVolumesDeletesNothing(t *testing.T) {
	p := withMovedVolume(t)
	p.Home.PutYAML(t, "/api/v1/namespaces/shop/pods/db-0", `
metadata: {namespace: shop, name: db-0, ownerReferences: [{kind: StatefulSet, name: db, controller: true}]}
spec:
  nodeName: spillway-cloud
  nodeSelector: {spillway.dev/peer: cloud}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]`)

	expectOutput(t, p.mustRun(t, "drain", "cloud", "--discard-volumes"), "Leaving shop/data-db-0 behind", "1 pod evicted")
	if writes := p.writesTo("persistentvolumes"); len(writes) > 0 {
		t.Errorf("written: %v", writes)
	}
}

func TestStatus_ListsTransfersAndRetainedDisks(t *testing.T) {
	p := withMovedVolume(t)
	p.Home.PutTransfer(t, clustertest.Transferred(clustertest.Copying, func(t *v1alpha1.VolumeTransfer) {
		t.Name = "db-1"
		t.Spec.PVCs[0].Name = "data-db-1"
	}))
	expectOutput(t, p.mustRun(t, "status"),
		"VolumeTransfer db-1 in namespace shop: data-db-1 to cloud: Copying, 3.0GiB of 8.0GiB in round 2",
		"Retained disk of shop/data-db-0 (at home, 10Gi, PersistentVolume retained-0), retained for ",
		"To release it: spillway migrate release volumetransfer/db-0")

	var overview status.Overview
	if err := json.Unmarshal([]byte(p.mustRun(t, "status", "-o", "json")), &overview); err != nil {
		t.Fatal(err)
	}
	if len(overview.Transfers) != 1 || len(overview.RetainedDisks) != 1 || overview.RetainedDisks[0].Since == nil {
		t.Errorf("transfers %+v, retained disks %+v", overview.Transfers, overview.RetainedDisks)
	}

	p.Home.Deny("get volumetransfers")
	p.mustRun(t, "status")
}
