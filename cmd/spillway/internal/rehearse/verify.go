package rehearse

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const doNotMigrate = "Do not migrate the volumes of this driver until a rehearsal succeeds."

// verifyNextPod waits until a new pod of the workload runs, and checks its place and the files that it has found.
func (r *rehearsal) verifyNextPod(ctx context.Context, inPeer bool) error {
	pods := r.home.Kube.CoreV1().Pods(r.objects.namespace)
	selector := labelInstance + "=" + r.objects.name
	return r.poll(ctx, func() (string, error) {
		list, err := pods.List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err != nil {
			return "", err
		}

		i := slices.IndexFunc(list.Items, func(pod corev1.Pod) bool {
			return pod.DeletionTimestamp == nil && !podstatus.IsTerminal(&pod) && (r.pod == nil || pod.UID != r.pod.UID)
		})
		if i < 0 {
			return r.withWarning(ctx, "waiting for the next pod"), nil
		}

		pod := &list.Items[i]
		files, done, err := checkFiles(pod.Status.InitContainerStatuses, r.files)
		if err != nil || !done || pod.Status.Phase != corev1.PodRunning {
			return r.describePod(ctx, pod), err
		}
		if inPeer != slices.ContainsFunc(r.nodes, func(n corev1.Node) bool { return n.Name == pod.Spec.NodeName }) {
			return "", console.Problemf(doNotMigrate, "pod %s runs on node %s, where its volume should not be", pod.Name, pod.Spec.NodeName)
		}

		r.pod = pod
		r.files = files
		return "", nil
	})
}

// verifyRetained mounts the retained disk, whose first PersistentVolume has been deleted.
func (r *rehearsal) verifyRetained(ctx context.Context, want []string) error {
	pods := r.home.Kube.CoreV1().Pods(r.objects.namespace)
	reader, err := pods.Create(ctx, r.objects.reader(r.retainedPVC), metav1.CreateOptions{})
	if err != nil {
		return cluster.WrapError(r.home, "create a pod for the retained disk", err)
	}

	err = r.poll(ctx, func() (string, error) {
		pod, err := pods.Get(ctx, reader.Name, metav1.GetOptions{})
		if err != nil {
			return "", err
		}
		if _, done, err := checkFiles(pod.Status.ContainerStatuses, want); done || err != nil {
			return "", err
		}
		return r.describePod(ctx, pod), nil
	})
	if err != nil {
		return err
	}

	return cluster.WrapError(r.home, "delete pod "+reader.Name, pods.Delete(ctx, reader.Name, metav1.DeleteOptions{}))
}

// checkFiles returns the files that the container verify has found, once it is done. It returns an error if that
// container has failed, or misses one of want.
func checkFiles(statuses []corev1.ContainerStatus, want []string) (found []string, done bool, err error) {
	i := slices.IndexFunc(statuses, func(s corev1.ContainerStatus) bool { return s.Name == "verify" })
	if i < 0 {
		return nil, false, nil
	}

	exit := cmp.Or(statuses[i].State.Terminated, statuses[i].LastTerminationState.Terminated)
	switch {
	case exit == nil:
		return nil, false, nil
	case exit.ExitCode != 0:
		return nil, true, console.Problemf(doNotMigrate, "the volume cannot be verified: %s",
			strings.TrimSpace(cmp.Or(exit.Message, exit.Reason)))
	}

	found = strings.Fields(exit.Message)
	if len(found) == 0 || slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(found, name) }) {
		return nil, true, console.Problemf(doNotMigrate, "the volume has lost data that an earlier pod wrote")
	}
	return found, true, nil
}

// describePod says what a pod is waiting for.
func (r *rehearsal) describePod(ctx context.Context, pod *corev1.Pod) string {
	return r.withWarning(ctx, "pod "+pod.Name+" is "+string(cmp.Or(pod.Status.Phase, corev1.PodPending)))
}

// withWarning appends the latest Warning about an object of the rehearsal since the last verified pod began. Quotas,
// provisioners and kubelets report only there.
func (r *rehearsal) withWarning(ctx context.Context, text string) string {
	list, err := r.home.Kube.CoreV1().Events(r.objects.namespace).List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
	if err != nil {
		return text
	}
	var since time.Time
	if r.pod != nil {
		since = r.pod.CreationTimestamp.Time
	}
	return text + latestWarning(list.Items, r.objects.name, since)
}

// latestWarning returns a suffix with the message of the latest Event about an object with that prefix, or "".
func latestWarning(events []corev1.Event, prefix string, since time.Time) (suffix string) {
	for i := range events {
		event := &events[i]
		if event.Reason == "ClaimMisbound" || event.Reason == "ClaimLost" {
			continue // every transfer unbinds its PVC for a moment
		}
		if _, seen := translate.EventSeen(event); strings.HasPrefix(event.InvolvedObject.Name, prefix) && seen.After(since) {
			suffix = ": " + event.Message
			since = seen.Time
		}
	}

	return suffix
}

// poll calls check until it waits for nothing, and shows what it waits for. It retries errors of an API server that is
// unavailable.
func (r *rehearsal) poll(ctx context.Context, check func() (waitingFor string, err error)) error {
	last := "no answer from the API server"
	for {
		waitingFor, err := check()
		_, isProblem := errors.AsType[*console.Problem](err)
		switch {
		case isProblem || apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err):
			return cluster.WrapError(r.home, "follow the rehearsal", err)
		case err == nil && waitingFor == "":
			return nil
		case ctx.Err() == nil:
			last = waitingFor
			if err != nil {
				last = cluster.StatusMessage(err)
			}
			r.steps.Progress("%s", last)
		}

		select {
		case <-time.After(cluster.PollInterval):
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return console.Problemf("The StorageClass is unchanged.", "the rehearsal was interrupted")
			}
			return console.Problemf("Fix the cause, or increase --timeout.", "timed out: %s", last)
		}
	}
}
