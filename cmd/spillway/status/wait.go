package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// pollInterval is the interval between readiness checks.
const pollInterval = time.Second

// waitUntilReady polls until pods can be offloaded. On timeout it returns the last Overview and an error with the last
// reason.
func waitUntilReady(ctx context.Context, steps *console.Steps, opts options) (Overview, error) {
	ctx, cancel := context.WithTimeout(ctx, opts.timeout)
	defer cancel()

	var last Overview
	reason := "no response from the API server yet"
	action := "Increase --timeout."
	for {
		overview, c, err := gather(ctx, opts)
		var problem *console.Problem
		switch {
		case err == nil:
			last = overview
			reason, action = overview.notReadyReason()
			if reason == "" {
				reason, action = componentsNotReady(ctx, c)
			}
			if reason == "" {
				return overview, nil
			}
		case ctx.Err() != nil: // keep the previous reason, which is more useful than the timeout
		case errors.As(err, &problem):
			reason = problem.Message
			action = problem.Action
		default:
			reason = err.Error()
		}

		steps.Progress("%s", reason)
		select {
		case <-ctx.Done():
			return last, console.Problemf(action, "not ready after %s: %s", opts.timeout, reason)
		case <-time.After(pollInterval):
		}
	}
}

// notReadyReason returns why pods cannot be offloaded and the suggested action, or empty strings if o shows no problem.
// Peerings that only share must be ready too, unless their tenant is revoked or has not joined.
func (o Overview) notReadyReason() (reason, action string) {
	switch {
	case !o.ControllerAlive && o.ControllerReason != "": // the reason is empty if the user may not read Leases
		return "no spillwayd controller is running: " + o.ControllerReason, "Install one: " + o.ref().Spillway("install")
	case len(o.Peerings) == 0:
		return "this cluster has no Peering", "Peer it: " + o.ref().Spillway("peer") + " --remote-context OTHER"
	}

	for _, r := range o.Peerings {
		switch {
		case r.Removing:
			return "Peering " + r.Name + " is being removed", "Wait until it is gone."
		case r.inactive && !o.named:
		case r.inactive && len(r.Troubles) == 0:
			return r.Name + " has not joined", "The other cluster's administrator must run `spillway join` with the invitation."
		case r.Ready != string(metav1.ConditionTrue) && len(r.Troubles) > 0:
			t := r.Troubles[0]
			return fmt.Sprintf("%s: %s is %s: %s", r.Name, t.Condition, t.Status, t.Message), t.Action
		case r.Ready != string(metav1.ConditionTrue), r.Old:
			return "spillwayd has not reconciled the current spec of Peering " + r.Name, "Wait a few seconds."
		case r.Cordoned:
			return "peer " + r.Name + " is cordoned", "Uncordon it: " + o.ref().Spillway("uncordon", r.Name)
		}
	}

	return "", ""
}

// countNotReadyNodes counts the real nodes that are not Ready, whose agents cannot be ready either. It returns 0 if the
// nodes cannot be listed.
func countNotReadyNodes(ctx context.Context, c *cluster.Cluster) (notReady int32) {
	nodes, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer}))
	if err != nil || nodes == nil {
		return 0
	}
	for i := range nodes.Items {
		if !nodestatus.IsReady(&nodes.Items[i]) {
			notReady++
		}
	}
	return notReady
}

// componentsNotReady returns which of Spillway's own pods are not ready and the suggested action. It returns empty
// strings if all are ready or the user may not list them.
func componentsNotReady(ctx context.Context, c *cluster.Cluster) (reason, action string) {
	listPods := func(namespace string) string {
		return "Check the pods: " + c.Ref().Kubectl("-n", namespace, "get pods")
	}
	controller, err := cluster.IgnoreForbidden(c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return "cannot read the controller's Deployment: " + err.Error(), "Run the same command again."
	}

	if controller != nil {
		i := slices.IndexFunc(controller.Items, func(d appsv1.Deployment) bool { return d.Name == cluster.ControllerName })
		if i >= 0 && controller.Items[i].Status.ReadyReplicas == 0 {
			return "no controller is ready", listPods(v1alpha1.SystemNamespace)
		}
	}

	agents, err := cluster.IgnoreForbidden(c.Kube.AppsV1().DaemonSets(cluster.NodeNamespace).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return "cannot read the agents' DaemonSet: " + err.Error(), "Run the same command again."
	}

	if agents != nil {
		notReady := countNotReadyNodes(ctx, c)
		for _, d := range agents.Items {
			if s := d.Status; d.Name == cluster.AgentName &&
				(s.NumberReady+notReady < s.DesiredNumberScheduled || s.ObservedGeneration < d.Generation) {
				return fmt.Sprintf("%d of %d agents are ready", s.NumberReady, s.DesiredNumberScheduled), listPods(cluster.NodeNamespace)
			}
		}
	}

	return "", ""
}
