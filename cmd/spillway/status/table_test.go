package status

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOverview_Print(t *testing.T) {
	p := &v1alpha1.Peering{
		ObjectMeta: metav1.ObjectMeta{Name: "cloud"},
		Spec: v1alpha1.PeeringSpec{ClusterID: "id", API: &v1alpha1.APIEndpoint{Server: "https://127.0.0.1:6443"},
			Borrow: &v1alpha1.Borrow{}},
		Status: v1alpha1.PeeringStatus{Conditions: []metav1.Condition{
			{Type: v1alpha1.ConditionAuthenticated, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonAuthenticated},
			{Type: v1alpha1.ConditionNodeReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonUnreachable,
				Message: "no answer for 12 s"},
			{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonUnreachable,
				Message: "no answer for 12 s"},
		}},
	}
	node := corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "spillway-cloud"}}
	node.Status.Allocatable = corev1.ResourceList{"cpu": resource.MustParse("7500m"), "memory": resource.MustParse("16Gi")}
	pod := corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning}}
	pod.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("500m"),
		"memory": resource.MustParse("512Mi")}}}}
	terminal := corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodSucceeded}}
	o := Overview{Context: "home", ControllerAlive: true,
		Peerings: []PeeringRow{newPeeringRow(cluster.KubeconfigRef{}, p, []corev1.Node{node}, []*corev1.Pod{&pod, &terminal}, nil)}}
	var text strings.Builder
	if err := o.print(&text, false); err != nil {
		t.Fatal(err)
	}
	want := `NAME    ROLE     READY   NODES            PODS        CPU USED/OFFERED   MEMORY USED/OFFERED   SINCE
cloud   borrow   False   spillway-cloud   1 unknown   0.5/7.5            512Mi/16.0Gi          -

cloud: NodeReady is False (Unreachable): no answer for 12 s.
  → Check that the peer is running and that this cluster's spillwayd can reach https://127.0.0.1:6443; inside a pod a loopback address refers to the pod itself, so set an address that pods can reach: spillway peer --remote-server https://ADDRESS:PORT.
`
	if diff := cmp.Diff(want, text.String()); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// Permissive volumes kept through an upgrade are reported until share.volumes is set.
func TestNotes_Volumes(t *testing.T) {
	for name, tc := range map[string]struct {
		spec, status v1alpha1.TenantVolumes
		want         int
	}{
		"a new tenant":    {"", v1alpha1.TenantVolumesPortable, 0},
		"upgraded":        {"", v1alpha1.TenantVolumesAny, 1},
		"set explicitly":  {v1alpha1.TenantVolumesAny, v1alpha1.TenantVolumesAny, 0},
		"older spillwayd": {"", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "home"},
				Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{Volumes: tc.spec}}}
			p.Status.Tenant = &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{Volumes: tc.status}}
			var text strings.Builder
			o := Overview{Context: "cloud", ControllerAlive: true,
				Peerings: []PeeringRow{newPeeringRow(cluster.KubeconfigRef{}, p, nil, nil, nil)}}
			if err := o.print(&text, false); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(text.String(), "kubectl patch peering home"); got != tc.want {
				t.Errorf("%d notes, want %d:\n%s", got, tc.want, text.String())
			}
		})
	}
}

// Ingresses to ExternalName Services are reported only if the tenant has an ingress class.
func TestNotes_Ingresses(t *testing.T) {
	for name, tc := range map[string]struct {
		class        string
		spec, status v1alpha1.ExternalNames
		want         int
	}{
		"a new tenant":     {"nginx", "", v1alpha1.ExternalNamesRefused, 0},
		"upgraded":         {"nginx", "", v1alpha1.ExternalNamesAllowed, 1},
		"no ingress class": {"", "", v1alpha1.ExternalNamesAllowed, 0},
		"set explicitly":   {"nginx", v1alpha1.ExternalNamesAllowed, v1alpha1.ExternalNamesAllowed, 0},
		"older spillwayd":  {"nginx", "", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{IngressClassName: tc.class,
				IngressExternalNames: tc.spec}}}
			p.Status.Tenant = &v1alpha1.Tenant{Terms: &v1alpha1.PodTerms{IngressExternalNames: tc.status}}
			if got := peeringNotes(cluster.KubeconfigRef{}, p); len(got) != tc.want {
				t.Errorf("%s: notes %v, want %d", name, got, tc.want)
			}
		})
	}
}

// Ports left open by an upgrade are reported until borrow.openPorts is set.
func TestNotes_Ports(t *testing.T) {
	for name, tc := range map[string]struct {
		spec, status v1alpha1.OpenPorts
		want         int
	}{
		"a new Peering":   {"", v1alpha1.OpenPortsService, 0},
		"upgraded":        {"", v1alpha1.OpenPortsAll, 1},
		"set explicitly":  {v1alpha1.OpenPortsAll, v1alpha1.OpenPortsAll, 0},
		"older spillwayd": {"", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{OpenPorts: tc.spec}}}
			p.Status.Tunnel = &v1alpha1.TunnelStatus{OpenPorts: tc.status}
			if got := peeringNotes(cluster.KubeconfigRef{}, p); len(got) != tc.want {
				t.Errorf("%s: notes %v, want %d", name, got, tc.want)
			}
		})
	}
}

// Gateway keys that every node can read are reported, with the command that replaces them.
func TestNotes_GatewayKeys(t *testing.T) {
	for readers, want := range map[string]int{"": 0, v1alpha1.KeyReadersNodes: 1} {
		t.Run(readers, func(t *testing.T) {
			agents := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationKeyReaders: readers}}}
			var text strings.Builder
			o := Overview{Context: "cloud", ControllerAlive: true, Peerings: []PeeringRow{{Name: "home"}},
				Notes: clusterNotes(cluster.KubeconfigRef{}, agents)}
			if err := o.print(&text, false); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(text.String(),
				"\n  → To generate keys that only gateways can read: kubectl -n spillway-system delete secret spillway-tunnel;"); got != want {
				t.Errorf("readers %q: %d notes, want %d:\n%s", readers, got, want, text.String())
			}
		})
	}
}

func TestNotes_TenantWarnings(t *testing.T) {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: &v1alpha1.Share{}}}
	p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTenantReady, Status: metav1.ConditionTrue,
		Message: "this; is not parsed"}}
	p.Status.Tenant = &v1alpha1.Tenant{Warnings: []v1alpha1.TenantWarning{{
		Reason:  v1alpha1.ReasonNamespaceLimitExceeded,
		Message: "the tenant does not get a, b: it may have 2 namespaces (share.maxNamespaces)",
	}}}

	want := []note{{Message: "the tenant does not get a, b: it may have 2 namespaces (share.maxNamespaces)"}}
	if diff := cmp.Diff(want, peeringNotes(cluster.KubeconfigRef{}, p)); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}

	p.Status.Tenant.Warnings = nil // as with an older controller
	if got := peeringNotes(cluster.KubeconfigRef{}, p); len(got) > 0 {
		t.Errorf("got notes %v, want none", got)
	}
}
