//go:build linux

package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUpgradeFromPreviousRelease checks that a peering of the previous release keeps working, whichever cluster is
// upgraded first. Offloaded pods, their twins and the copies of their Secret, ConfigMap, Service and PVC must keep
// their UIDs, and new pods and namespaces must work with mixed versions. The same Peerings then rotate their
// credential, are revoked and restored, and survive a rollback.
func TestUpgradeFromPreviousRelease(t *testing.T) {
	inBothOrders(t, lab.PreviousRelease(), func(u *upgradeLab, order []string, shop *workload, check func(stage string)) {
		credential := u.credential()
		u.upgradeAll(lab.PreviousRelease(), order, check)
		u.rotateAndRevoke(shop, credential)
		for _, cluster := range order {
			u.spillway(u.current, "rollback", "--context", cluster, "--no-wait")
			u.replaceController(cluster, u.build(lab.PreviousRelease()))
			check("rolled-back-" + cluster)
		}
	})
}

// TestUpgradeFromThirdRelease is like TestUpgradeFromPreviousRelease for a peering of 0.3, without the rollback.
func TestUpgradeFromThirdRelease(t *testing.T) {
	inBothOrders(t, lab.ThirdRelease(), func(u *upgradeLab, order []string, shop *workload, check func(stage string)) {
		credential := u.credential()
		u.upgradeAll(lab.ThirdRelease(), order, check)
		u.rotateAndRevoke(shop, credential)
	})
}

// TestUpgradeFromSecondRelease is like TestUpgradeFromThirdRelease for a peering of 0.2.
// Its credential must be rotated once both clusters support that.
func TestUpgradeFromSecondRelease(t *testing.T) {
	inBothOrders(t, lab.SecondRelease(), func(u *upgradeLab, order []string, shop *workload, check func(stage string)) {
		credential := u.credential()
		for i, cluster := range order {
			u.upgrade(cluster, u.build(lab.ThirdRelease()))
			switch {
			case i == 0 && cluster == homeName:
				u.expectProviderTooOld()
			case i == 0:
				u.ageCredential()
			case cluster == homeName:
				u.awaitUnauthorized("a credential that is due for rotation", credential)
			}
			check("third-" + cluster)
		}

		u.upgradeAll(lab.ThirdRelease(), order, check)
		u.rotateAndRevoke(shop, credential)
	})
}

// inBothOrders runs test on a new peering of a release, once for each order of the clusters. check verifies that the
// workload shop is undisturbed, and that new pods and namespaces work.
func inBothOrders(t *testing.T, from lab.Release, test func(u *upgradeLab, order []string, shop *workload, check func(stage string))) {
	for name, order := range map[string][]string{"ConsumerFirst": {homeName, awayName}, "ProviderFirst": {awayName, homeName}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := newUpgradeLab(t, from, awayName)
			shop := u.createWorkload("shop", awayName)
			twinPVC := u.mountVolume(shop, "first")
			test(u, order, shop, func(stage string) {
				if got := u.mountVolume(shop, stage); got != twinPVC {
					t.Errorf("%s: a new pod mounts the twin PVC %s, want %s", stage, got, twinPVC)
				}
				u.keepsWorking(shop, stage)
				u.createWorkload(stage, awayName)
			})
		})
	}
}

// upgradeLab is a consumer, homeName, and its providers, on simulated nodes. Each cluster has a Helm release without
// workloads, which brings the CRDs, RBAC and admission policies of its version, and a controller of that version that
// runs beside it with those permissions.
type upgradeLab struct {
	t           *testing.T
	lab         *lab.Lab
	current     string // directory with the binaries built from this checkout
	clusters    map[string]*framework.ClusterClients
	controllers map[string]*lab.Proc
}

// newUpgradeLab installs a release in all clusters, and peers the consumer with each provider.
func newUpgradeLab(t *testing.T, from lab.Release, providers ...string) *upgradeLab {
	t.Helper()
	u := &upgradeLab{t: t, clusters: map[string]*framework.ClusterClients{}, controllers: map[string]*lab.Proc{}}
	released := u.build(from)
	current, err := lab.BuildSpillway(t.Context(), os.Stderr)
	u.check(err)
	u.current = current

	var clusters []lab.ClusterOptions
	for _, name := range append([]string{homeName}, providers...) {
		clusters = append(clusters, lab.ClusterOptions{Name: name, Simulated: []lab.NodeGroup{{Count: 1}}})
	}

	u.lab, err = lab.Up(t.Context(), lab.Options{Clusters: clusters})
	u.check(err)
	t.Cleanup(u.down)

	for _, c := range u.lab.Clusters() {
		u.clusters[c.Name()], err = framework.NewClusterClients(t.Context(), c, "upgrade-test")
		u.check(err)
		u.spillway(released, "install", "--context", c.Name(), "--no-wait", "--no-tunnel", "--set", "controller.enabled=false")
		u.startController(c.Name(), released)
	}

	for _, provider := range providers {
		u.spillway(released, "peer", "--context", homeName, "--remote-context", provider, "--timeout", waitTimeout.String())
	}
	return u
}

func (u *upgradeLab) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgradeLab) down() {
	if u.t.Failed() {
		for _, p := range u.controllers {
			log, _ := os.ReadFile(p.Log())
			u.t.Logf("the end of %s:\n%s", p.Log(), log[max(0, len(log)-8<<10):])
		}
	}
	if err := u.lab.Down(context.WithoutCancel(u.t.Context())); err != nil {
		u.t.Error(err)
	}
}

// spillway runs the CLI from a directory of binaries and returns its stdout. It fails the test on error.
func (u *upgradeLab) spillway(binDir string, args ...string) string {
	u.t.Helper()
	cmd := exec.CommandContext(u.t.Context(), filepath.Join(binDir, "spillway"), args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+u.lab.Kubeconfig())
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		u.t.Fatalf("%s: %v\n%s%s", cmd, err, &stderr, out)
	}
	return string(out)
}

// build returns the directory with the binaries of a release.
func (u *upgradeLab) build(r lab.Release) string {
	u.t.Helper()
	binDir, err := r.Build(u.t.Context())
	u.check(err)
	return binDir
}

// upgrade brings a cluster to the version in binDir in the order of a real upgrade: first the chart, then the
// controller.
func (u *upgradeLab) upgrade(cluster, binDir string, flags ...string) {
	u.t.Helper()
	u.spillway(binDir, append([]string{"upgrade", "--context", cluster, "--no-wait"}, flags...)...)
	u.replaceController(cluster, binDir)
}

// upgradeAll brings the clusters from a release to the checkout, one minor version at a time, and calls check after each
// upgrade.
func (u *upgradeLab) upgradeAll(from lab.Release, order []string, check func(stage string)) {
	u.t.Helper()

	for _, release := range from.UpgradePath() {
		for _, cluster := range order {
			u.upgrade(cluster, u.build(release))
			check("at-" + release.Commit + "-" + cluster)
		}
	}

	for _, cluster := range order {
		u.upgrade(cluster, u.current)
		check("upgraded-" + cluster)
	}
}

func (u *upgradeLab) replaceController(cluster, binDir string) {
	u.t.Helper()
	u.check(u.controllers[cluster].Stop(u.t.Context()))
	u.startController(cluster, binDir)
}

// startController starts the spillwayd in binDir, and waits until it is the leader.
func (u *upgradeLab) startController(cluster, binDir string) {
	u.t.Helper()
	s := u.clusters[cluster]
	started := metav1.NowMicro()
	kubeconfig, err := s.SpillwaydKubeconfig(u.t.Context())
	u.check(err)
	u.controllers[cluster], err = u.lab.Start(u.t.Context(), lab.Process{
		Name: cluster + "-" + filepath.Base(binDir), Path: filepath.Join(binDir, lab.Spillwayd),
		Args: []string{"controller", "--kubeconfig", kubeconfig, "--context", cluster, "--webhook-address", "127.0.0.1:0"},
	})
	u.check(err)

	framework.Eventually(u.t, waitTimeout, "the controller of "+cluster+" leads", func(ctx context.Context) error {
		lease, err := s.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.ControllerLease, metav1.GetOptions{})
		if err == nil && !started.Before(lease.Spec.RenewTime) {
			err = fmt.Errorf("the Lease was renewed at %v", lease.Spec.RenewTime)
		}
		return err
	})
}

// peeringsReady returns an error for each Peering that is not Ready, in any cluster.
func (u *upgradeLab) peeringsReady(ctx context.Context) error {
	var errs []error
	for name, s := range u.clusters {
		list, err := s.Peerings.List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, p := range list.Items {
			if !meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionReady) {
				errs = append(errs, fmt.Errorf("in %s, Peering %s is not Ready: %v", name, p.Name, p.Status.Conditions))
			}
		}
	}

	return errors.Join(errs...)
}

// TestNetworksWithThirdRelease checks that a declaration is reported while the provider is too old for it, and takes
// effect with its upgrade. An upgraded Peering must open no pods. Both clusters skip to the checkout, because no
// adjacent version is too old.
func TestNetworksWithThirdRelease(t *testing.T) {
	u := newUpgradeLab(t, lab.ThirdRelease(), awayName)
	patch := func(cluster, peering, spec string) {
		_, err := u.clusters[cluster].Peerings.Patch(t.Context(), peering, types.MergePatchType, []byte(`{"spec":`+spec+`}`), metav1.PatchOptions{})
		u.check(err)
	}

	await := func(what string, check func(*v1alpha1.Peering) bool) {
		framework.Eventually(t, waitTimeout, what, func(ctx context.Context) error {
			p, err := u.clusters[homeName].Peerings.Get(ctx, awayName, metav1.GetOptions{})
			if err == nil && !check(p) {
				err = fmt.Errorf("the status is %+v", p.Status)
			}
			return err
		})
	}

	hasReason := func(reason string) func(*v1alpha1.Peering) bool {
		return func(p *v1alpha1.Peering) bool {
			c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNetworksOpen)
			return c != nil && c.Reason == reason && p.Status.Tunnel.OpenPods == ""
		}
	}

	peer := exec.CommandContext(t.Context(), filepath.Join(u.current, "spillway"), "peer", "--kubeconfig", u.lab.Kubeconfig(),
		"--context", homeName, "--remote-context", awayName, "--tunnel", "Off", "--home-dns-zone", "corp.internal")
	if out, err := peer.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("is too old for borrow.dnsZones")) {
		t.Errorf("a declaration in a consumer of 0.3: %v\n%s", err, out)
	}

	patch(awayName, homeName, `{"tunnel":{"mode":"Tunnel"}}`)
	patch(homeName, awayName, `{"tunnel":{"mode":"Tunnel"}}`)
	await("the networks are exchanged", func(p *v1alpha1.Peering) bool {
		return p.Spec.Tunnel.Remote != nil && len(p.Spec.Tunnel.Remote.SeenRanges) > 0
	})
	u.upgrade(homeName, u.current, "--force")
	patch(homeName, awayName, `{"borrow":{"networks":[{"cidr":"192.168.77.0/24","ports":[{"port":5432}]}]}}`)
	await("the declaration is reported", hasReason(v1alpha1.ReasonNotAccepted))
	u.createWorkload("shop", awayName)
	u.upgrade(awayName, u.current, "--force")
	await("the declaration takes effect", hasReason(v1alpha1.ReasonNetworksOpen))
}
