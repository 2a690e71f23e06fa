package twinresult

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const succeeded = `{"phase":"Succeeded"}`

// Clusters of different versions must agree on the name.
func TestConfigMapName(t *testing.T) {
	if got := ConfigMapName("123456789"); got != "spillway.results-6" || !IsConfigMapName(got) || IsConfigMapName(got+"0") {
		t.Errorf("got %s, want spillway.results-6, and only that to be recognized", got)
	}
}

func TestEncodeStatus_Large(t *testing.T) {
	large := strings.Repeat("x", 4096)
	twin := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodFailed, Reason: large,
		Conditions: []corev1.PodCondition{{Type: corev1.DisruptionTarget, Reason: corev1.PodReasonTerminationByKubelet, Message: large}}}}
	for range 100 {
		twin.Status.ContainerStatuses = append(twin.Status.ContainerStatuses, corev1.ContainerStatus{Name: large[:63],
			State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3, Reason: large, Message: large}}})
	}
	twin.Status.InitContainerStatuses = twin.Status.ContainerStatuses

	encoded := EncodeStatus(twin)
	got := Status(NewRecord(encoded, time.Now()))
	if len(encoded) > maxStatusBytes || got == nil || got.ContainerStatuses[0].State.Terminated.ExitCode != 3 || len(got.Conditions) != 1 {
		t.Errorf("want a summary with the exit code and the condition, got %d bytes: %s", len(encoded), encoded)
	}
}

func TestPrune_KeepsTheNewest(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	records := map[string]string{"invalid": "{"}
	for age := range 5000 {
		records[fmt.Sprint(age)] = NewRecord(succeeded, now.Add(-time.Duration(age)*time.Second))
	}

	kept, expiresIn := Prune(records, now)
	size := 0
	for key, value := range kept {
		size += len(key) + len(value)
	}

	oldest := time.Duration(len(kept)-1) * time.Second
	if size > MaxConfigMapBytes || kept["0"] == "" || kept["invalid"] != "" || expiresIn != Retention-oldest {
		t.Errorf("kept %d records of %d bytes, and the first expires in %s", len(kept), size, expiresIn)
	}
}

func FuzzRecord(f *testing.F) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for _, status := range []string{succeeded, `{"phase":"Running"}`, "null", "[", "1"} {
		f.Add(NewRecord(status, now))
	}

	f.Fuzz(func(t *testing.T, value string) {
		if status := Status(value); status != nil && status.Phase != corev1.PodSucceeded && status.Phase != corev1.PodFailed {
			t.Errorf("a result has the phase %q", status.Phase)
		}
		if kept, expiresIn := Prune(map[string]string{"uid": value}, now); (len(kept) > 0) != (expiresIn > 0) {
			t.Errorf("%d records expire in %s", len(kept), expiresIn)
		}
	})
}
