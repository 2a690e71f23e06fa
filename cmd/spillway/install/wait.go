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
	ourPods         = "app.kubernetes.io/name=spillway,app.kubernetes.io/component="
	componentAgents = "node"
)

// Rollout is how far one of Spillway's two programs has come.
type Rollout struct {
	what    string // controller or agents
	ready   int
	wanted  int
	settled bool     // the newest state was seen and rolled out
	stuck   []string // why pods do not start
}

// done says whether all is as wanted.
func (r Rollout) done() bool { return r.settled && r.ready >= r.wanted }

// String is for people: agents 3 of 4 ready.
func (r Rollout) String() string {
	text := fmt.Sprintf("%s %d of %d ready", r.what, r.ready, r.wanted)
	if len(r.stuck) > 0 {
		text += " (" + console.JoinMessages(r.stuck) + ")"
	}
	return text
}

// awaitReady waits until all pods of Spillway are ready and a controller leads.
func (i *installRun) awaitReady(ctx context.Context) error {
	if err := AwaitRollout(ctx, i.home, i.steps, func(ctx context.Context) (*Rollout, error) { return controllers(ctx, i.home) }); err != nil {
		return err
	}
	if err := AwaitRollout(ctx, i.home, i.steps, func(ctx context.Context) (*Rollout, error) { return Agents(ctx, i.home) }); err != nil {
		return err
	}
	if there, err := controllers(ctx, i.home); err != nil || there == nil {
		return cluster.WrapError(i.home, "read the Deployment "+cluster.ControllerName, err)
	}
	return i.steps.Run("a controller leads", func() (string, error) { return "", i.awaitLeader(ctx) })
}

// controllers is how far the Deployment has come; nil: there is none.
func controllers(ctx context.Context, c *cluster.Cluster) (*Rollout, error) {
	d, err := c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(ctx, cluster.ControllerName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	pods, err := c.Kube.CoreV1().Pods(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{LabelSelector: ourPods + "controller"})
	if err != nil {
		return nil, err
	}
	return new(judgeDeployment(d, pods.Items)), nil
}

// Agents is how far the DaemonSet has come; nil: there is none.
func Agents(ctx context.Context, c *cluster.Cluster) (*Rollout, error) {
	d, err := c.Kube.AppsV1().DaemonSets(cluster.NodeNamespace).Get(ctx, cluster.AgentName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	pods, err := c.Kube.CoreV1().Pods(cluster.NodeNamespace).List(ctx, metav1.ListOptions{LabelSelector: ourPods + componentAgents})
	if err != nil {
		return nil, err
	}
	return new(judgeDaemonSet(d, pods.Items)), nil
}

func judgeDeployment(d *appsv1.Deployment, pods []corev1.Pod) Rollout {
	wanted := 1
	if d.Spec.Replicas != nil {
		wanted = int(*d.Spec.Replicas)
	}
	s := d.Status
	return Rollout{what: "controller", ready: min(int(s.ReadyReplicas), int(s.UpdatedReplicas)), wanted: wanted, stuck: whyStuck(pods),
		settled: s.ObservedGeneration >= d.Generation && s.Replicas == s.UpdatedReplicas}
}

func judgeDaemonSet(d *appsv1.DaemonSet, pods []corev1.Pod) Rollout {
	s := d.Status
	return Rollout{what: "agents", ready: min(int(s.NumberReady), int(s.UpdatedNumberScheduled)), wanted: int(s.DesiredNumberScheduled), stuck: whyStuck(pods),
		settled: s.ObservedGeneration >= d.Generation && d.Generation > 0}
}

// AwaitRollout shows how far what look sees has come until it is done. It looks again and again, rather than watch three kinds.
func AwaitRollout(ctx context.Context, c *cluster.Cluster, s *console.Steps, look func(context.Context) (*Rollout, error)) error {
	var last *Rollout
	var lastErr error
	s.Current("waiting for the pods")
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		now, err := look(ctx)
		if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
			return false, err
		}
		if lastErr = err; err != nil {
			return false, nil // the API server of a cluster that is just made may be away for a moment
		}
		if last = now; now == nil || now.done() {
			return true, nil
		}
		s.Progress("%s", now)
		return false, nil
	})
	switch {
	case err == nil && last == nil: // it is not installed
		return nil
	case err == nil:
		s.OK(last.what+" ready", fmt.Sprintf("%d of %d", last.ready, last.wanted))
		return nil
	case errors.Is(err, context.DeadlineExceeded) && last != nil:
		s.Failed(last.what + " ready")
		return console.Problemf(adviceOn(c, last), "not all pods of Spillway are ready in time: %s", last)
	case lastErr != nil:
		err = lastErr
	}
	return cluster.WrapError(c, "see whether the pods are ready", err)
}

// adviceOn says what to do about a rollout that does not come to its end.
func adviceOn(c *cluster.Cluster, r *Rollout) string {
	words := strings.Join(r.stuck, "\n")
	namespace := v1alpha1.SystemNamespace
	if r.what == "agents" {
		namespace = cluster.NodeNamespace
	}
	switch {
	case strings.Contains(words, "ImagePull"), strings.Contains(words, "ErrImage"):
		return "Make the image reachable from the nodes, or name another with --set image.repository=… and --set image.tag=…."
	case strings.Contains(words, "Unschedulable"):
		return "Make room on the nodes, or change nodeSelector, tolerations or resources in the values."
	}
	return fmt.Sprintf("Their logs and events say more: %s; %s. The same command waits again.",
		c.Ref().Kubectl("-n", namespace, "get pods"), c.Ref().Kubectl("-n", namespace, "describe pods"))
}

// whyStuck says, once each, why pods do not start.
func whyStuck(pods []corev1.Pod) []string {
	var words []string
	for i := range pods {
		if word := placement.WhyNotReady(&pods[i]); word != "" && !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return words
}

// awaitLeader waits until a controller has taken the Lease.
func (i *installRun) awaitLeader(ctx context.Context) error {
	var why string
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		lease, err := i.home.Kube.CoordinationV1().Leases(v1alpha1.SystemNamespace).Get(ctx, v1alpha1.ControllerLease, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			lease, err = nil, nil
		}
		if err != nil {
			why = cluster.StatusMessage(err)
			return false, nil
		}
		var alive bool
		alive, why = cluster.CheckLease(lease, i.home.Clock.Now())
		return alive, nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return console.Problemf("Its log says more: "+i.home.Ref().ControllerLogs()+".",
			"no controller has begun to work in time: %s", why)
	}
	return cluster.WrapError(i.home, "read the controller's Lease", err)
}
