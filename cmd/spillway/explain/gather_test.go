package explain

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

// The data of a Secret must never be transferred.
func TestGetPresence_RequestsOnlyMetadata(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.URL.Path + " " + strings.Join(r.Header.Values("Accept"), " and ")
		clustertest.WriteJSON(w, clustertest.Stored("shop", "tls", nil, nil))
	}))
	defer server.Close()

	c := &cluster.Cluster{Clock: &cluster.Clock{}}
	if err := c.Connect(&rest.Config{Host: server.URL}); err != nil {
		t.Fatal(err)
	}
	if got := getPresence(t.Context(), c, "shop", Dependency{Kind: KindSecret, Name: "tls"}, ""); got != PresenceFound {
		t.Errorf("presence = %s, want %s", got, PresenceFound)
	}
	if got, want := <-requests, "/api/v1/namespaces/shop/secrets/tls application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"; got != want {
		t.Errorf("request = %q, want %q", got, want)
	}
}

func TestPodDependencies(t *testing.T) {
	yes := true
	name := func(s string) corev1.LocalObjectReference { return corev1.LocalObjectReference{Name: s} }
	spec := &corev1.PodSpec{
		ImagePullSecrets: []corev1.LocalObjectReference{name("pull"), name("")},
		InitContainers: []corev1.Container{{Env: []corev1.EnvVar{{ValueFrom: &corev1.EnvVarSource{ConfigMapKeyRef: &corev1.ConfigMapKeySelector{
			LocalObjectReference: name("a"), Optional: &yes}}}}}},
		Containers: []corev1.Container{{Env: []corev1.EnvVar{{Value: "x"},
			{ValueFrom: &corev1.EnvVarSource{SecretKeyRef: &corev1.SecretKeySelector{LocalObjectReference: name("s")}}}},
			EnvFrom: []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: name("a")}}}}},
		EphemeralContainers: []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{EnvFrom: []corev1.EnvFromSource{
			{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: name("a"), Optional: &yes}},
			{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: name("o"), Optional: &yes}}}}}},
		Volumes: []corev1.Volume{
			{VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: name("c")}}},
			{VolumeSource: corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{NodePublishSecretRef: &corev1.LocalObjectReference{Name: "csi"}}}},
			{VolumeSource: corev1.VolumeSource{AzureFile: &corev1.AzureFileVolumeSource{SecretName: "share"}}},
			{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}},
			{VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
				{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: name("kube-root-ca.crt")}},
				{Secret: &corev1.SecretProjection{LocalObjectReference: name("p")}}}}}},
		},
	}

	var got []string
	for _, n := range podDependencies(spec) {
		text := n.Kind + "/" + n.Name
		if n.Optional {
			text += "?"
		}
		got = append(got, text)
	}

	want := []string{"ConfigMap/a", "ConfigMap/c", "PersistentVolumeClaim/data", "Secret/csi", "Secret/o?", "Secret/p",
		"Secret/pull?", "Secret/s", "Secret/share"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
