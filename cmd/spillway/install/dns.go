package install

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ClustersetConfigMaps returns the names of the DNS ConfigMaps in kube-system that configure the zone of exported
// Services. It skips those that the user may not read.
func ClustersetConfigMaps(ctx context.Context, c *cluster.Cluster) (names []string) {
	for _, name := range append([]string{dnsName, customDNSName}, nodeLocalDNSNames()...) {
		config, err := c.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{})
		if err == nil && configuresClusterset(config) {
			names = append(names, name)
		}
	}
	return names
}

// nodeLocalDNSNames are the names of NodeLocal DNSCache's ConfigMap in Kubernetes' manifest and in Kubespray.
func nodeLocalDNSNames() []string { return []string{"node-local-dns", "nodelocaldns"} }

// DetachCoreDNS removes the option multicluster from the main server block, where earlier versions put it. With it, no
// new pod of CoreDNS becomes ready without the chart's RBAC. Running pods have synced their caches, and need no
// restart.
//
// It returns an error and changes nothing if a Corefile would still depend on that RBAC. Distributions such as RKE2 keep
// theirs under another name and restore it, so it is checked but not edited.
func DetachCoreDNS(ctx context.Context, c *cluster.Cluster) (changed bool, err error) {
	configMaps := c.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	list, err := configMaps.List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, cluster.WrapError(c, "list the ConfigMaps of kube-system", err)
	}

	var edited *corev1.ConfigMap
	for i := range list.Items {
		config := &list.Items[i]
		corefile := config.Data[corefileKey]
		if detached := withoutSharedMulticluster(corefile); config.Name == dnsName && detached != corefile {
			config.Data[corefileKey] = detached
			corefile = detached
			edited = config
		}
		if requiresServiceImports(corefile) {
			return false, console.Problemf(
				"Remove the option, then run this command again: "+c.Ref().Kubectl("-n kube-system edit configmap", config.Name),
				"ConfigMap %s has the option multicluster, with which new pods of CoreDNS do not become ready once Spillway's RBAC is gone", config.Name)
		}
	}

	if edited == nil {
		return false, nil
	}

	_, err = configMaps.Update(ctx, edited, metav1.UpdateOptions{})
	return err == nil, cluster.WrapError(c, "write ConfigMap "+dnsName, err)
}

// servicesEnabled reports whether values enable the exchange of Services.
func servicesEnabled(values map[string]any) bool {
	services, _ := values["services"].(map[string]any)
	enabled, _ := services["enabled"].(bool)
	return enabled
}

// configureDNS makes CoreDNS resolve imported Services if --edit-coredns is set. Otherwise it prints instructions.
func (i *installRun) configureDNS(ctx context.Context) error {
	if !servicesEnabled(i.values) {
		if i.options.editDNS {
			i.steps.Note("CoreDNS is unchanged: --edit-coredns requires --set services.enabled=true.")
		}
		return nil
	}

	dns, err := i.readCoreDNS(ctx)
	if err != nil {
		i.steps.Note("Exported Services do not resolve here: the cluster DNS is not CoreDNS, or you may not read its configuration. Forward the zone to Spillway's agents: docs/guides/services.md#names")
		return nil
	}

	switch edit, err := dns.plan(i.nameserver(ctx)); {
	case err != nil:
		i.steps.Warned("CoreDNS is unchanged", err.Error())
		i.steps.Note("Configure the zone %s yourself: docs/guides/services.md#names", clusterset.Domain)
	case edit == nil:
	case !i.options.editDNS:
		i.steps.Note("Exported Services do not resolve here yet: CoreDNS does not serve %s. Run this again with --edit-coredns, or change its configuration yourself: docs/guides/services.md#names",
			clusterset.Domain)
	default:
		if err := i.steps.Run("CoreDNS answers names under "+clusterset.Domain,
			func() (string, error) { return i.editDNS(ctx, edit, dns.deployment) }); err != nil {
			return err
		}
	}

	i.checkNodeLocalDNS(ctx)
	return nil
}

func (i *installRun) readCoreDNS(ctx context.Context) (dns coreDNS, err error) {
	configMaps := i.home.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	if dns.deployment, err = i.home.Kube.AppsV1().Deployments(metav1.NamespaceSystem).Get(ctx, dnsName, metav1.GetOptions{}); err != nil {
		return dns, err
	}
	if dns.config, err = configMaps.Get(ctx, dnsName, metav1.GetOptions{}); err != nil {
		return dns, err
	}
	if dns.custom, err = configMaps.Get(ctx, customDNSName, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		dns.custom = &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: customDNSName}}
		err = nil
	}

	return dns, err
}

// checkNodeLocalDNS warns if NodeLocal DNSCache keeps the zone's queries from CoreDNS. It does not edit the cache's
// configuration: all nodes load it at once, and a node has no second replica that would answer while a restart tests
// it.
func (i *installRun) checkNodeLocalDNS(ctx context.Context) {
	for _, name := range nodeLocalDNSNames() {
		config, err := i.home.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			continue
		}

		block, missing := nodeLocalBlock(config.Data[corefileKey])
		if !missing {
			continue
		}

		i.steps.Warned("NodeLocal DNSCache",
			"it does not forward "+clusterset.Domain+" to CoreDNS, so pods cannot resolve exported Services")
		i.steps.Note("Add a server block for the zone to its Corefile (docs/guides/services.md#nodelocal-dnscache): %s",
			i.home.Ref().Kubectl("-n kube-system edit configmap", name))

		for line := range strings.Lines(block) {
			i.steps.Note("  %s", strings.TrimSuffix(line, "\n"))
		}
	}
}

// nameserver returns the address at which the agents answer DNS queries from this cluster's pods.
func (i *installRun) nameserver(ctx context.Context) string {
	api, err := i.home.Kube.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err == nil && strings.Contains(api.Spec.ClusterIP, ":") {
		return v1alpha1.SetNameserver6
	}
	return v1alpha1.SetNameserver4
}

// editDNS applies an edit. If CoreDNS is restarted and its new pods do not become available, the edit is reverted.
func (i *installRun) editDNS(ctx context.Context, edit *dnsEdit, server *appsv1.Deployment) (result string, err error) {
	config := edit.configMap.DeepCopy()
	if config.Data == nil {
		config.Data = map[string]string{}
	}

	config.Data[edit.key] = edit.value
	configMaps := i.home.Kube.CoreV1().ConfigMaps(config.Namespace)
	if config.ResourceVersion == "" {
		_, err = configMaps.Create(ctx, config, metav1.CreateOptions{})
	} else {
		_, err = configMaps.Update(ctx, config, metav1.UpdateOptions{})
	}
	if err != nil {
		return "", cluster.WrapError(i.home, "write ConfigMap "+config.Name, err)
	}

	i.steps.Changed = true
	if !edit.restart {
		return "changed; it reloads ConfigMap " + config.Name + " within about two minutes", nil
	}
	if err = i.restartDNS(ctx); err == nil {
		err = i.waitForDNSRollout(ctx, server)
	}
	if err == nil {
		return "changed and restarted", nil
	}

	revertCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cluster.RequestTimeout)
	defer cancel()

	if revertErr := i.revertDNS(revertCtx, edit); revertErr != nil {
		return "", console.Problemf("Restore its previous configuration: "+
			i.home.Flags.Kubectl("edit configmap", config.Name, "-n kube-system"),
			"CoreDNS does not work with its new configuration (%s), and the change could not be reverted: %s", err, revertErr)
	}

	return "", console.Problemf("See why in the logs of its pods: "+i.home.Flags.Kubectl("logs -n kube-system deployment/coredns"),
		"CoreDNS does not start with its new configuration, so the change was reverted: %s", err)
}

func (i *installRun) revertDNS(ctx context.Context, edit *dnsEdit) error {
	data := map[string]any{edit.key: nil}
	if before, ok := edit.configMap.Data[edit.key]; ok {
		data[edit.key] = before
	}

	patch, err := json.Marshal(map[string]any{"data": data})
	if err == nil {
		_, err = i.home.Kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Patch(ctx, edit.configMap.Name,
			types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return cluster.WrapError(i.home, "write ConfigMap "+edit.configMap.Name, err)
	}
	return i.restartDNS(ctx)
}

func (i *installRun) restartDNS(ctx context.Context) error {
	patch := fmt.Appendf(nil, `{"spec":{"template":{"metadata":{"annotations":{"kubectl.kubernetes.io/restartedAt":%q}}}}}`,
		time.Now().Format(time.RFC3339Nano))
	_, err := i.home.Kube.AppsV1().Deployments(metav1.NamespaceSystem).Patch(ctx, dnsName, types.StrategicMergePatchType,
		patch, metav1.PatchOptions{})
	return cluster.WrapError(i.home, "restart Deployment "+dnsName, err)
}

// waitForDNSRollout waits until all CoreDNS pods are updated and available.
func (i *installRun) waitForDNSRollout(ctx context.Context, before *appsv1.Deployment) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for {
		latest, err := i.home.Kube.AppsV1().Deployments(before.Namespace).Get(ctx, before.Name, metav1.GetOptions{})
		if err == nil && latest.Generation > before.Generation && isRolloutComplete(latest) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("its new pods are not available after a minute: %w", ctx.Err())
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// isRolloutComplete reports whether a Deployment has pods, and all of them are up to date and available.
func isRolloutComplete(d *appsv1.Deployment) bool {
	if d.Status.ObservedGeneration < d.Generation {
		return false
	}

	replicas := d.Status.Replicas
	return replicas > 0 && d.Status.UpdatedReplicas == replicas && d.Status.AvailableReplicas == replicas
}
