package movers

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	containerName = "mover"
	keysVolume    = "keys"
	keysDir       = "/keys"

	// gracePeriodSeconds is short, because a mover has nothing to save and the workload waits for its end.
	gracePeriodSeconds = 2
	// minJobAge limits how often a Job is replaced whose pods fail at once.
	minJobAge = 10 * time.Second
)

// newJob returns the Job of a mover. It has none of the workload's labels, so that no Service, PodDisruptionBudget or
// controller selects its pod.
func newJob(cfg Config, e end, spec Spec, s *setup) *batchv1.Job {
	template := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Labels: podLabels(e), Annotations: podAnnotations()},
		Spec:       podSpec(cfg, e, spec, s),
	}
	if host := hostOf(e, spec.Pod); host != "" {
		template.Annotations[v1alpha1.AnnotationMoverHost] = host
	}
	if hash := reservationHash(e, spec); hash != "" {
		template.Annotations[v1alpha1.AnnotationMoverReservation] = hash
		reserve(&template.Spec, spec)
	}

	job := &batchv1.Job{ObjectMeta: e.meta(), Spec: batchv1.JobSpec{
		Template:             template,
		BackoffLimit:         new(int32(math.MaxInt32)),
		PodReplacementPolicy: new(batchv1.Failed), // two receivers must never write to one disk
	}}

	data, _ := json.Marshal(template) // never fails
	job.Annotations = map[string]string{v1alpha1.AnnotationMoverHash: shortHash(data)}
	return job
}

func podLabels(e end) map[string]string {
	return map[string]string{
		v1alpha1.LabelVolumeTransfer: e.transfer.Name,
		batchv1.JobNameLabel:         e.name(),
		// A service mesh would intercept the movers' connections, and delay their end.
		"sidecar.istio.io/inject":   "false",
		"istio.io/dataplane-mode":   "none",
		"kuma.io/sidecar-injection": "disabled",
	}
}

func podAnnotations() map[string]string {
	return map[string]string{
		"linkerd.io/inject":                   "disabled",
		"consul.hashicorp.com/connect-inject": "false",
		// A receiver that is evicted has to read its whole disk again.
		"cluster-autoscaler.kubernetes.io/safe-to-evict":     "false",
		"karpenter.sh/do-not-disrupt":                        "true",
		"descheduler.alpha.kubernetes.io/prefer-no-eviction": "true",
	}
}

func podSpec(cfg Config, e end, spec Spec, s *setup) corev1.PodSpec {
	command := mover.Config{Role: e.role, Home: e.peer() == "", Restricted: s.Identity.UID != 0, KeysDir: keysDir}
	var volumes []corev1.Volume
	var mounts []corev1.VolumeMount
	switch e.role {
	case mover.Auditor:
		command = mover.Config{Role: e.role, Restricted: spec.Transfer.Status.Restricted, ReadLimit: rate(spec.Transfer.Spec.ReadLimit)}
	case mover.Holder:
		command = mover.Config{Role: e.role}
	default:
		volumes = []corev1.Volume{{Name: keysVolume, VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: e.name()}}}}
		mounts = []corev1.VolumeMount{{Name: keysVolume, MountPath: keysDir, ReadOnly: true}}
	}

	// The volume must be read-only too, and not only its mount. With SELinux, the kubelet has a writable volume relabeled for
	// each new pod, which locks out the pod that already uses the disk.
	readOnly := e.role != mover.Receiver
	for i, pvc := range e.pvcs(spec) {
		// The directory has the name of the workload's PVC, because the mover's errors contain it.
		name := "volume-" + strconv.Itoa(i)
		dir := "/volumes/" + spec.Transfer.Spec.PVCs[i].Name
		command.Volumes = append(command.Volumes, dir)
		mounts = append(mounts, corev1.VolumeMount{Name: name, MountPath: dir, ReadOnly: readOnly})
		volumes = append(volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc, ReadOnly: readOnly},
		}})
	}
	out := corev1.PodSpec{
		Containers: []corev1.Container{{
			Name: containerName, Image: cfg.Image, ImagePullPolicy: cfg.ImagePullPolicy, Args: command.Args(),
			VolumeMounts: mounts, Resources: s.Resources, SecurityContext: s.Identity.securityContext(e),
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		}},
		Volumes: volumes, SecurityContext: s.Identity.podSecurityContext(e), ImagePullSecrets: pullSecrets(cfg, spec),
		RestartPolicy: corev1.RestartPolicyOnFailure, TerminationGracePeriodSeconds: new(int64(gracePeriodSeconds)),
		AutomountServiceAccountToken: new(false), EnableServiceLinks: new(false),
	}
	schedule(&out, e, spec)
	return out
}

// rate returns a limit in bytes per second, or 0 for none.
func rate(limit *resource.Quantity) int64 {
	if limit == nil {
		return 0
	}
	return max(0, limit.Value())
}

// pullSecrets returns the chart's and the workload's imagePullSecrets. Kubelets skip those that the namespace lacks. The
// chart's are not copied there, because its users could read them.
func pullSecrets(cfg Config, spec Spec) (out []corev1.LocalObjectReference) {
	all := slices.Clone(spec.Template.Spec.ImagePullSecrets)
	if spec.Pod != nil {
		all = append(all, spec.Pod.Spec.ImagePullSecrets...) // with those of its ServiceAccount
	}

	for _, name := range cfg.ImagePullSecrets {
		all = append(all, corev1.LocalObjectReference{Name: name})
	}

	for _, secret := range all {
		if !slices.Contains(out, secret) {
			out = append(out, secret)
		}
	}
	return out
}

// isMisplaced reports whether a running mover has to be replaced: a sender or holder that is not beside spec.Pod, which
// could then not attach its disk, or a receiver that reserves something else than the workload now needs.
func isMisplaced(e end, running *corev1.Pod, spec Spec) bool {
	want := hostOf(e, spec.Pod)
	switch {
	case running == nil:
		return false
	case e.role == mover.Receiver:
		return e.transfer.Status.StopTime == nil && running.Annotations[v1alpha1.AnnotationMoverReservation] != reservationHash(e, spec)
	case want == "":
		return false
	case e.peer() == "":
		return running.Spec.NodeName != want
	}

	return running.Annotations[v1alpha1.AnnotationMoverHost] != want
}

// isOutdated reports whether a Job has to be replaced. A mover that runs is not interrupted for a change of its
// template. A Job whose pod has ended is replaced because its own backoff grows to six minutes.
func isOutdated(have, want *batchv1.Job, pods []*corev1.Pod, now time.Time) bool {
	switch {
	case ptr.Deref(have.Spec.Parallelism, 1) != 1:
		return true
	case runningPod(pods) != nil:
		return false
	case have.Annotations[v1alpha1.AnnotationMoverHash] != want.Annotations[v1alpha1.AnnotationMoverHash]:
		return true
	case slices.ContainsFunc(pods, isActive) || ptr.Deref(have.Spec.Suspend, false):
		return false
	}

	hasEnded := len(pods) > 0 || have.Status.Failed+have.Status.Succeeded > 0 ||
		slices.ContainsFunc(have.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == batchv1.JobFailed })
	return hasEnded && now.Sub(have.CreationTimestamp.Time) >= minJobAge
}
