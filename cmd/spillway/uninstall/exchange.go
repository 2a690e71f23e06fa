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

// exchangedKind is a kind of which Spillway creates objects where clusters exchange Services. They carry LabelExchange; those of users do not.
type exchangedKind struct{ name, group, plural string }

// exchangedKinds begin with those that others follow from.
func exchangedKinds() []exchangedKind {
	of := "/apis/" + mcs.GroupVersion.String()
	return []exchangedKind{
		{mcs.ServiceExportKindName, of, mcs.ServiceExportPluralName}, {mcs.ServiceImportKindName, of, mcs.ServiceImportPluralName},
		{"Service", "/api/v1", "services"}, {"EndpointSlice", "/apis/discovery.k8s.io/v1", "endpointslices"},
		{"DNSEndpoint", "/apis/" + clusterset.DNSEndpoints().GroupVersion().String(), clusterset.DNSEndpoints().Resource},
	}
}

// exchangedObjects are those of a kind; none if the cluster does not know it.
func (u *uninstallRun) exchangedObjects(ctx context.Context, kind exchangedKind) ([]metav1.ObjectMeta, error) {
	found, err := listNames(ctx, u.home, kind.group+"/"+kind.plural, v1alpha1.LabelExchange)
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, cluster.WrapError(u.home, "list what was made for exported Services", err)
	}
	return found, nil
}

// exchangedNames are those of all of them, each with its kind.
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

func (u *uninstallRun) lookAtExchange(ctx context.Context, t *traces) error {
	names, err := u.exchangedNames(ctx)
	t.Made = append(t.Made, names...)
	return err
}

// tellExchange says what stays of the exchange of Services, because it is the user's.
func (u *uninstallRun) tellExchange(ctx context.Context) {
	if len(u.seen.shared) == 0 && !u.seen.authorizesCoreDNS() {
		return
	}
	for _, name := range install.ClustersetConfigMaps(ctx, u.home) {
		u.remains = append(u.remains, "The configuration of CoreDNS still has the zone clusterset.local. Remove the zone: "+
			u.home.Ref().Kubectl("-n kube-system edit configmap", name))
	}
	if len(u.seen.shared) > 0 {
		u.remains = append(u.remains, "The kinds ServiceExport and ServiceImport stay, with your own ServiceExports: other programs may use them. "+
			"To delete them all: "+u.home.Ref().Kubectl("delete crd", strings.Join(u.seen.shared, " ")))
	}
}

// authorizesCoreDNS reports whether CoreDNS reads ServiceImports with the chart's RBAC. If not, its zone is another program's.
func (t traces) authorizesCoreDNS() bool {
	return slices.ContainsFunc(t.chart, func(info *resource.Info) bool { return info.Name == dnsRoleName })
}

// detachCoreDNS must succeed before the chart's RBAC is deleted.
func (u *uninstallRun) detachCoreDNS(ctx context.Context) error {
	if !u.seen.authorizesCoreDNS() {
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

// dropExchange deletes what the controller has made of exported Services. It comes after the controller, which would make it anew.
func (u *uninstallRun) dropExchange(ctx context.Context) (string, error) {
	u.tellExchange(ctx)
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
			if err := u.deleted("each "+kind.name+" of Spillway in namespace "+namespace, err); err != nil {
				return "", err
			}
		}
	}
	if total == 0 {
		return "there was nothing", nil
	}
	return console.Plural(total, "object"), u.await(ctx, "objects for exported Services are still there", u.exchangedNames)
}
