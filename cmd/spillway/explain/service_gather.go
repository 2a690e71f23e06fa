package explain

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exchangeFlag is the controller flag that enables Service exchange.
const exchangeFlag = "--exchange-services"

// gatherService reads the facts about the Service that opts names.
func gatherService(ctx context.Context, opts options) (serviceFacts, error) {
	raw, home, namespace, err := openHome(ctx, opts)
	if err != nil {
		return serviceFacts{}, err
	}

	f := serviceFacts{context: home.Context, flags: home.Flags, namespace: namespace, name: opts.name}
	for _, read := range []func(context.Context, *cluster.Cluster) error{f.readService, f.readExportAndImport} {
		if err := read(ctx, home); err != nil {
			return f, err
		}
	}

	if f.clusters, err = exchanged.Read(ctx, home); err != nil {
		return f, err
	}
	if err := f.readImportError(ctx, home); err != nil {
		return f, err
	}
	if f.service == nil && f.export == nil && f.serviceImport == nil && f.importError == "" {
		return f, f.notFoundError(ctx, home)
	}

	f.contexts = peerContexts(raw, f.clusters.Peerings)
	f.traffic = f.checkTraffic(ctx, home)
	if d := cluster.ControllerDeployment(ctx, home); d != nil && !hasExchangeFlag(&d.Spec.Template.Spec) {
		f.exchangeDisabled = true
	}

	alive, why, err := cluster.ControllerAlive(ctx, home, false)
	if err == nil && !alive {
		f.controllerDown = why
	}
	return f, nil
}

// hasExchangeFlag reports whether the controller's pod spec enables Service exchange.
func hasExchangeFlag(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		return slices.ContainsFunc(c.Args, func(arg string) bool { return arg == exchangeFlag || arg == exchangeFlag+"=true" })
	})
}

// peerContexts maps Peering names to kubeconfig contexts. Consumers are omitted, because a provider does not know their
// API servers.
func peerContexts(raw *clientcmdapi.Config, all []v1alpha1.Peering) map[string]string {
	found := map[string]string{}
	for i := range all {
		if api := all[i].Spec.API; api != nil {
			if names := cluster.ContextsOf(raw, api.Server, api.CABundle); len(names) > 0 {
				found[all[i].Name] = names[0]
			}
		}
	}
	return found
}

// readService reads the Service of this cluster with its endpoints, if there is one.
func (f *serviceFacts) readService(ctx context.Context, c *cluster.Cluster) error {
	namespace, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Namespaces().Get(ctx, f.namespace, metav1.GetOptions{}))
	if err != nil && !apierrors.IsNotFound(err) {
		return cluster.WrapError(c, "read namespace "+f.namespace, err)
	}

	f.namespaceObject = namespace
	f.inTenantNamespace = namespace != nil && namespace.Labels[v1alpha1.LabelTenant] != ""
	f.service, err = c.Kube.CoreV1().Services(f.namespace).Get(ctx, f.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		f.service = nil
		return nil
	}
	if err != nil {
		return cluster.WrapError(c, fmt.Sprintf("read Service %s/%s", f.namespace, f.name), err)
	}

	own, err := c.Kube.DiscoveryV1().EndpointSlices(f.namespace).List(ctx, metav1.ListOptions{
		LabelSelector: discoveryv1.LabelServiceName + "=" + f.name + ",!" + v1alpha1.LabelExchange,
	})
	if err != nil {
		return cluster.WrapError(c, "list the EndpointSlices of Service "+f.name, err)
	}

	f.readyEndpoints = clusterset.CountReady(cluster.Pointers(own.Items))
	return nil
}

// readExportAndImport reads the ServiceExport, the ServiceImport and its EndpointSlices. Missing CRDs mean that
// exchange is disabled.
func (f *serviceFacts) readExportAndImport(ctx context.Context, c *cluster.Cluster) error {
	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return err
	}

	exports, err := client.ServiceExports(f.namespace).List(ctx, cluster.ByName(f.name))
	f.exchangeDisabled = apierrors.IsNotFound(err)
	if f.exchangeDisabled {
		return nil
	}
	if err != nil {
		return cluster.WrapError(c, "list ServiceExports", err)
	}

	imports, err := client.ServiceImports(f.namespace).List(ctx, cluster.ByName(f.name))
	if err != nil {
		return cluster.WrapError(c, "list ServiceImports", err)
	}
	if len(exports.Items) > 0 {
		f.export = &exports.Items[0]
	}
	if len(imports.Items) == 0 {
		return nil
	}

	f.serviceImport = &imports.Items[0]
	endpoints, err := c.Kube.DiscoveryV1().EndpointSlices(f.namespace).List(ctx,
		metav1.ListOptions{LabelSelector: mcs.LabelServiceName + "=" + f.name})
	if err != nil {
		return cluster.WrapError(c, "list the EndpointSlices of ServiceImport "+f.name, err)
	}

	f.endpoints = endpoints.Items
	return nil
}

// readImportError finds out whether the ServiceImport is missing because the API server rejects it. Events outlive
// their cause, so they count only while a condition confirms a failure, or if the user may not read Peerings.
func (f *serviceFacts) readImportError(ctx context.Context, c *cluster.Cluster) error {
	export := f.exportCondition(mcs.ServiceExportConditionReady)
	failing := (export != nil && export.Reason == string(mcs.ServiceExportReasonFailed)) ||
		slices.ContainsFunc(f.clusters.Peerings, func(p v1alpha1.Peering) bool {
			return meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionServicesExchanged)
		})
	if f.exchangeDisabled || f.serviceImport != nil || (!failing && !f.clusters.PeeringsForbidden) {
		return nil
	}

	events, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Events(f.namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.Set{"involvedObject.name": f.name, "reason": clusterset.ReasonImportFailed}.String(),
	}))
	if err != nil {
		return cluster.WrapError(c, "list Events", err)
	}
	if events != nil && len(events.Items) > 0 {
		f.importError = slices.MaxFunc(events.Items,
			func(a, b corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) }).Message
	}

	return nil
}

// notFoundError returns the error for a Service that is neither local nor imported, with suggestions.
func (f serviceFacts) notFoundError(ctx context.Context, c *cluster.Cluster) error {
	message := fmt.Sprintf("there is no Service %q in namespace %q of %s, and no other cluster exports one to it",
		f.name, f.namespace, c.Title())
	var otherNamespaces, siblings []string
	if list, err := c.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, cluster.ByName(f.name)); err == nil { // only for a hint
		for i := range list.Items {
			otherNamespaces = append(otherNamespaces, list.Items[i].Namespace)
		}
	}
	if list, err := c.Kube.CoreV1().Services(f.namespace).List(ctx, metav1.ListOptions{}); err == nil {
		for i := range list.Items {
			siblings = append(siblings, list.Items[i].Name)
		}
	}

	if hint := suggestName("service", f.name, otherNamespaces, siblings); hint != "" {
		return console.Problemf(hint, "%s", message)
	}

	advice := fmt.Sprintf("To list Services: %s. If another cluster has it, export it there: %s",
		f.ref().Spillway("status services"), f.flags.WithContext("OTHER").Spillway("export", f.name, "-n", f.namespace))
	if f.exchangeDisabled {
		advice = "To list Services: " + f.kubectl("get services") + ". To use Services of other clusters: " + exchanged.HowToEnable(f.ref())
	}
	return console.Problemf(advice, "%s", message)
}
