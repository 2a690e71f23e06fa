package install

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

const (
	componentSelectorPrefix = "app.kubernetes.io/name=spillway,app.kubernetes.io/component="
	componentAgents         = "node"
)

// Rollout is the rollout status of the controller or the agents.
type Rollout struct {
	component       string // controller or agents
	ready           int
	desired         int
	updated         bool // the latest generation was observed and, for the controller, no old replica is left
	notReadyReasons []string
}

func (r Rollout) isComplete() bool { return r.updated && r.ready >= r.desired }

// String returns a summary like "agents 3 of 4 ready".
func (r Rollout) String() string {
	text := fmt.Sprintf("%s %d of %d ready", r.component, r.ready, r.desired)
	if len(r.notReadyReasons) > 0 {
		text += " (" + console.JoinMessages(r.notReadyReasons) + ")"
	}
	return text
}

// waitForReady waits until all of Spillway's pods are ready and a controller is the leader.
func (i *installRun) waitForReady(ctx context.Context) error {
	if err := WaitForRollout(ctx, i.home, i.steps,
		func(ctx context.Context) (*Rollout, error) { return controllerRollout(ctx, i.home) }); err != nil {
		return err
	}
	if err := WaitForRollout(ctx, i.home, i.steps,
		func(ctx context.Context) (*Rollout, error) { return AgentRollout(ctx, i.home) }); err != nil {
		return err
	}
	if rollout, err := controllerRollout(ctx, i.home); err != nil || rollout == nil {
		return cluster.WrapError(i.home, "read the Deployment "+cluster.ControllerName, err)
	}

	return i.steps.Run("a leader is elected", func() (string, error) { return "", i.waitForLeader(ctx) })
}

// controllerRollout returns the status of the controller's Deployment, or nil if it does not exist.
func controllerRollout(ctx context.Context, c *cluster.Cluster) (*Rollout, error) {
	d, err := c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(ctx, cluster.ControllerName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	pods, err := c.Kube.CoreV1().Pods(v1alpha1.SystemNamespace).List(ctx,
		metav1.ListOptions{LabelSelector: componentSelectorPrefix + "controller"})
	if err != nil {
		return nil, err
	}
	return new(deploymentRollout(d, pods.Items)), nil
}

// AgentRollout returns the status of the agents' DaemonSet, or nil if it does not exist.
func AgentRollout(ctx context.Context, c *cluster.Cluster) (*Rollout, error) {
	d, err := c.Kube.AppsV1().DaemonSets(cluster.NodeNamespace).Get(ctx, cluster.AgentName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	pods, err := c.Kube.CoreV1().Pods(cluster.NodeNamespace).List(ctx,
		metav1.ListOptions{LabelSelector: componentSelectorPrefix + componentAgents})
	if err != nil {
		return nil, err
	}
	return new(daemonSetRollout(d, pods.Items)), nil
}

func deploymentRollout(d *appsv1.Deployment, pods []corev1.Pod) Rollout {
	desired := 1
	if d.Spec.Replicas != nil {
		desired = int(*d.Spec.Replicas)
	}
	s := d.Status
	return Rollout{component: "controller", ready: min(int(s.ReadyReplicas), int(s.UpdatedReplicas)), desired: desired,
		notReadyReasons: notReadyReasons(pods),
		updated:         s.ObservedGeneration >= d.Generation && s.Replicas == s.UpdatedReplicas}
}

func daemonSetRollout(d *appsv1.DaemonSet, pods []corev1.Pod) Rollout {
	s := d.Status
	return Rollout{component: "agents", ready: min(int(s.NumberReady), int(s.UpdatedNumberScheduled)),
		desired: int(s.DesiredNumberScheduled), notReadyReasons: notReadyReasons(pods),
		updated: s.ObservedGeneration >= d.Generation && d.Generation > 0}
}

// WaitForRollout polls getStatus and prints the progress until the rollout is complete. Polling avoids watching three
// kinds.
func WaitForRollout(ctx context.Context, c *cluster.Cluster, s *console.Steps, getStatus func(context.Context) (*Rollout, error)) error {
	var last *Rollout
	var lastErr error
	s.Current("waiting for the pods")
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		status, err := getStatus(ctx)
		if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
			return false, err
		}

		lastErr = err
		if err != nil {
			return false, nil // the API server of a new cluster may be briefly unavailable
		}

		last = status
		if status == nil || status.isComplete() {
			return true, nil
		}

		s.Progress("%s", status)
		return false, nil
	})
	switch {
	case err == nil && last == nil: // not installed
		return nil
	case err == nil:
		s.OK(last.component+" ready", fmt.Sprintf("%d of %d", last.ready, last.desired))
		return nil
	case errors.Is(err, context.DeadlineExceeded) && last != nil:
		s.Failed(last.component + " ready")
		return console.Problemf(rolloutAdvice(c, last), "not all pods of Spillway are ready in time: %s", last)
	case lastErr != nil:
		err = lastErr
	}

	return cluster.WrapError(c, "check whether the pods are ready", err)
}

// rolloutAdvice returns the suggested action for a rollout that timed out.
func rolloutAdvice(c *cluster.Cluster, r *Rollout) string {
	reasons := strings.Join(r.notReadyReasons, "\n")
	namespace := v1alpha1.SystemNamespace
	if r.component == "agents" {
		namespace = cluster.NodeNamespace
	}

	switch {
	case strings.Contains(reasons, "ImagePull"), strings.Contains(reasons, "ErrImage"):
		return "Make the image reachable from the nodes, or name another with --set image.repository=… and --set image.tag=…."
	case strings.Contains(reasons, "Unschedulable"):
		return "Free capacity on the nodes, or change nodeSelector, tolerations or resources in the values."
	}

	return fmt.Sprintf("Check their logs and events: %s; %s. To keep waiting, repeat the command.",
		c.Ref().Kubectl("-n", namespace, "get pods"), c.Ref().Kubectl("-n", namespace, "describe pods"))
}

// notReadyReasons returns the distinct reasons why pods are not ready, sorted.
func notReadyReasons(pods []corev1.Pod) []string {
	var reasons []string
	for i := range pods {
		if reason := placement.WhyNotReady(&pods[i]); reason != "" && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	slices.Sort(reasons)
	return reasons
}

// waitForLeader waits until a controller holds the Lease.
func (i *installRun) waitForLeader(ctx context.Context) error {
	var reason string
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		lease, err := i.home.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.ControllerLease, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			lease = nil
			err = nil
		}
		if err != nil {
			reason = cluster.StatusMessage(err)
			return false, nil
		}

		var alive bool
		alive, reason = cluster.CheckLease(lease, i.home.Clock.Now())
		return alive, nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return console.Problemf("Check its log: "+i.home.Ref().ControllerLogs()+".",
			"timed out waiting for a controller to become the leader: %s", reason)
	}

	return cluster.WrapError(i.home, "read the controller's Lease", err)
}
