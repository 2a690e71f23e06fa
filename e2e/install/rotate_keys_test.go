//go:build linux

package install

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestRotateTunnelKeys rotates the WireGuard keys of each cluster while home reaches the provider's API server only
// through the tunnel. That takes controllers that run in pods.
func TestRotateTunnelKeys(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	peer := []string{"peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String()}
	env.spillway(t, append(peer, "--api-via", "tunnel")...)
	defer env.spillway(t, append(peer, "--api-via", "direct")...)
	ns := env.testNamespace(t, offloadLabels())
	url := env.createOffloadedService(t, ns, 1)
	env.startPod(t, ns, appPod("asks", map[string]string{corev1.LabelHostname: env.home.Nodes[0]}))
	inGit := env.peeringOf(t, env.home).Spec.Tunnel.Remote

	rotates := func(name string, s *testCluster, rotate func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			specs := env.userSpecs(t)
			before := env.peeringOf(t, s).Status.Tunnel.Local.Gateways[0].PublicKey
			rotate(t)
			env.awaitNewKey(t, s, before)
			env.tunnelIsUp(t)
			env.awaitReachable(t, ns, url, "a pod reaches the peer with the new keys")
			if diff := cmp.Diff(specs, env.userSpecs(t)); diff != "" {
				t.Errorf("the specs changed (-before +after):\n%s", diff)
			}
		})
	}
	for _, s := range env.clusters() {
		rotates(s.Name(), s, func(t *testing.T) { t.Log(env.spillway(t, rotateArgs(s)...)) })
	}
	// Git still has the provider's first key, and no controller at home remembers a later one.
	rotates("WaitsForPeer", env.away, func(t *testing.T) {
		defer env.stopControllers(t, env.home)()
		env.writeRemoteAtHome(t, inGit)
		out, err := env.run(t.Context(), append(rotateArgs(env.away), "--timeout", "5s")...)
		if err == nil || !strings.Contains(out, "still waiting for peer "+homeName) {
			t.Errorf("the command does not wait for the peer: %v\n%s", err, out)
		}
		env.awaitReachable(t, ns, url, "a pod reaches the peer while the rotation waits")
		env.stopControllers(t, env.away)()
	})
	for _, s := range env.clusters()[:framework.ShortOrLong(1, 2)] {
		rotates("Forced-"+s.Name(), s, func(t *testing.T) {
			func() {
				defer env.stopControllers(t, env.otherThan(s))()
				if out := env.spillway(t, append(rotateArgs(s), "--force")...); !strings.Contains(out, "run `spillway peer` again") {
					t.Errorf("the command does not say what the switch costs:\n%s", out)
				}
			}()
			env.spillway(t, peer...)
		})
	}
}

func rotateArgs(s *testCluster) []string {
	return []string{"rotate", "--tunnel-keys", "--context", s.Name(), "--timeout", waitTimeout.String()}
}

func (env *testEnv) otherThan(s *testCluster) *testCluster {
	if s == env.home {
		return env.away
	}
	return env.home
}

// peeringOf returns the Peering that s has for the other cluster.
func (env *testEnv) peeringOf(t *testing.T, s *testCluster) *v1alpha1.Peering {
	t.Helper()
	p, err := s.Peerings.Get(t.Context(), env.otherThan(s).Name(), metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// userSpecs returns the specs of both Peerings without spec.tunnel.remote, which the controllers maintain.
func (env *testEnv) userSpecs(t *testing.T) (specs []v1alpha1.PeeringSpec) {
	for _, s := range env.clusters() {
		spec := env.peeringOf(t, s).Spec
		spec.Tunnel.Remote = nil
		specs = append(specs, spec)
	}
	return specs
}

// awaitNewKey waits until s has replaced a key, and the other cluster has confirmed through the API that it has only
// the new one.
func (env *testEnv) awaitNewKey(t *testing.T, s *testCluster, old string) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "the peer has only the new key of "+s.Name(), func(ctx context.Context) error {
		p, err := s.Peerings.Get(ctx, env.otherThan(s).Name(), metav1.GetOptions{})
		if err != nil {
			return err
		}

		key := p.Status.Tunnel.Local.Gateways[0].PublicKey
		seen := p.Spec.Tunnel.Remote.SeenKeys
		if key == old || len(seen) != len(p.Status.Tunnel.Local.Gateways) || seen[0] != key {
			return fmt.Errorf("the key was %s and is %s, and the peer has %v; rotation %+v", old, key, seen, p.Status.Tunnel.KeyRotation)
		}
		return nil
	})
}

// writeRemoteAtHome replaces spec.tunnel.remote of home's Peering, as a GitOps tool would.
func (env *testEnv) writeRemoteAtHome(t *testing.T, remote *v1alpha1.ClusterNetwork) {
	t.Helper()
	framework.Eventually(t, waitTimeout, "spec.tunnel.remote is reverted", func(ctx context.Context) error {
		patch, err := peeringclient.NetworkPatch(env.peeringOf(t, env.home), remote, nil)
		if err == nil {
			_, err = env.home.Peerings.Patch(ctx, awayName, types.MergePatchType, patch, metav1.PatchOptions{})
		}
		return err
	})
}

// stopControllers removes the controller's pods in s, and returns a function that brings them back.
func (env *testEnv) stopControllers(t *testing.T, s *testCluster) (start func()) {
	t.Helper()
	const selector = "app.kubernetes.io/component=controller"
	kubectl := func(args ...string) {
		env.mustKubectl(t, append([]string{"--context", s.Name(), "-n", lab.SpillwayNamespace}, args...)...)
	}
	kubectl("scale", "deployment", "-l", selector, "--replicas=0")

	framework.Eventually(t, waitTimeout, "no controller runs in "+s.Name(), func(ctx context.Context) error {
		pods, err := s.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err == nil && len(pods.Items) > 0 {
			err = fmt.Errorf("%d pods remain", len(pods.Items))
		}
		return err
	})

	return func() {
		kubectl("scale", "deployment", "-l", selector, "--replicas=2")
		kubectl("rollout", "status", "deployment", "-l", selector, "--timeout", waitTimeout.String())
	}
}
