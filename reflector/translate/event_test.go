package translate

import (
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

func backOffEvent() *corev1.Event {
	return &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Name: "web.18", Namespace: "tenant-shop"},
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: "tenant-shop", Name: "web", UID: "twin-1",
			FieldPath: "spec.containers{web}"},
		Type: corev1.EventTypeWarning, Reason: "BackOff",
		Message: "Back-off restarting failed container web in pod web_tenant-shop(twin-1)",
		Source:  corev1.EventSource{Component: "kubelet", Host: "worker-1"},
		Count:   3, FirstTimestamp: at(10), LastTimestamp: at(40),
	}
}

func TestEvent(t *testing.T) {
	local := boundPod()
	base := corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Namespace: local.Namespace},
		InvolvedObject: corev1.ObjectReference{
			APIVersion: "v1", Kind: "Pod", Namespace: local.Namespace, Name: local.Name, UID: local.UID, FieldPath: "spec.containers{web}",
		},
		Type: corev1.EventTypeWarning, Reason: "BackOff",
		Message: "Back-off restarting failed container web in pod web_" + local.Namespace + "(twin-1)",
		Source:  corev1.EventSource{Component: "spillway", Host: "spillway-peer"}, ReportingController: "spillway",
		ReportingInstance: "spillway-peer",
		Count:             3, FirstTimestamp: at(10), LastTimestamp: at(40),
	}

	for name, row := range map[string]struct {
		remote func(*corev1.Event)
		want   func(*corev1.Event)
		none   bool
	}{
		"by the kubelet": {},
		"by the scheduler, once": {
			remote: func(e *corev1.Event) {
				e.Count = 0
				e.FirstTimestamp = metav1.Time{}
				e.LastTimestamp = metav1.Time{}
				e.EventTime = metav1.NewMicroTime(at(20).Add(300 * time.Millisecond))
			},
			want: func(e *corev1.Event) {
				e.Count = 1
				e.FirstTimestamp = at(20)
				e.LastTimestamp = at(20)
			},
		},
		"by the scheduler, as a series": {
			remote: func(e *corev1.Event) {
				e.Count = 0
				e.FirstTimestamp = metav1.Time{}
				e.LastTimestamp = metav1.Time{}
				e.EventTime = metav1.NewMicroTime(at(20).Time)
				e.Series = &corev1.EventSeries{Count: 7, LastObservedTime: metav1.NewMicroTime(at(80).Time)}
			},
			want: func(e *corev1.Event) {
				e.Count = 7
				e.FirstTimestamp = at(20)
				e.LastTimestamp = at(80)
			},
		},
		"without times": {
			remote: func(e *corev1.Event) {
				e.FirstTimestamp = metav1.Time{}
				e.LastTimestamp = metav1.Time{}
				e.CreationTimestamp = at(5)
			},
			want: func(e *corev1.Event) {
				e.FirstTimestamp = at(5)
				e.LastTimestamp = at(5)
			},
		},
		"Normal type":        {remote: func(e *corev1.Event) { e.Type = corev1.EventTypeNormal }, none: true},
		"about another kind": {remote: func(e *corev1.Event) { e.InvolvedObject.Kind = "Service" }, none: true},
	} {
		t.Run(name, func(t *testing.T) {
			remote := backOffEvent()
			want := base.DeepCopy()
			if row.remote != nil {
				row.remote(remote)
			}
			if row.want != nil {
				row.want(want)
			}
			if row.none {
				want = nil
			}

			got := Event(remote, local, testEnv())
			if got != nil {
				if problems := validation.IsDNS1123Subdomain(got.Name); problems != nil || !strings.HasPrefix(got.Name, local.Name+".") {
					t.Errorf("name %q: %v", got.Name, problems)
				}
				got.Name = ""
			}

			if diff := gocmp.Diff(want, got); diff != "" {
				t.Errorf("Event (-want +got):\n%s", diff)
			}
		})
	}
}

// TestEvent_Name checks that the name depends only on the pod, the reason and the message.
func TestEvent_Name(t *testing.T) {
	name := func(change func(remote *corev1.Event, local *corev1.Pod)) string {
		remote := backOffEvent()
		local := boundPod()
		change(remote, local)
		return Event(remote, local, testEnv()).Name
	}

	base := name(func(*corev1.Event, *corev1.Pod) {})
	for what, row := range map[string]struct {
		change func(*corev1.Event, *corev1.Pod)
		same   bool
	}{
		"another object, count and time": {func(e *corev1.Event, _ *corev1.Pod) {
			e.Name = "web.19"
			e.Count = 9
			e.LastTimestamp = at(99)
		}, true},
		"another message":                {func(e *corev1.Event, _ *corev1.Pod) { e.Message += "." }, false},
		"another reason":                 {func(e *corev1.Event, _ *corev1.Pod) { e.Reason = "Failed" }, false},
		"another pod with the same name": {func(_ *corev1.Event, local *corev1.Pod) { local.UID += "2" }, false},
	} {
		t.Run(what, func(t *testing.T) {
			if got := name(row.change); (got == base) != row.same {
				t.Errorf("%s: name %s, original name %s", what, got, base)
			}
		})
	}

	long := name(func(_ *corev1.Event, local *corev1.Pod) {
		local.Name = strings.Repeat("a", 219) + "." + strings.Repeat("b", 33)
	})
	if problems := validation.IsDNS1123Subdomain(long); problems != nil {
		t.Errorf("name of a pod with a long name: %v", problems)
	}
}
