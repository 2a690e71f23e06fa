package translate

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// noted is a twin after the patch of Declined, which may be nil.
func noted(t *testing.T, twin *corev1.Pod, patch []byte) *corev1.Pod {
	t.Helper()
	if patch == nil {
		return twin
	}
	var what struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}
	if err := json.Unmarshal(patch, &what); err != nil {
		t.Fatal(err)
	}
	twin = twin.DeepCopy()
	for key, value := range what.Metadata.Annotations {
		if value == nil {
			delete(twin.Annotations, key)
		} else {
			twin.Annotations[key] = *value
		}
	}
	return twin
}

func drifts(t *testing.T, local, twin *corev1.Pod) string {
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

// TestDeclined: what the provider's admission changes on a new twin stays, and what home changes later still follows.
func TestDeclined(t *testing.T) {
	local := web()
	local.Labels["team"] = "green"
	answer := Twin(local, testEnv())
	answer.Labels["team"] = "guests"
	answer.Annotations["note"] = "seen"
	answer.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse("50m")
	if drifts(t, local, answer) == "" {
		t.Fatal("nothing differs: the test shows nothing")
	}
	patch, err := Declined(local, answer, "", SubresourceResize)
	if err != nil || patch == nil {
		t.Fatalf("nothing is noted: %v", err)
	}
	twin := noted(t, answer, patch)
	if got := drifts(t, local, twin); got != "" {
		t.Errorf("the provider's decision is overruled: %s", got)
	}
	if patch, err := Declined(local, twin, "", SubresourceResize); err != nil || patch != nil {
		t.Errorf("it is noted again: %s %v", patch, err)
	}

	local.Labels["version"] = "2"
	if got, want := drifts(t, local, twin), `{"metadata":{"labels":{"version":"2"}}}`; got != want {
		t.Errorf("another label changes: %s, want %s", got, want)
	}
	local.Labels["team"] = "red"
	if got, want := drifts(t, local, twin), `{"metadata":{"labels":{"team":"red","version":"2"}}}`; got != want {
		t.Errorf("home wants something else: %s, want %s", got, want)
	}
	local.Spec.Containers[0].Resources.Requests[corev1.ResourceMemory] = resource.MustParse("1Gi")
	twin.Labels["team"], twin.Labels["version"] = "red", "2"
	if got, want := drifts(t, local, twin), `resize{"spec":{"containers":[{"name":"web","resources":{"requests":{"memory":"1Gi"}}}]}}`; got != want {
		t.Errorf("more memory: %s, want %s", got, want)
	}

	twin.Annotations["note"] = "hello"
	twin.Spec.Containers[0].Resources = *local.Spec.Containers[0].Resources.DeepCopy()
	patch, err = Declined(local, twin, "", SubresourceResize)
	if err != nil {
		t.Fatal(err)
	}
	if text := noted(t, twin, patch).Annotations[v1alpha1.AnnotationDeclined]; text != "" {
		t.Errorf("the provider has taken everything, and the twin says %s", text)
	}
}

// TestDeclined_NothingOnAdmission: what providers add is no decision against home, and costs no write.
func TestDeclined_NothingOnAdmission(t *testing.T) {
	if patch, err := Declined(web(), admitted(web()), "", SubresourceResize); err != nil || patch != nil {
		t.Errorf("noted: %s %v", patch, err)
	}
}

func TestDebugWithLess(t *testing.T) {
	asked := `{"spec":{"ephemeralContainers":[{"name":"debugger-x","image":"busybox","securityContext":{"capabilities":{"add":["SYS_PTRACE"]}},"targetContainerName":"app"}]}}`
	less, dropped, err := DebugWithLess([]byte(asked))
	if err != nil || len(dropped) != 1 || dropped[0] != "SYS_PTRACE" {
		t.Fatalf("dropped %v, %v", dropped, err)
	}
	var got struct {
		Spec struct{ EphemeralContainers []corev1.EphemeralContainer }
	}
	if err := json.Unmarshal(less, &got); err != nil {
		t.Fatal(err)
	}
	c := got.Spec.EphemeralContainers[0]
	if c.Name != "debugger-x" || c.TargetContainerName != "app" || len(c.SecurityContext.Capabilities.Add) > 0 {
		t.Errorf("%+v", c)
	}
}

// TestReplaceVariables: a policy's variables take the place of a container's own, wherever those come from.
func TestReplaceVariables(t *testing.T) {
	local := web()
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
	at := func(text string) int {
		for i, n := range names {
			if n == text {
				return i
			}
		}
		t.Errorf("there is no %s: %q", text, names)
		return -1
	}
	if at("REGION=eu") > at("AGENT=http://$(HOST_IP):4318/$(REGION)") || at("HOST_IP=collector.telemetry.svc") > at("AGENT=http://$(HOST_IP):4318/$(REGION)") {
		t.Errorf("a variable comes after one that refers to it: %q", names)
	}
	if local.Spec.Containers[0].Env[0].ValueFrom == nil {
		t.Error("the local pod has changed")
	}
}
