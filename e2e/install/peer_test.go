//go:build linux

package install

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// freePodCIDRsHaveNoAlias checks the result of the first spillway peer.
func (env *testEnv) freePodCIDRsHaveNoAlias(t *testing.T) {
	for peer, s := range map[string]*testCluster{awayName: env.home, homeName: env.away} {
		p, err := s.Peerings.Get(t.Context(), peer, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}

		cidr := env.lab.Cluster(peer).PodCIDR()
		if want := (v1alpha1.Alias{Range: cidr, As: cidr}); !slices.Contains(p.Spec.Tunnel.Aliases, want) {
			t.Errorf("%s has the aliases %v, want %v", s.Name(), p.Spec.Tunnel.Aliases, want)
		}
		if metav1.HasAnnotation(p.ObjectMeta, v1alpha1.AnnotationNetworkPending) {
			t.Errorf("%s still has the annotation %s", s.Name(), v1alpha1.AnnotationNetworkPending)
		}
	}
}

// interruptedPeerResumes puts home's Peering into the state before the first exchange of networks. The controller knows
// the peer's network, and must leave it to spillway peer.
func (env *testEnv) interruptedPeerResumes(t *testing.T) {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"true"}},"spec":{"tunnel":{"remote":null,"aliases":null,"acceptedRanges":null}}}`,
		v1alpha1.AnnotationNetworkPending)
	if _, err := env.home.Peerings.Patch(t.Context(), awayName, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the controller waits for spillway peer", func(ctx context.Context) error {
		p, err := env.home.Peerings.Get(ctx, awayName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionTunnelUp)
		if c == nil || c.Reason != v1alpha1.ReasonNoNetwork || p.Spec.Tunnel.Remote != nil {
			return fmt.Errorf("TunnelUp is %+v, and the aliases are %v", c, p.Spec.Tunnel.Aliases)
		}
		return nil
	})

	env.spillway(t, "peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String())
	env.freePodCIDRsHaveNoAlias(t)
}

// tlsServerNameIsUsed peers through an address that the API server's certificate does not have, like that of a load
// balancer of kops, and then reads logs and runs a command through it.
func (env *testEnv) tlsServerNameIsUsed(t *testing.T) {
	config, err := clientcmd.LoadFromFile(env.lab.Kubeconfig())
	if err != nil {
		t.Fatal(err)
	}

	away := config.Clusters[config.Contexts[awayName].Cluster]
	away.TLSServerName = "kubernetes.default.svc"
	kubeconfig := filepath.Join(t.TempDir(), "config")
	if err := clientcmd.WriteToFile(*config, kubeconfig); err != nil {
		t.Fatal(err)
	}

	peer := []string{"peer", "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String()}
	env.spillway(t, append(peer, "--remote-kubeconfig", kubeconfig, "--remote-server", env.forwardAtHome(t, away.Server))...)
	t.Run("Offloaded", env.offloadedPodServes)
	env.spillway(t, append(peer, "--remote-server", away.Server)...)
}

// forwardAtHome returns the URL of a Service of home that forwards to server.
func (env *testEnv) forwardAtHome(t *testing.T, server string) string {
	to, err := netip.ParseAddrPort(strings.TrimPrefix(server, "https://"))
	if err != nil {
		t.Fatal(err)
	}

	ns := env.testNamespace(t, nil)
	object := metav1.ObjectMeta{Name: "api", Labels: map[string]string{discoveryv1.LabelServiceName: "api"}}
	service, err := env.home.Kube.CoreV1().Services(ns).Create(t.Context(),
		&corev1.Service{ObjectMeta: object, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 443}}}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := env.home.Kube.DiscoveryV1().EndpointSlices(ns).Create(t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta: object, AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{to.Addr().String()}}},
		Ports:     []discoveryv1.EndpointPort{{Port: ptr.To(int32(to.Port()))}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	return "https://" + service.Spec.ClusterIP
}
