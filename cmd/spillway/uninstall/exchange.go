package uninstall

import (
	"context"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/cli-runtime/pkg/resource"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/install"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exchangedKind is a kind of object that Spillway creates for exported Services. Spillway's objects have LabelExchange;
// those of users do not.
type exchangedKind struct{ name, group, plural string }

// exchangedKinds returns the kinds, with sources before the objects derived from them.
func exchangedKinds() []exchangedKind {
	mcsPath := "/apis/" + mcs.GroupVersion.String()
	return []exchangedKind{
		{mcs.ServiceExportKindName, mcsPath, mcs.ServiceExportPluralName},
		{mcs.ServiceImportKindName, mcsPath, mcs.ServiceImportPluralName},
		{"Service", "/api/v1", "services"}, {"EndpointSlice", "/apis/discovery.k8s.io/v1", "endpointslices"},
		{"DNSEndpoint", "/apis/" + clusterset.DNSEndpoints().GroupVersion().String(), clusterset.DNSEndpoints().Resource},
	}
}

// exchangedObjects lists Spillway's objects of a kind. It returns none if the cluster does not serve the kind.
func (u *uninstallRun) exchangedObjects(ctx context.Context, kind exchangedKind) ([]metav1.ObjectMeta, error) {
	found, err := listMetadata(ctx, u.home, kind.group+"/"+kind.plural, v1alpha1.LabelExchange)
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, cluster.WrapError(u.home, "list the objects created for exported Services", err)
	}
	return found, nil
}

// exchangedNames returns "kind namespace/name" for Spillway's objects of all exchangedKinds.
func (u *uninstallRun) exchangedNames(ctx context.Context) (names []string, err error) {
	for _, kind := range exchangedKinds() {
		found, err := u.exchangedObjects(ctx, kind)
		if err != nil {
			return nil, err
		}
		for _, o := range found {
			names = append(names, kind.name+" "+o.Namespace+"/"+o.Name)
		}
	}
	return names, nil
}

func (u *uninstallRun) findExchangedObjects(ctx context.Context, t *inventory) error {
	names, err := u.exchangedNames(ctx)
	t.Created = append(t.Created, names...)
	return err
}

// recordExchangeLeftovers records the DNS configuration and CRDs that stay because the user or other programs may need
// them.
func (u *uninstallRun) recordExchangeLeftovers(ctx context.Context) {
	if len(u.found.mcsCRDs) == 0 && !u.found.authorizesCoreDNS() {
		return
	}

	for _, name := range install.ClustersetConfigMaps(ctx, u.home) {
		u.leftovers = append(u.leftovers, "The configuration of CoreDNS still has the zone clusterset.local. Remove the zone: "+
			u.home.Ref().Kubectl("-n kube-system edit configmap", name))
	}

	if len(u.found.mcsCRDs) > 0 {
		u.leftovers = append(u.leftovers,
			"The CRDs ServiceExport and ServiceImport stay, with your own ServiceExports: other programs may use them. "+
				"To delete them all: "+u.home.Ref().Kubectl("delete crd", strings.Join(u.found.mcsCRDs, " ")))
	}
}

// authorizesCoreDNS reports whether CoreDNS reads ServiceImports with the chart's RBAC. If not, its zone is another
// program's.
func (t inventory) authorizesCoreDNS() bool {
	return slices.ContainsFunc(t.chart, func(info *resource.Info) bool { return info.Name == dnsRoleName })
}

// detachCoreDNS must succeed before the chart's RBAC is deleted.
func (u *uninstallRun) detachCoreDNS(ctx context.Context) error {
	if !u.found.authorizesCoreDNS() {
		return nil
	}
	changed, err := install.DetachCoreDNS(ctx, u.home)
	if changed {
		u.steps.Changed = true
		u.steps.OK("CoreDNS starts without Spillway", "removed the option multicluster")
		u.steps.Note("If a tool manages the ConfigMap coredns, remove the option there too: with it, new pods of CoreDNS do not become ready.")
	}
	return err
}

// deleteExchangedObjects deletes the objects created for exported Services. It must run after the controller is gone,
// which would recreate them.
func (u *uninstallRun) deleteExchangedObjects(ctx context.Context) (string, error) {
	u.recordExchangeLeftovers(ctx)
	total := 0
	for _, kind := range exchangedKinds() {
		found, err := u.exchangedObjects(ctx, kind)
		if err != nil {
			return "", err
		}

		total += len(found)
		var namespaces []string
		for _, o := range found {
			namespaces = append(namespaces, o.Namespace)
		}

		slices.Sort(namespaces)
		for _, namespace := range slices.Compact(namespaces) {
			err := u.home.Kube.Discovery().RESTClient().Delete().AbsPath(kind.group, "namespaces", namespace, kind.plural).
				Param("labelSelector", v1alpha1.LabelExchange).Do(ctx).Error()
			if err := u.checkDelete("each "+kind.name+" of Spillway in namespace "+namespace, err); err != nil {
				return "", err
			}
		}
	}

	if total == 0 {
		return "none found", nil
	}
	return console.Plural(total, "object"), u.waitUntilGone(ctx, "objects for exported Services still exist", u.exchangedNames)
}
