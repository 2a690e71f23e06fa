package movers

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podsecurity "k8s.io/pod-security-admission/api"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// reserving gives the workload an image, requests and a GPU, and its pod a sidecar.
func reserving(spec Spec) Spec {
	spec.Reserve = true
	spec.Hold = true
	db := &spec.Template.Spec.Containers[1]
	db.Image = "postgres:18"
	db.Resources.Requests = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("13Gi")}
	db.Resources.Limits = corev1.ResourceList{"example.com/gpu": resource.MustParse("1")}
	spec.Pod.Spec.Containers = append(spec.Template.Spec.DeepCopy().Containers, corev1.Container{Name: "proxy", Image: "proxy:1"})
	return spec
}

func TestReserve(t *testing.T) {
	for _, level := range []podsecurity.Level{podsecurity.LevelBaseline, podsecurity.LevelRestricted} {
		pod := &corev1.Pod{Spec: jobFor(t, reserving(toHome()), false, level).Spec.Template.Spec}
		r := pod.Spec.Containers[0].Resources
		if gpus := r.Limits["example.com/gpu"]; r.Requests.Memory().String() != "13Gi" || r.Limits.Memory().String() != "13Gi" ||
			r.Requests.Cpu().String() != "100m" || gpus.Value() != 1 {
			t.Errorf("the receiver has %v", r)
		}

		var images []string
		for _, c := range pod.Spec.InitContainers {
			images = append(images, c.Image)
			if len(c.VolumeMounts) != 1 {
				t.Errorf("%s mounts %v", c.Name, c.VolumeMounts)
			}
		}

		if !slices.Equal(images, []string{"spillwayd:1", "postgres:18", "proxy:1"}) {
			t.Errorf("the receiver pulls %v", images)
		}
		if violations := fit.PodSecurityViolations(string(level), pod); violations != "" {
			t.Errorf("%s: %s", level, violations)
		}
	}
}

func started(pod *corev1.Pod) { pod.Status.StartTime = new(metav1.Unix(1, 0)) }

// withHolder returns connected movers whose holder has a Job.
func withHolder(t *testing.T) (*fixture, end) {
	f := newFixture(t, reserving(toPeer()))
	f.sync()
	f.run(f.home)
	f.run(f.remote, started)
	f.status.Connected = true
	holder := end{f.spec.Transfer, mover.Holder}
	if state := f.sync(); !state.ReceiverReady || f.job(holder) == nil {
		t.Fatalf("there is no holder: %+v", state)
	}
	return f, holder
}

func TestSync_HolderDoesNotRelabelTheTarget(t *testing.T) {
	f, holder := withHolder(t)

	volumes := f.job(holder).Spec.Template.Spec.Volumes
	if len(volumes) != 1 || !volumes[0].PersistentVolumeClaim.ReadOnly {
		t.Errorf("the holder has the volumes %v, want only the target, read-only", volumes)
	}
}

func TestSync_ReservesAgainForANewImage(t *testing.T) {
	f, holder := withHolder(t)
	f.run(holder)
	f.spec.Template.Spec.Containers[1].Image = "postgres:19"
	f.spec.Transfer.Status.StopTime = new(metav1.Now())
	if !f.sync().ReceiverReady {
		t.Error("the receiver is replaced while the pod is down")
	}

	f.spec.Transfer.Status.StopTime = nil
	if state := f.sync(); state.ReceiverReady || state.Status.Connected || f.job(f.remote) != nil || f.job(holder) != nil {
		t.Errorf("the old reservation still counts: %+v", state)
	}

	f.terminate(f.remote)
	f.sync()
	f.run(f.remote, func(pod *corev1.Pod) {
		pod.Status = corev1.PodStatus{Phase: corev1.PodPending, InitContainerStatuses: []corev1.ContainerStatus{{Image: "postgres:19",
			State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ErrImagePull", Message: "not found"}}}}}
	})
	if state := f.sync(); !strings.Contains(state.Waiting, "the workload's image postgres:19") {
		t.Errorf("waiting for %q", state.Waiting)
	}
}

func TestStop_KeepsThePlace(t *testing.T) {
	for _, holderRuns := range []bool{true, false} {
		f, holder := withHolder(t)
		stop := func(keep ...mover.Role) bool { return must(f.manager().Stop(t.Context(), f.spec.Transfer, keep...)) }
		if holderRuns {
			f.run(holder)
		}

		stop(mover.Receiver, mover.Holder)
		f.terminate(f.home)
		if stop(mover.Receiver, mover.Holder) || f.job(f.home) != nil || f.job(f.remote) == nil || f.job(holder) == nil {
			t.Error("not only the sender is stopped")
		}

		stop(mover.Holder)
		f.terminate(f.remote)
		if !stop(mover.Holder) || (f.job(holder) != nil) != holderRuns {
			t.Errorf("the holder runs: %t, and its Job is %v", holderRuns, f.job(holder))
		}
	}
}

func TestSync_RunsNoSenderForAnOfflineCopy(t *testing.T) {
	f := newFixture(t, toPeer()).connect()
	f.spec.NoSender = true
	f.sync()
	f.terminate(f.home)
	if state := f.sync(); !state.ReceiverReady || f.job(f.home) != nil {
		t.Errorf("the state is %+v, and the sender has the Job %v", state, f.job(f.home))
	}
}

func TestSync_RunsAsTheWorkloadsUser(t *testing.T) {
	spec := toPeer()
	spec.Transfer.Spec.RunAsWorkloadUser = true
	if user := *jobFor(t, spec, true, podsecurity.LevelBaseline).Spec.Template.Spec.SecurityContext.RunAsUser; user != 70 {
		t.Errorf("the sender runs as %d", user)
	}
}

func TestSync_ChecksFSGroupOnlyWhenLeavingHome(t *testing.T) {
	skipped := toPeer()
	rollback := toPeer()
	skipped.Transfer.Spec.SkipChecks = []v1alpha1.TransferCheck{v1alpha1.TransferCheckFSGroup}
	rollback.Transfer.Spec.Rollback = true
	for _, spec := range []Spec{toHome(), skipped, rollback} {
		if newFixture(t, spec).connect().settings.FSGroup != nil {
			t.Errorf("fsGroup is checked for %+v", spec.Transfer.Spec)
		}
	}
}

func TestAudit(t *testing.T) {
	f := newFixture(t, toPeer())
	f.spec.Transfer.Status.Restricted = true
	auditor := end{f.spec.Transfer, mover.Auditor}
	must(f.manager().Audit(t.Context(), f.spec))

	pod := f.job(auditor).Spec.Template.Spec
	if source := pod.Volumes[0].PersistentVolumeClaim; source.ClaimName != "source" || !source.ReadOnly || pod.SecurityContext.FSGroup != nil ||
		!slices.Contains(pod.Containers[0].Args, "--restricted") {
		t.Errorf("the auditor has %+v", pod)
	}

	f.run(auditor, func(pod *corev1.Pod) {
		pod.Status.Phase = corev1.PodSucceeded
		pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Message: "digest"}}
	})
	if state := must(f.manager().Audit(t.Context(), f.spec)); state.Digest != "digest" {
		t.Errorf("the state is %+v", state)
	}
}
