package portability

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func newInput() Input {
	pods := []v1alpha1.NetworkRange{{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI}}
	return Input{Pod: &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app"}}}}, Peering: &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
		Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Remote: &v1alpha1.ClusterNetwork{}}, Borrow: &v1alpha1.Borrow{
			Networks: []v1alpha1.HomeNetwork{{CIDR: "192.168.5.0/24", Ports: []v1alpha1.NetworkPort{{Port: 80, EndPort: 90}}}}, DNSZones: []string{"hr.internal"},
		}},
		Status: v1alpha1.PeeringStatus{NamespaceNames: v1alpha1.NamespaceNamesSuffixed, Tunnel: &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{Ranges: pods}}},
	}}
}

func expect(t *testing.T, name string, in Input, want string) {
	t.Helper()
	if got := Check(in); (want == "" && len(got) > 0) || (want != "" && (len(got) != 1 || !strings.Contains(fmt.Sprint(got), want))) {
		t.Errorf("%s: got %v, want %q", name, got, want)
	}
}

func TestCheck_Endpoints(t *testing.T) {
	for value, want := range map[string]string{
		"192.168.77.10:5432": "--home-network 192.168.77.10/32:5432", "postgres://u:p@172.16.0.9:5432/1": "172.16.0.9/32:5432",
		"https://10.9.0.1/x": "10.9.0.1/32:443", "[fd00::1]:53": "fd00::1/128:53", "host = 10.9.0.1\r\n": "10.9.0.1/32:PORT",
		"192.168.5.1:443": "192.168.5.1/32:443", "db.lan.svc.corp.internal": "--home-dns-zone corp.internal,",
		"ldap://ad.corp.example.com": "--home-dns-zone corp.example.com,", `{"url": "db.acme.local:1433"}`: "--home-dns-zone acme.local,",

		"192.168.5.1:85": "", "192.168.5.1": "", "pay.hr.internal:443": "", "10.1.2.3": "", "10.96.0.10": "", "10.0.0.0/8": "", "127.0.0.1:80": "",
		"8.8.8.8": "", "example.com:443": "", "db.internal.svc.cluster.local": "", "org.apache.kafka.internal": "", "metadata.google.internal": "",
		"import acme.internal.util": "", "/etc/settings.local": "",
	} {
		t.Run(value, func(t *testing.T) {
			in := newInput()
			in.Pod.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "TARGET", Value: value}, {Name: "NO_PROXY", Value: "10.7.7.7"}}
			expect(t, value, in, want)
		})
	}
}

func TestCheck_NeverPrintsASecret(t *testing.T) {
	in := newInput()
	in.Pod.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "db"}}}}
	for _, value := range []string{"postgres://app:hunter2@192.168.77.10:5432/shop", "hunter2.ledger.internal:5432"} {
		in.Secrets = map[string]map[string]string{"db": {"url": value}}
		expect(t, value, in, "(Secret db, key url)")
		for _, part := range []string{"hunter2", "192.168", "5432", "ledger"} {
			if got := fmt.Sprint(Check(in)); strings.Contains(got, part) {
				t.Errorf("%s has a part of the Secret", got)
			}
		}
	}
}

func TestCheck_Others(t *testing.T) {
	account := func(key string) []corev1.ServiceAccount {
		return []corev1.ServiceAccount{{ObjectMeta: metav1.ObjectMeta{Name: "default", Annotations: map[string]string{key: "x"}}}}
	}
	withFQDN := func(peerVersion string) func(*Input) {
		return func(in *Input) {
			in.Pod.Spec.Subdomain = "brokers"
			in.Pod.Spec.SetHostnameAsFQDN = new(true)
			in.Nodes = []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: "cloud"},
				Annotations: map[string]string{v1alpha1.AnnotationPeerVersion: peerVersion}}}}
		}
	}

	token := []corev1.Volume{{VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{
		Sources: []corev1.VolumeProjection{{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Audience: "sts.amazonaws.com"}}},
	}}}}
	for name, row := range map[string]struct {
		change func(*Input)
		want   string
	}{
		"Google": {func(in *Input) { in.ServiceAccounts = account("iam.gke.io/gcp-service-account") }, "of ServiceAccount default"},
		"Azure":  {func(in *Input) { in.ServiceAccounts = account("azure.workload.identity/client-id") }, ReasonCloudIdentity},
		"AWS":    {func(in *Input) { in.ServiceAccounts = account("eks.amazonaws.com/role-arn") }, ReasonCloudIdentity},
		"AWS with a token": {func(in *Input) {
			in.ServiceAccounts = account("eks.amazonaws.com/role-arn")
			in.Pod.Spec.Volumes = token
		}, ""},
		"subdomain":                        {func(in *Input) { in.Pod.Spec.Subdomain = "brokers" }, "--same-namespaces"},
		"setHostnameAsFQDN":                {withFQDN("v1.37.3"), ""},
		"setHostnameAsFQDN in an old peer": {withFQDN("v1.33.1-eks-1"), "is offloaded}"},
		"the namespace default": {func(in *Input) {
			in.Namespace = "default"
			in.Pod.Spec.Subdomain = "brokers"
			in.Peering.Status.NamespaceNames = v1alpha1.NamespaceNamesSameIfFree
		}, "another namespace"},
		"same namespaces": {func(in *Input) {
			in.Pod.Spec.Subdomain = "brokers"
			in.Peering.Status.NamespaceNames = v1alpha1.NamespaceNamesSameIfFree
		}, ""},
		"worker": {func(in *Input) { in.Pod.Labels = map[string]string{"spark-role": "executor"} }, ""},
		"worker under an alias": {func(in *Input) {
			in.Pod.Labels = map[string]string{"spark-role": "executor"}
			in.Peering.Spec.Tunnel.Remote.Aliases = []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.64.0.0/16"}}
		}, "10.1.0.0/16 has an alias"},
		"ExternalName": {func(in *Input) {
			in.Pod.Spec.Containers[0].Args = []string{"--host=db"}
			in.Services = []corev1.Service{{ObjectMeta: metav1.ObjectMeta{Name: "db"}, Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "db.corp.internal"}}}
		}, "db.corp.internal (Service db)"},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput()
			row.change(&in)
			expect(t, name, in, row.want)
		})
	}
}
