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

// exchangeFlag is what the controller is started with where Spillway exchanges Services.
const exchangeFlag = "--exchange-services"

// gatherService reads everything about the Service of wish.
func gatherService(ctx context.Context, wish explainWish) (serviceFacts, error) {
	raw, home, namespace, err := openHome(ctx, wish)
	if err != nil {
		return serviceFacts{}, err
	}
	f := serviceFacts{context: home.Context, flags: home.Flags, namespace: namespace, name: wish.name}
	for _, read := range []func(context.Context, *cluster.Cluster) error{f.readService, f.readKinds} {
		if err := read(ctx, home); err != nil {
			return f, err
		}
	}
	if f.clusters, err = exchanged.Read(ctx, home); err != nil {
		return f, err
	}
	if err := f.readRefusal(ctx, home); err != nil {
		return f, err
	}
	if f.service == nil && f.export == nil && f.imported == nil && f.refused == "" {
		return f, f.missing(ctx, home)
	}
	f.contexts = contextsOf(raw, f.clusters.Peerings)
	f.traffic = f.checkTraffic(ctx, home)
	if d := cluster.ControllerDeployment(ctx, home); d != nil && !exchanges(&d.Spec.Template.Spec) {
		f.off = true
	}
	alive, why, err := cluster.ControllerAlive(ctx, home, false)
	if err == nil && !alive {
		f.idle = why
	}
	return f, nil
}

// exchanges says whether the controller's pods exchange Services.
func exchanges(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		return slices.ContainsFunc(c.Args, func(arg string) bool { return arg == exchangeFlag || arg == exchangeFlag+"=true" })
	})
}

// contextsOf finds the clusters of Peerings among the contexts of a kubeconfig. A provider is not told where its consumers are.
func contextsOf(raw *clientcmdapi.Config, all []v1alpha1.Peering) map[string]string {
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
	f.rules = namespace
	f.tenant = namespace != nil && namespace.Labels[v1alpha1.LabelTenant] != ""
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
	f.ready = clusterset.CountReady(cluster.Pointers(own.Items))
	return nil
}

// readKinds reads the ServiceExport, and the ServiceImport with its endpoints. A cluster that does not know these kinds exchanges nothing.
func (f *serviceFacts) readKinds(ctx context.Context, c *cluster.Cluster) error {
	client, err := mcsclient.NewForConfig(c.Config)
	if err != nil {
		return err
	}
	exports, err := client.ServiceExports(f.namespace).List(ctx, cluster.ByName(f.name))
	if f.off = apierrors.IsNotFound(err); f.off {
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
	f.imported = &imports.Items[0]
	endpoints, err := c.Kube.DiscoveryV1().EndpointSlices(f.namespace).List(ctx, metav1.ListOptions{LabelSelector: mcs.LabelServiceName + "=" + f.name})
	if err != nil {
		return cluster.WrapError(c, "list the EndpointSlices of ServiceImport "+f.name, err)
	}
	f.endpoints = endpoints.Items
	return nil
}

// readRefusal finds out why there is no ServiceImport, if the API server refuses to create it. Events outlive their
// cause, so they count only while a condition confirms a failure, or if the user may not read Peerings.
func (f *serviceFacts) readRefusal(ctx context.Context, c *cluster.Cluster) error {
	export := f.said(mcs.ServiceExportConditionReady)
	failing := export != nil && export.Reason == string(mcs.ServiceExportReasonFailed) || slices.ContainsFunc(f.clusters.Peerings, func(p v1alpha1.Peering) bool {
		return meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionServicesExchanged)
	})
	if f.off || f.imported != nil || !failing && !f.clusters.Unread {
		return nil
	}
	events, err := cluster.IgnoreForbidden(c.Kube.CoreV1().Events(f.namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.Set{"involvedObject.name": f.name, "reason": clusterset.ReasonImportFailed}.String(),
	}))
	if err != nil {
		return cluster.WrapError(c, "list Events", err)
	}
	if events != nil && len(events.Items) > 0 {
		f.refused = slices.MaxFunc(events.Items, func(a, b corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) }).Message
	}
	return nil
}

// missing is the problem that no cluster has a Service of this name, as far as this one knows. It names what the user may have meant.
func (f serviceFacts) missing(ctx context.Context, c *cluster.Cluster) error {
	what := fmt.Sprintf("there is no Service %q in namespace %q of %s, and no other cluster exports one to it", f.name, f.namespace, c.Title())
	var elsewhere, beside []string
	if list, err := c.Kube.CoreV1().Services(metav1.NamespaceAll).List(ctx, cluster.ByName(f.name)); err == nil { // only for a hint
		for i := range list.Items {
			elsewhere = append(elsewhere, list.Items[i].Namespace)
		}
	}
	if list, err := c.Kube.CoreV1().Services(f.namespace).List(ctx, metav1.ListOptions{}); err == nil {
		for i := range list.Items {
			beside = append(beside, list.Items[i].Name)
		}
	}
	if hint := meant("service", f.name, elsewhere, beside); hint != "" {
		return console.Problemf(hint, "%s", what)
	}
	do := fmt.Sprintf("See which there are: %s. If another cluster has it, export it there: %s",
		f.ref().Spillway("status services"), f.flags.WithContext("OTHER").Spillway("export", f.name, "-n", f.namespace))
	if f.off {
		do = "See which there are: " + f.kubectl("get services") + ". To use Services of other clusters: " + exchanged.HowToEnable(f.ref())
	}
	return console.Problemf(do, "%s", what)
}
