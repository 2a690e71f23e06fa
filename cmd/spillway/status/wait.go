package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// askEvery is how often it is looked whether everything works.
const askEvery = time.Second

// await looks until pods can be offloaded, or time is over: then why they cannot is an error.
func await(ctx context.Context, steps *console.Steps, wish statusWish) (Overview, error) {
	ctx, cancel := context.WithTimeout(ctx, wish.timeout)
	defer cancel()
	var last Overview
	why, do := "nobody has answered yet", "Give it more time with --timeout."
	for {
		show, c, err := gather(ctx, wish)
		var problem *console.Problem
		switch {
		case err == nil:
			last = show
			if why, do = show.whyNot(); why == "" {
				why, do = unready(ctx, c)
			}
			if why == "" {
				return show, nil
			}
		case ctx.Err() != nil: // what was seen before says more
		case errors.As(err, &problem):
			why, do = problem.Message, problem.Action
		default:
			why = err.Error()
		}
		steps.Progress("%s", why)
		select {
		case <-ctx.Done():
			return last, console.Problemf(do, "not ready after %s: %s", wish.timeout, why)
		case <-time.After(askEvery):
		}
	}
}

// whyNot says why pods cannot be offloaded, and what to do; empty: they can, as far as o tells. A Peering that only shares has to be ready, too.
func (o Overview) whyNot() (why, do string) {
	switch {
	case !o.ControllerAlive && o.ControllerWhy != "": // else nobody knows, as who may not read Leases
		return "no spillwayd controller works: " + o.ControllerWhy, "Install one: " + o.ref().Spillway("install")
	case len(o.Peerings) == 0:
		return "this cluster has no Peering", "Peer it: " + o.ref().Spillway("peer") + " --remote-context OTHER"
	}
	for _, r := range o.Peerings {
		switch {
		case r.Removing:
			return "Peering " + r.Name + " is being removed", "Wait until it is gone."
		case r.Ready != string(metav1.ConditionTrue) && len(r.Troubles) > 0:
			t := r.Troubles[0]
			return fmt.Sprintf("%s: %s is %s: %s", r.Name, t.Condition, t.Status, t.Message), t.Action
		case r.Ready != string(metav1.ConditionTrue), r.Old:
			return "spillwayd has not looked at Peering " + r.Name + " as it is now", "Wait a moment."
		case r.Cordoned:
			return "peer " + r.Name + " is cordoned", "Open it: " + o.ref().Spillway("uncordon", r.Name)
		}
	}
	return "", ""
}

// deadNodes is how many nodes are not ready, whose agents cannot be either; 0 where the user may not see them.
func deadNodes(ctx context.Context, c *cluster.Cluster) (dead int32) {
	nodes, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer}))
	if err != nil || nodes == nil {
		return 0
	}
	for i := range nodes.Items {
		if _, ready := nodeutil.GetNodeCondition(&nodes.Items[i].Status, corev1.NodeReady); ready == nil || ready.Status != corev1.ConditionTrue {
			dead++
		}
	}
	return dead
}

// unready says which of Spillway's own pods are not ready, and what to do; empty: all are, or the user may not see them.
func unready(ctx context.Context, c *cluster.Cluster) (why, do string) {
	listPods := func(namespace string) string { return "Look at them: " + c.Ref().Kubectl("-n", namespace, "get pods") }
	controller, err := cluster.IgnoreForbidden(c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return "the controller's Deployment cannot be read: " + err.Error(), "Run the same command again."
	}
	if controller != nil {
		i := slices.IndexFunc(controller.Items, func(d appsv1.Deployment) bool { return d.Name == cluster.ControllerName })
		if i >= 0 && controller.Items[i].Status.ReadyReplicas == 0 {
			return "no controller is ready", listPods(v1alpha1.SystemNamespace)
		}
	}
	agents, err := cluster.IgnoreForbidden(c.Kube.AppsV1().DaemonSets(cluster.NodeNamespace).List(ctx, metav1.ListOptions{}))
	if err != nil {
		return "the agents' DaemonSet cannot be read: " + err.Error(), "Run the same command again."
	}
	if agents != nil {
		dead := deadNodes(ctx, c)
		for _, d := range agents.Items {
			if s := d.Status; d.Name == cluster.AgentName && (s.NumberReady+dead < s.DesiredNumberScheduled || s.ObservedGeneration < d.Generation) {
				return fmt.Sprintf("%d of %d agents are ready", s.NumberReady, s.DesiredNumberScheduled), listPods(cluster.NodeNamespace)
			}
		}
	}
	return "", ""
}
