package install

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// newDNSRun returns an installation with --edit-coredns, and its output. No rollout completes in its cluster.
func newDNSRun(objects ...runtime.Object) (*installRun, *strings.Builder) {
	out := &strings.Builder{}
	return &installRun{
		options: installOptions{editDNS: true}, values: map[string]any{"services": map[string]any{"enabled": true}},
		home:  &cluster.Cluster{Context: "home", Kube: fake.NewClientset(objects...)},
		steps: console.NewSteps(console.Terminal{Out: out, Err: out}, ""),
	}, out
}

func expectConfigMaps(t *testing.T, i *installRun, all ...*corev1.ConfigMap) {
	t.Helper()
	for _, want := range all {
		got, err := i.home.Kube.CoreV1().ConfigMaps(want.Namespace).Get(t.Context(), want.Name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want.Data, got.Data); diff != "" {
			t.Errorf("ConfigMap %s (-want +got):\n%s", want.Name, diff)
		}
	}
}

func TestConfigureDNS_WritesCustomConfigMap(t *testing.T) {
	for name, exists := range map[string]bool{"creates it": false, "keeps other keys": true} {
		t.Run(name, func(t *testing.T) {
			dns := newCoreDNS(k3sCorefile, 1)
			objects := []runtime.Object{dns.deployment, dns.config}
			want := dnsConfigMap(customDNSName, "spillway.server", forwardBlock)
			if exists {
				objects = append(objects, dns.custom)
				want.Data["log.override"] = "log"
			}

			i, _ := newDNSRun(objects...)
			if err := i.configureDNS(t.Context()); err != nil {
				t.Fatal(err)
			}

			expectConfigMaps(t, i, dns.config, want)
			if got := ClustersetConfigMaps(t.Context(), i.home); !slices.Equal(got, []string{customDNSName}) {
				t.Errorf("ClustersetConfigMaps() = %q", got)
			}
		})
	}
}

func TestConfigureDNS_RevertsAfterFailedRollout(t *testing.T) {
	for name, corefile := range map[string]string{"plain": plainCorefile, "AKS": aksCorefile} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dns := newCoreDNS(corefile, 2)
				i, _ := newDNSRun(dns.deployment, dns.config, dns.custom)
				if err := i.configureDNS(t.Context()); err == nil || !strings.Contains(err.Error(), "the change was reverted") {
					t.Errorf("error %v, want a reverted edit", err)
				}
				expectConfigMaps(t, i, dns.config, dns.custom)
			})
		})
	}
}

func TestConfigureDNS_WarnsOfNodeLocalDNS(t *testing.T) {
	for name, corefile := range map[string]string{"node-local-dns": plainCorefile, "nodelocaldns": plainCorefile + multiclusterBlock} {
		t.Run(name, func(t *testing.T) {
			dns := newCoreDNS(corefile, 1)
			cache := dnsConfigMap(name, corefileKey, nodeLocalCorefile)
			i, out := newDNSRun(dns.deployment, dns.config, cache)
			if err := i.configureDNS(t.Context()); err != nil {
				t.Fatal(err)
			}

			for _, want := range []string{"pods cannot resolve", "edit configmap " + name, "bind 169.254.20.10 10.96.0.10"} {
				if !strings.Contains(out.String(), want) {
					t.Errorf("output lacks %q:\n%s", want, out)
				}
			}
			expectConfigMaps(t, i, cache)
		})
	}
}
