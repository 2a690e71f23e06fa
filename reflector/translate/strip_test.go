package translate

import (
	"net/netip"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkStripped checks that a stripped twin gives the same patch for each subresource, and the same status.
func checkStripped(t *testing.T, local, twin *corev1.Pod, env Env) {
	t.Helper()
	stripped := twin.DeepCopy()
	StripTwin(stripped)
	StripTwin(stripped) // caches may trim an object twice

	for skipped := range Subresources() {
		env.Skip = Subresources()[:skipped]
		want, _, wantErr := Drift(local, twin, env)
		if got, _, err := Drift(local, stripped, env); string(got) != string(want) || err != nil || wantErr != nil {
			t.Fatalf("the stripped twin drifts by %s (%v), and the whole one by %s (%v)", got, err, want, wantErr)
		}
		if diff := gocmp.Diff(PodStatus(local, twin, env), PodStatus(local, stripped, env)); diff != "" {
			t.Fatalf("status (-whole +stripped):\n%s", diff)
		}
	}
}

func TestStripTwin_RandomPods(t *testing.T) {
	fill := validFiller(5)
	env := testEnv()
	env.Terms.Readiness = true
	env.HomeAPI = netip.MustParseAddrPort("10.96.0.1:443")
	for range 100 {
		var local, other corev1.Pod
		fill.Fill(&local)
		fill.Fill(&other)
		local.DeletionTimestamp = nil
		nameContainers(&local)
		twin := Twin(&local, env)
		twin.Status = other.Status
		checkStripped(t, &local, twin, env)

		nameContainers(&other)
		other.DeletionTimestamp = nil
		for i := range other.Spec.EphemeralContainers {
			for _, v := range local.Spec.Volumes {
				c := &other.Spec.EphemeralContainers[i]
				c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: v.Name})
			}
		}
		checkStripped(t, &other, twin, env)
		twin.Spec.EphemeralContainers = other.Spec.EphemeralContainers
		checkStripped(t, &other, twin, env)
	}
}

func TestStripTwin_ManagedFields(t *testing.T) {
	const metadata = `"f:metadata":{"f:labels":{"f:app":{},"f:spec":{}}}`
	for name, row := range map[string]struct{ fields, want string }{
		"metadata and spec": {`{` + metadata + `,"f:spec":{"f:containers":{}}}`, `{` + metadata + `}`},
		"metadata last":     {`{"f:data":{},` + metadata + `}`, `{` + metadata + `}`},
		"no metadata":       {`{"f:spec":{}}`, ""},
		"malformed":         {`{"f:metadata":{`, ""},
		"not an object":     {`["f:metadata",{}]`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			twin := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{ManagedFields: []metav1.ManagedFieldsEntry{
				{Manager: "kubelet", FieldsV1: metav1.NewFieldsV1(row.fields)},
				{Manager: v1alpha1.FieldManager, FieldsV1: metav1.NewFieldsV1(row.fields)},
			}}}
			StripTwin(twin)

			got := ""
			for _, entry := range twin.ManagedFields {
				got += entry.FieldsV1.GetRawString()
			}

			if got != row.want {
				t.Errorf("kept %s, want %s", got, row.want)
			}
		})
	}
}

func TestStripSecret(t *testing.T) {
	renewAt := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	token := TokenSecret(webPod(), testEnv(), map[string]string{"token-0": "secret"}, "ca", renewAt)
	StripSecret(token)
	if token.Data != nil || !RenewAt(token).Equal(renewAt) {
		t.Errorf("a token Secret keeps %d keys and is renewed at %s, want none and %s", len(token.Data), RenewAt(token), renewAt)
	}

	for _, name := range []string{"password", token.Name} {
		want := Secret(&corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: token.Annotations}, Data: map[string][]byte{"key": {1}},
		}, testEnv())
		have := want.DeepCopy()
		StripSecret(have)
		if !SecretEqual(want, have) {
			t.Errorf("the copy of Secret %s would be updated again", name)
		}
	}
}
