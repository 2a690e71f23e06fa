//go:build linux

package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
)

// TestWarningEventReflection verifies that a twin's Warning Events are reflected to the local pod with home's names,
// exactly once even across a restart, and that their counts are updated. Normal Events are not reflected.
func TestWarningEventReflection(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	// bypasses home's scheduler, and fits no node in the peer
	local := s.createPod(s.remotePod("stuck", func(pod *corev1.Pod) {
		pod.Spec.NodeName = nodeName
		pod.Spec.NodeSelector = map[string]string{corev1.LabelArchStable: "s390x"}
	}))
	listReflected := func(ctx context.Context) ([]corev1.Event, error) {
		list, err := s.consumer.Kube.CoreV1().Events(s.ns).List(ctx, metav1.ListOptions{FieldSelector: fields.Set{
			"involvedObject.uid": string(local.UID), "reportingComponent": "spillway",
		}.String()})
		if err != nil {
			return nil, err
		}
		return list.Items, nil
	}
	checkSingle := func(ctx context.Context, reason, substring string) error {
		all, err := listReflected(ctx)
		if err != nil {
			return err
		}
		found := 0
		for _, e := range all {
			if e.Reason == reason && strings.Contains(e.Message, substring) && e.Type == corev1.EventTypeWarning &&
				e.ReportingInstance == nodeName {
				found++
			}
		}
		if found != 1 {
			return fmt.Errorf("%d Events %s at home with %q, want one: %v", found, reason, substring, all)
		}
		return nil
	}
	s.eventually(shortTimeout, "the scheduler's Event is reflected", func(ctx context.Context) error {
		return checkSingle(ctx, "FailedScheduling", "nodes are available")
	})

	twin, err := s.provider.Kube.CoreV1().Pods(remote).Get(s.ctx, "stuck", getOptions())
	s.must(err)
	involved := corev1.ObjectReference{Kind: "Pod", APIVersion: "v1", Namespace: remote, Name: twin.Name, UID: twin.UID}
	createEvent := func(name, kind, reason string) {
		now := metav1.Now()
		_, err := s.provider.Kube.CoreV1().Events(remote).Create(s.ctx, &corev1.Event{
			ObjectMeta: metav1.ObjectMeta{Name: name}, InvolvedObject: involved, Type: kind, Reason: reason, Count: 1,
			Message: fmt.Sprintf("volume of pod stuck_%s(%s)", remote, twin.UID), FirstTimestamp: now, LastTimestamp: now,
		}, metav1.CreateOptions{})
		s.must(err)
	}
	createEvent("stuck.1", corev1.EventTypeNormal, "Mounted")
	createEvent("stuck.2", corev1.EventTypeWarning, "FailedMount")
	message := fmt.Sprintf("volume of pod stuck_%s(%s)", s.ns, twin.UID)
	s.eventually(shortTimeout, "the kubelet's Event is reflected",
		func(ctx context.Context) error { return checkSingle(ctx, "FailedMount", message) })

	before, err := listReflected(s.ctx)
	s.must(err)
	s.must(s.consumer.spillwayd.Restart())
	_, err = s.provider.Kube.CoreV1().Events(remote).Patch(s.ctx, "stuck.2", types.MergePatchType, []byte(`{"count":7}`),
		metav1.PatchOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the count is updated after a restart", func(ctx context.Context) error {
		all, err := listReflected(ctx)
		if err != nil {
			return err
		}
		if len(all) != len(before) {
			return fmt.Errorf("%d Events at home, before %d", len(all), len(before))
		}
		for _, e := range all {
			if e.Reason == "FailedMount" && e.Count == 7 {
				return nil
			}
			if e.Reason == "Mounted" {
				t.Errorf("a Normal Event was reflected: %s", e.Message)
			}
		}
		return fmt.Errorf("none of %d Events has count 7", len(all))
	})
}
