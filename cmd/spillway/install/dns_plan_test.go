package install

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	plainCorefile = ".:53 {\n    ready\n    kubernetes cluster.local in-addr.arpa {\n       ttl 30\n    }\n    forward . /etc/resolv.conf\n    reload\n}\n"
	k3sCorefile   = plainCorefile + "import /etc/coredns/custom/*.server\n"
	aksCorefile   = plainCorefile + "import custom/*.server\n"

	forwardBlock      = "clusterset.local:53 {\n    errors\n    forward . 169.254.83.53:5383 {\n        max_concurrent 1000\n    }\n}\n"
	multiclusterBlock = "clusterset.local:53 {\n    errors\n    kubernetes clusterset.local {\n        multicluster clusterset.local\n        labels spillway.dev/exchange\n    }\n}\n"

	nodeLocalPlugins  = "    bind 169.254.20.10 10.96.0.10\n    forward . __PILLAR__CLUSTER__DNS__ {\n        force_tcp\n    }\n"
	nodeLocalCorefile = "cluster.local:53 {\n" + nodeLocalPlugins +
		"    health 169.254.20.10:8080\n    }\nin-addr.arpa:53 {\n    loop\n" + nodeLocalPlugins +
		"    }\n.:53 {\n    bind 169.254.20.10 10.96.0.10\n    forward . __PILLAR__UPSTREAM__SERVERS__\n    }\n"
)

func dnsConfigMap(name, key, value string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: name, ResourceVersion: "1"},
		Data: map[string]string{key: value}}
}

func newCoreDNS(corefile string, replicas int32) coreDNS {
	c := coreDNS{config: dnsConfigMap(dnsName, corefileKey, corefile), custom: dnsConfigMap(customDNSName, "log.override", "log")}
	c.deployment = &appsv1.Deployment{ObjectMeta: c.config.ObjectMeta, Spec: appsv1.DeploymentSpec{Replicas: &replicas}}
	c.deployment.Spec.Template.Spec = corev1.PodSpec{
		ServiceAccountName: dnsName, Containers: []corev1.Container{{Image: "coredns:v1.13.1"}},
		Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{
			ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: customDNSName}},
		}}},
	}
	return c
}

func TestCoreDNSPlan(t *testing.T) {
	with := func(old, replacement string) string { return strings.Replace(plainCorefile, old, replacement, 1) }
	managed := func(c coreDNS) { c.config.Labels = map[string]string{"addonmanager.kubernetes.io/mode": "Reconcile"} }
	for name, row := range map[string]struct {
		corefile string
		change   func(coreDNS)
		want     string // the ConfigMap and what is appended to it, or the start of the error
	}{
		"kubeadm":               {plainCorefile, nil, "coredns " + multiclusterBlock},
		"CRLF":                  {strings.ReplaceAll(plainCorefile, "\n", "\r\n"), nil, "coredns " + multiclusterBlock},
		"the zone in a comment": {"# clusterset.local {\n" + plainCorefile, nil, "coredns " + multiclusterBlock},
		"an old version": {plainCorefile,
			func(c coreDNS) { c.deployment.Spec.Template.Spec.Containers[0].Image = "coredns:1.11.3" }, "coredns " + forwardBlock},
		"another ServiceAccount": {plainCorefile,
			func(c coreDNS) { c.deployment.Spec.Template.Spec.ServiceAccountName = "dns" }, "coredns " + forwardBlock},
		"a kubeconfig":     {with("ttl 30", "kubeconfig /etc/config"), nil, "coredns " + forwardBlock},
		"another port":     {with(".:53", "dns://.:8053"), nil, "coredns " + strings.Replace(multiclusterBlock, ":53", ":8053", 1)},
		"the default port": {with(".:53", "."), nil, "coredns " + strings.Replace(multiclusterBlock, ":53", "", 1)},
		"a bind address": {with("ready", "bind {$POD_IP}"), nil,
			"coredns " + strings.Replace(multiclusterBlock, "errors", "errors\n    bind {$POD_IP}", 1)},
		"k3s": {k3sCorefile, nil, "coredns-custom " + forwardBlock},
		"AKS": {aksCorefile, managed, "coredns-custom " + forwardBlock},
		"an import without volume": {k3sCorefile, func(c coreDNS) { c.deployment.Spec.Template.Spec.Volumes = nil },
			"coredns " + multiclusterBlock},
		"the user's custom block": {k3sCorefile, func(c coreDNS) { c.custom.Data["mine.server"] = "ClusterSet.local. {\n}" }, "no edit"},
		"an earlier edit":         {with("arpa {", "arpa clusterset.local {\nmulticluster clusterset.local"), nil, "no edit"},
		"an earlier edit on k3s":  {k3sCorefile + forwardBlock, nil, "the zone is in the ConfigMap coredns"},
		"managed without import":  {plainCorefile, managed, "the add-on manager restores"},
		"an unclosed block":       {with("reload\n}", "reload"), nil, "the layout"},
		"a stray brace":           {plainCorefile + "}\n", nil, "the layout"},
		"a server without braces": {".:53\nkubernetes cluster.local\n", nil, "the layout"},
		"no Corefile":             {"", nil, "the layout"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCoreDNS(row.corefile, 2)
			if row.change != nil {
				row.change(c)
			}

			got := "no edit"
			if edit, err := c.plan(v1alpha1.SetNameserver4); err != nil {
				got = err.Error()
			} else if edit != nil {
				added, kept := strings.CutPrefix(edit.value, strings.TrimSpace(edit.configMap.Data[edit.key]))
				got = edit.configMap.Name + " " + strings.TrimPrefix(added, "\n")
				edit.configMap.Data[edit.key] = edit.value
				if again, err := c.plan(v1alpha1.SetNameserver4); !kept || again != nil || err != nil {
					t.Errorf("existing blocks kept: %t; second plan: %+v, %v", kept, again, err)
				}
			}

			if !strings.HasPrefix(got, row.want) {
				t.Errorf("got %s\nwant %s", got, row.want)
			}
		})
	}
}

func TestCoreDNSPlan_Restart(t *testing.T) {
	for name, row := range map[string]struct {
		dns  coreDNS
		want bool
	}{
		"two replicas":             {newCoreDNS(aksCorefile, 2), true},
		"one replica":              {newCoreDNS(k3sCorefile, 1), false},
		"one without reload":       {newCoreDNS(strings.Replace(plainCorefile, "reload", "", 1), 1), true},
		"one with unknown imports": {newCoreDNS(plainCorefile+"import zones/*\n", 1), true},
	} {
		t.Run(name, func(t *testing.T) {
			if edit, err := row.dns.plan(v1alpha1.SetNameserver4); err != nil || edit.restart != row.want {
				t.Errorf("%s: plan() = %+v, %v; want restart %t", name, edit, err, row.want)
			}
		})
	}
}

func TestNodeLocalBlock(t *testing.T) {
	const block = "clusterset.local:53 {\n    errors\n" + nodeLocalPlugins + "}\n"
	for name, row := range map[string]struct {
		corefile, want string
		missing        bool
	}{
		"the default zones":       {nodeLocalCorefile, block, true},
		"the block was added":     {nodeLocalCorefile + block, "", false},
		"all zones go to CoreDNS": {strings.Replace(nodeLocalCorefile, "UPSTREAM__SERVERS", "CLUSTER__DNS", 1), "", false},
		"only the root zone":      {".:53 {\n" + nodeLocalPlugins + "}\n", "", false},
		"an unknown layout":       {"import zones/*\n", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			got, missing := nodeLocalBlock(row.corefile)
			if diff := cmp.Diff(row.want, got); diff != "" || missing != row.missing {
				t.Errorf("%s: missing %t, want %t; block (-want +got):\n%s", name, missing, row.missing, diff)
			}
		})
	}
}

func TestSupportsMulticluster(t *testing.T) {
	for image, want := range map[string]bool{
		"coredns/coredns:v1.12.1":                    false,
		"coredns/coredns:v1.13.0@sha256:0123":        true,
		"mirror:5000/eks/coredns:v1.12.2-eksbuild.4": true,
		"coredns/coredns:1.11.3@sha256:0123":         false,
		"mirror:5000/coredns":                        false,
		"coredns:v2":                                 false,
		"coredns@sha256:0123456789abcdef0":           false,
	} {
		t.Run(image, func(t *testing.T) {
			if got := supportsMulticluster(image); got != want {
				t.Errorf("%s: %t, want %t", image, got, want)
			}
		})
	}
}
