package uninstall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"helm.sh/helm/v3/pkg/action"
	"helm.sh/helm/v3/pkg/storage/driver"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/cli-runtime/pkg/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/cmd/spillway/unpeer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// remove deletes the inventory in dependency order: first the objects that need a running controller or agent, then the
// controller and agents, then the objects they created, and last the CRDs and namespaces.
func (u *uninstallRun) remove(ctx context.Context) error {
	if err := u.detachCoreDNS(ctx); err != nil {
		return err
	}
	if err := u.unpeerAll(ctx); err != nil {
		return err
	}
	if err := u.deletePolicies(ctx); err != nil {
		return err
	}
	if err := u.cleanNodes(ctx); err != nil {
		return err
	}

	for _, step := range []struct {
		name string
		do   func(context.Context) (string, error)
	}{
		{"the webhook is gone", u.deleteWebhook}, {"no pod waits for a peer", u.recreatePendingPods},
		{"the release is gone", u.uninstallRelease}, {"the chart's objects are gone", u.deleteChartObjects},
		{"Spillway's pods are gone", u.waitForPodsGone}, {"the objects for exported Services are gone", u.deleteExchangedObjects},
		{"the tenants' objects are gone", u.deleteTenants}, {"virtual nodes and labels are gone", u.deleteNodesAndCSRs},
		{"the labels of namespaces are gone", u.unlabelNamespaces},
		{"the CRDs are gone", u.deleteCRDs}, {"the namespaces are gone", u.deleteNamespaces},
	} {
		if err := u.steps.Run(step.name, func() (string, error) { return step.do(ctx) }); err != nil {
			return err
		}
	}

	return nil
}

// checkDelete wraps the error of a delete request and records the change. NotFound and Conflict mean that the object is
// already gone.
func (u *uninstallRun) checkDelete(object string, err error) error {
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	u.steps.Changed = u.steps.Changed || err == nil
	return cluster.WrapError(u.home, "delete "+object, err)
}

// unpeerAll removes every Peering as unpeer does: gracefully if a controller is running, and otherwise by force.
func (u *uninstallRun) unpeerAll(ctx context.Context) error {
	if len(u.found.peerings) == 0 {
		return nil
	}

	alive, reason, err := cluster.ControllerAlive(ctx, u.home, true)
	if err != nil {
		return err
	}
	if !alive {
		u.steps.Note("No controller is running, so this command does its work: %s", reason)
	}

	if alive {
		if err := u.directPodsHome(ctx); err != nil {
			return err
		}
	}

	// Peerings without pods come first, so that no budget delays the removal of a tenant.
	slices.SortStableFunc(u.found.peerings, func(a, b v1alpha1.Peering) int { return len(u.found.pods[a.Name]) - len(u.found.pods[b.Name]) })
	for i := range u.found.peerings {
		home := *u.home
		p := &unpeer.Run{Embedded: true, Steps: u.steps, Home: &home, Peering: &u.found.peerings[i],
			Options: unpeer.Options{Local: u.options.local, Remote: u.options.local, Name: u.found.peerings[i].Name,
				Force: !alive, ForcePods: u.options.force, DiscardVolumes: u.options.discardVolumes, Timeout: u.options.timeout}}
		home.Role = "provider"
		if p.Peering.Spec.Borrow != nil {
			home.Role = "consumer"
		}

		lookup := make(chan unpeer.RemoteLookup, 1)
		go func() { lookup <- p.Locate(ctx) }()
		if err := p.Remove(ctx, lookup); err != nil {
			return err
		}
		u.leftovers = append(u.leftovers, p.Leftovers...)
	}

	return nil
}

// Timeouts for work that normally takes the controller or the agents a few seconds.
const (
	ungateTimeout      = 15 * time.Second
	nodeCleanupTimeout = 2 * time.Minute
)

// cleanNodes makes the agents remove their state from the nodes.
func (u *uninstallRun) cleanNodes(ctx context.Context) error {
	if u.release == nil || u.release.Chart == nil {
		return u.recordUncleanedNodes(ctx)
	}

	rollout, err := install.AgentRollout(ctx, u.home)
	if err != nil || rollout == nil {
		return cluster.WrapError(u.home, "read the DaemonSet "+cluster.AgentName, err)
	}

	if !install.IsCleaning(u.release.Config) {
		err = u.steps.Run("the agents clean up", func() (string, error) { return "started", u.startNodeCleanup(ctx) })
		if ctx.Err() != nil {
			return err
		}
		if err != nil { // the release is partly deleted; continue with the rest
			u.leftovers = append(u.leftovers,
				fmt.Sprintf("The agents could not be asked to clean their nodes (%s). %s", firstLine(err), manualCleanupHint))
			return nil
		}
	}

	cleanupCtx, cancel := context.WithTimeout(ctx, nodeCleanupTimeout)
	defer cancel()

	err = install.WaitForRollout(cleanupCtx, u.home, u.steps,
		func(ctx context.Context) (*install.Rollout, error) { return install.AgentRollout(ctx, u.home) })
	if err == nil || ctx.Err() != nil || !errors.Is(cleanupCtx.Err(), context.DeadlineExceeded) {
		return err
	}

	u.leftovers = append(u.leftovers, fmt.Sprintf("Not all nodes were cleaned: %s %s", console.Sentence(firstLine(err)), manualCleanupHint))
	return nil
}

// manualCleanupHint explains how to clean a node that its agent did not clean.
const manualCleanupHint = "On such a node: spillwayd node clean; or restart it and remove /var/lib/spillway."

// recordUncleanedNodes records a leftover if agents exist without a release, so that they cannot be switched to cleanup
// mode.
func (u *uninstallRun) recordUncleanedNodes(ctx context.Context) error {
	rollout, err := install.AgentRollout(ctx, u.home)
	if err == nil && rollout != nil {
		u.leftovers = append(u.leftovers, "The release was gone, so the agents could not be asked to clean their nodes. "+manualCleanupHint)
	}
	return cluster.WrapError(u.home, "read the DaemonSet "+cluster.AgentName, err)
}

func (u *uninstallRun) startNodeCleanup(ctx context.Context) error {
	if err := u.helm.Unlock(u.release, true); err != nil {
		return err
	}
	u.steps.Changed = true
	values := install.MergeValues(map[string]any{"node": map[string]any{"clean": true}}, u.release.Config)
	next, err := u.helm.Upgrade(ctx, u.release.Chart, values, false)
	if err == nil {
		u.release = next
	}
	return err
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// deleteWebhook must run before the pods that serve the webhook are deleted.
func (u *uninstallRun) deleteWebhook(ctx context.Context) (string, error) {
	hooks := u.home.Kube.AdmissionregistrationV1().MutatingWebhookConfigurations()
	return "", u.checkDelete("MutatingWebhookConfiguration "+v1alpha1.WebhookName,
		hooks.Delete(ctx, v1alpha1.WebhookName, metav1.DeleteOptions{}))
}

// uninstallRelease removes the Helm release and its history.
func (u *uninstallRun) uninstallRelease(ctx context.Context) (string, error) {
	if u.release == nil {
		return "none found", nil
	}

	un := action.NewUninstall(u.helm.Config)
	un.IgnoreNotFound = true
	un.Timeout = install.HelmTimeout(ctx)
	un.DisableHooks = true // the Peerings are gone, and the hook's pod may be unable to start if the controller is
	u.steps.Changed = true

	_, err := un.Run(install.ReleaseName)
	if err != nil && errors.Is(err, driver.ErrReleaseNotFound) {
		err = nil
	}
	return "", u.helm.WrapError("uninstall the release", err)
}

// deleteChartObjects deletes the chart's objects that the release did not cover.
func (u *uninstallRun) deleteChartObjects(ctx context.Context) (string, error) {
	background := metav1.DeletePropagationBackground
	for _, info := range u.found.chart {
		_, err := resource.NewHelper(info.Client, info.Mapping).DeleteWithOptions(info.Namespace, info.Name,
			&metav1.DeleteOptions{PropagationPolicy: &background})
		if err := u.checkDelete(install.ObjectName(info), err); err != nil {
			return "", err
		}
	}
	return "", ctx.Err()
}

func (u *uninstallRun) waitForPodsGone(ctx context.Context) (string, error) {
	return "", u.waitUntilGone(ctx, "Spillway's pods still exist", func(ctx context.Context) (left []string, err error) {
		for _, namespace := range []string{v1alpha1.SystemNamespace, cluster.NodeNamespace} {
			pods, err := u.home.Kube.CoreV1().Pods(namespace).List(ctx,
				metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=" + install.ReleaseName})
			if err != nil {
				return nil, err
			}
			for i := range pods.Items {
				left = append(left, namespace+"/"+pods.Items[i].Name)
			}
		}

		return left, nil
	})
}

// waitUntilGone polls list until it returns no names. message describes a timeout.
func (u *uninstallRun) waitUntilGone(ctx context.Context, message string, list func(context.Context) (left []string, err error)) error {
	var left []string
	var lastErr error
	err := wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
		names, err := list(ctx)
		lastErr = err
		if err != nil {
			return false, nil
		}

		left = names
		if len(left) > 0 {
			u.steps.Progress("waiting for %s", console.JoinMessages(left))
		}
		return len(left) == 0, nil
	})
	if errors.Is(err, context.DeadlineExceeded) && len(left) > 0 {
		return console.Problemf("To see why: "+u.home.Flags.Kubectl("get … -o yaml")+" shows finalizers and conditions.",
			"%s after %s: %s", message, u.options.timeout, console.JoinMessages(left))
	}
	if err != nil && lastErr != nil {
		err = lastErr
	}

	return cluster.WrapError(u.home, "wait for the removal", err)
}

func (u *uninstallRun) deleteTenants(ctx context.Context) (string, error) {
	for _, id := range u.found.tenants {
		u.steps.Changed = true
		if err := unpeer.ForceDeleteTenant(ctx, u.home, id); err != nil {
			return "", err
		}
	}

	if len(u.found.tenants) == 0 {
		return "none found", nil
	}

	return console.Plural(len(u.found.tenants), "tenant"), u.waitUntilGone(ctx, "tenant namespaces still exist",
		func(ctx context.Context) ([]string, error) {
			return listObjectNames(ctx, u.home, "/api/v1/namespaces", v1alpha1.LabelTenant)
		})
}

// listObjectNames returns the names of the objects at path that have label.
func listObjectNames(ctx context.Context, c *cluster.Cluster, path, label string) ([]string, error) {
	found, err := listMetadata(ctx, c, path, label)
	names := make([]string, len(found))
	for i := range found {
		names[i] = found[i].Name
	}
	return names, err
}

// unlabelNamespaces removes the label that the controller has added. The data residency rules are the user's, and stay.
func (u *uninstallRun) unlabelNamespaces(ctx context.Context) (string, error) {
	namespaces := u.home.Kube.CoreV1().Namespaces()
	list, err := namespaces.List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelHasPeerSelector})
	if err != nil {
		return "", cluster.WrapError(u.home, "list namespaces", err)
	}

	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:null}}}`, v1alpha1.LabelHasPeerSelector)
	for _, ns := range list.Items {
		if _, err := namespaces.Patch(ctx, ns.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return "", cluster.WrapError(u.home, "remove the label of namespace "+ns.Name, err)
		}
		u.steps.Changed = true
	}
	return "", nil
}

// deleteNodesAndCSRs deletes orphaned virtual nodes, the gateway labels and the controller's
// CertificateSigningRequests.
func (u *uninstallRun) deleteNodesAndCSRs(ctx context.Context) (string, error) {
	if err := unpeer.ForceDeleteNodes(ctx, u.home, u.found.nodes); err != nil {
		return "", err
	}

	// The controller may have moved them since the inventory was taken.
	gateways, err := u.home.Kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelGateway + "=" + v1alpha1.GatewayManaged})
	if err != nil {
		return "", cluster.WrapError(u.home, "list the gateway nodes", err)
	}

	for i := range gateways.Items {
		err := install.LabelNode(ctx, u.home, gateways.Items[i].Name, "")
		if err != nil && !apierrors.IsNotFound(err) {
			return "", err
		}
		u.steps.Changed = true
	}

	requests, err := u.home.Kube.CertificatesV1().CertificateSigningRequests().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", nil // Kubernetes garbage-collects CSRs
	}

	for i := range requests.Items {
		if request := &requests.Items[i]; request.Spec.Username == controllerUser {
			err := u.home.Kube.CertificatesV1().CertificateSigningRequests().Delete(ctx, request.Name,
				metav1.DeleteOptions{Preconditions: uidPrecondition(request.UID)})
			if err := u.checkDelete("CertificateSigningRequest "+request.Name, err); err != nil {
				return "", err
			}
		}
	}

	return "", nil
}

// deleteCRDs deletes the CRDs and their remaining objects. It removes the finalizers of Peerings and VolumeTransfers
// first, because no controller is left to do so.
func (u *uninstallRun) deleteCRDs(ctx context.Context) (string, error) {
	if len(u.found.crds) == 0 {
		return "", nil
	}
	if err := u.forgetTransfers(ctx); err != nil {
		return "", err
	}

	list, err := u.home.Peerings.List(ctx, metav1.ListOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return "", cluster.WrapError(u.home, "list Peerings", err)
	}

	for i := range peeringItems(list) {
		p := &list.Items[i]
		if len(p.Finalizers) == 0 {
			continue
		}
		_, err := u.home.Peerings.Patch(ctx, p.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`),
			metav1.PatchOptions{FieldManager: install.ManagerInstall})
		if err := u.checkDelete("the finalizers of Peering "+p.Name, err); err != nil {
			return "", err
		}
	}

	const path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	for _, name := range u.found.crds {
		err := u.home.Kube.Discovery().RESTClient().Delete().AbsPath(path + "/" + name).Do(ctx).Error()
		if err := u.checkDelete("CustomResourceDefinition "+name, err); err != nil {
			return "", err
		}
	}

	return "", u.waitUntilGone(ctx, "Spillway's CRDs still exist", func(ctx context.Context) ([]string, error) {
		names, err := listObjectNames(ctx, u.home, path, "")
		return slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, "."+v1alpha1.GroupName) }), err
	})
}

// peeringItems returns the items of list, which may be nil.
func peeringItems(list *v1alpha1.PeeringList) []v1alpha1.Peering {
	if list == nil {
		return nil
	}
	return list.Items
}

func (u *uninstallRun) deleteNamespaces(ctx context.Context) (string, error) {
	for i := range u.found.namespaces {
		namespace := &u.found.namespaces[i]
		err := u.home.Kube.CoreV1().Namespaces().Delete(ctx, namespace.Name,
			metav1.DeleteOptions{Preconditions: uidPrecondition(namespace.UID)})
		if err := u.checkDelete("namespace "+namespace.Name, err); err != nil {
			return "", err
		}
	}

	return "", u.waitUntilGone(ctx, "Spillway's namespaces still exist", func(ctx context.Context) (left []string, err error) {
		for i := range u.found.namespaces {
			namespace, err := u.home.Kube.CoreV1().Namespaces().Get(ctx, u.found.namespaces[i].Name, metav1.GetOptions{})
			switch {
			case apierrors.IsNotFound(err):
			case err != nil:
				return nil, err
			case namespace.UID == u.found.namespaces[i].UID:
				left = append(left, namespace.Name)
			}
		}

		return left, nil
	})
}
