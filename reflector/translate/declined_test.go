package translate

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// applyDeclined returns the twin after applying a patch from Declined, which may be nil.
func applyDeclined(t *testing.T, twin *corev1.Pod, patch []byte) *corev1.Pod {
	t.Helper()
	if patch == nil {
		return twin
	}

	var decoded struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}

	if err := json.Unmarshal(patch, &decoded); err != nil {
		t.Fatal(err)
	}

	twin = twin.DeepCopy()
	for key, value := range decoded.Metadata.Annotations {
		if value == nil {
			delete(twin.Annotations, key)
		} else {
			twin.Annotations[key] = *value
		}
	}
	return twin
}

func driftString(t *testing.T, local, twin *corev1.Pod) string {
	t.Helper()
	patch, subresource, err := Drift(local, twin, testEnv())
	if err != nil {
		t.Fatal(err)
	}
	if patch == nil {
		return ""
	}
	return subresource + string(patch)
}

// TestDeclined checks that changes by the provider's admission are kept, and that later changes at home are still
// synced.
func TestDeclined(t *testing.T) {
	local := webPod()
	local.Labels["team"] = "green"
	stored := Twin(local, testEnv())
	stored.Labels["team"] = "guests"
	stored.Annotations["note"] = "seen"
	stored.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("50m")
	if driftString(t, local, stored) == "" {
		t.Fatal("the fixture has no drift")
	}
	patch, err := Declined(local, stored, "", SubresourceResize)
	if err != nil || patch == nil {
		t.Fatalf("nothing was recorded: %v", err)
	}
	twin := applyDeclined(t, stored, patch)
	if got := driftString(t, local, twin); got != "" {
		t.Errorf("the provider's decision is overruled: %s", got)
	}
	if patch, err := Declined(local, twin, "", SubresourceResize); err != nil || patch != nil {
		t.Errorf("recorded twice: %s %v", patch, err)
	}

	local.Labels["version"] = "2"
	if got, want := driftString(t, local, twin), `{"metadata":{"labels":{"version":"2"}}}`; got != want {
		t.Errorf("another label changes: %s, want %s", got, want)
	}
	local.Labels["team"] = "red"
	if got, want := driftString(t, local, twin), `{"metadata":{"labels":{"team":"red","version":"2"}}}`; got != want {
		t.Errorf("new value at home: %s, want %s", got, want)
	}
	local.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
	twin.Labels["team"] = "red"
	twin.Labels["version"] = "2"
	if got, want := driftString(t, local,
		twin), `resize{"spec":{"containers":[{"name":"web","resources":{"requests":{"memory":"1Gi"}}}]}}`; got != want {
		t.Errorf("more memory: %s, want %s", got, want)
	}

	twin.Annotations["note"] = "hello"
	twin.Spec.Containers[0].Resources = *local.Spec.Containers[0].Resources.DeepCopy()
	patch, err = Declined(local, twin, "", SubresourceResize)
	if err != nil {
		t.Fatal(err)
	}
	if text := applyDeclined(t, twin, patch).Annotations[v1alpha1.AnnotationDeclined]; text != "" {
		t.Errorf("the provider accepted everything, but the annotation is %s", text)
	}
}

// TestDeclined_IgnoresAdditions checks that fields added by the provider do not count as declined and cause no write.
func TestDeclined_IgnoresAdditions(t *testing.T) {
	if patch, err := Declined(webPod(), admittedTwin(webPod()), "", SubresourceResize); err != nil || patch != nil {
		t.Errorf("unexpected patch: %s %v", patch, err)
	}
}

func TestDropDebugCapabilities(t *testing.T) {
	patch := `{"spec":{"ephemeralContainers":[{"name":"debugger-x","image":"busybox","securityContext":{"capabilities":{"add":["SYS_PTRACE"]}},"targetContainerName":"app"}]}}`
	reduced, dropped, err := DropDebugCapabilities([]byte(patch))
	if err != nil || len(dropped) != 1 || dropped[0] != "SYS_PTRACE" {
		t.Fatalf("dropped %v, %v", dropped, err)
	}

	var got struct {
		Spec struct{ EphemeralContainers []corev1.EphemeralContainer }
	}
	if err := json.Unmarshal(reduced, &got); err != nil {
		t.Fatal(err)
	}

	c := got.Spec.EphemeralContainers[0]
	if c.Name != "debugger-x" || c.TargetContainerName != "app" || len(c.SecurityContext.Capabilities.Add) > 0 {
		t.Errorf("%+v", c)
	}
}

// TestTwin_OverridesEnv checks that a policy's variables replace a container's own, including those with valueFrom.
func TestTwin_OverridesEnv(t *testing.T) {
	local := webPod()
	local.Spec.Containers[0].Env = []corev1.EnvVar{
		{Name: "HOST_IP", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "status.hostIP"}}},
		{Name: "AGENT", Value: "http://$(HOST_IP):4318/$(REGION)"},
	}

	env := testEnv()
	env.Patch.Env = map[string]string{"HOST_IP": "collector.telemetry.svc", "REGION": "eu"}
	variables := Twin(local, env).Spec.Containers[0].Env
	var names []string
	for _, v := range variables {
		names = append(names, v.Name+"="+v.Value)
	}

	indexOf := func(text string) int {
		for i, n := range names {
			if n == text {
				return i
			}
		}
		t.Errorf("there is no %s: %q", text, names)
		return -1
	}
	if indexOf("REGION=eu") > indexOf("AGENT=http://$(HOST_IP):4318/$(REGION)") ||
		indexOf("HOST_IP=collector.telemetry.svc") > indexOf("AGENT=http://$(HOST_IP):4318/$(REGION)") {
		t.Errorf("a variable comes after one that refers to it: %q", names)
	}

	if local.Spec.Containers[0].Env[0].ValueFrom == nil {
		t.Error("the local pod has changed")
	}
}
