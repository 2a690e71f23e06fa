//go:build linux

package joined

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const headlessExport = `
apiVersion: v1
kind: Service
metadata: {name: db, namespace: NAMESPACE}
spec: {clusterIP: None, selector: {app: db}, ports: [{name: sql, port: 8080}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: NAMESPACE}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: spillway.dev/lab/app:v1, args: [serve]}]
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: db, namespace: NAMESPACE}
`

// awaitDNSSuffix waits until the first answer to a DNS query ends with one of the suffixes, and returns its last field.
func (c *caller) awaitDNSSuffix(t *testing.T, query call, name string, kind uint16, suffixes ...string) (data string) {
	t.Helper()
	query.Proto = "lookup"
	query.Name = name
	query.QType = kind

	framework.Eventually(t, waitTimeout, fmt.Sprintf("%s resolves %s %s", c.pod, dns.TypeToString[kind], name),
		func(context.Context) error {
			got := c.call(query)
			if got.Error != "" || !slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(got.Source, s) }) {
				return fmt.Errorf("%q, want one of %q: %s", got.Source, suffixes, got.Error)
			}
			data = got.Source[strings.LastIndex(got.Source, " ")+1:]
			return nil
		})
	return data
}

// testHeadless checks that a StatefulSet exported by two clusters has the same SRV targets at home, in the peer and in
// an offloaded pod, and that reverse lookups of its pods keep working.
func (x *exchange) testHeadless(t *testing.T) {
	service := "db." + x.ns + ".svc.clusterset.local."
	var targets []string
	for _, cluster := range []string{east, west} {
		if err := x.clusters[cluster].Apply(t.Context(), []byte(strings.ReplaceAll(headlessExport, "NAMESPACE", x.ns))); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := x.mcs[cluster].ServiceExports(x.ns).Delete(t.Context(), "db", metav1.DeleteOptions{}); err != nil {
				t.Error(err)
			}
		}()
		id, err := peeringclient.OwnID(t.Context(), x.clusters[cluster].Kube)
		if err != nil {
			t.Fatal(err)
		}
		targets = append(targets, "db-0."+id+"."+service)
	}
	check := func(c *caller, query call) (reverse []string) {
		for _, target := range targets {
			name, err := dns.ReverseAddr(c.awaitDNSSuffix(t, query, target, dns.TypeA, ""))
			if err != nil {
				t.Fatal(err)
			}
			reverse = append(reverse, name)
		}
		c.awaitDNSSuffix(t, query, "_sql._tcp."+service, dns.TypeSRV, targets...)
		return reverse
	}
	check(x.clients[east], call{ResolvConf: x.clients[east].resolvConf()})
	reverse := check(x.clients[west], call{To: netip.MustParseAddrPort(v1alpha1.SetNameserver4)})
	x.clients[west].awaitDNSSuffix(t, call{ResolvConf: x.clients[west].resolvConf()}, reverse[1], dns.TypePTR, ".svc.cluster.local.")

	x.setOffload(t, `"enabled"`)
	defer x.setOffload(t, "null")
	away := x.testEnv.createPods(t, x.ns, "resolver", west, 1)[0]
	reverse = check(away, call{ResolvConf: away.resolvConf()})
	away.awaitDNSSuffix(t, call{ResolvConf: away.resolvConf()}, reverse[0], dns.TypePTR, " db-0.db."+x.ns+".svc.cluster.local.")
	pods := x.clusters[east].Kube.CoreV1().Pods(x.ns)
	if err := pods.Delete(t.Context(), away.pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, waitTimeout, away.pod+" is gone", func(ctx context.Context) error {
		list, err := pods.List(ctx, metav1.ListOptions{LabelSelector: "app=resolver"})
		if err == nil && len(list.Items) > 0 {
			return fmt.Errorf("the pod is %s", list.Items[0].Status.Phase)
		}
		return err
	})
}

func (x *exchange) setOffload(t *testing.T, value string) {
	t.Helper()
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, v1alpha1.LabelOffload, value)
	if _, err := x.clusters[east].Kube.CoreV1().Namespaces().Patch(t.Context(), x.ns, types.MergePatchType, patch,
		metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
}

// testProblemsReported checks that the user is told about a quota that rejects an import, an unsupported annotation and
// a port conflict.
func (x *exchange) testProblemsReported(t *testing.T) {
	const name = "reported"
	create := func(cluster, affinity string, port int32) {
		services := x.clusters[cluster].Kube.CoreV1().Services(x.ns)
		if _, err := services.Create(t.Context(), &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Name: name,
				Annotations: map[string]string{"service.cilium.io/global": "true", "service.cilium.io/affinity": affinity}},
			Spec: corev1.ServiceSpec{
				Selector: map[string]string{"app": "web"},
				Ports:    []corev1.ServicePort{{Name: "http", Port: port, TargetPort: intstr.FromInt32(podPort)}},
			},
		}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	awaitExplain := func(cluster string, want ...string) {
		t.Helper()
		framework.Eventually(t, waitTimeout, "explain in "+cluster+" says "+want[0], func(ctx context.Context) error {
			// explain exits non-zero when it finds a problem
			out, _ := x.spillway(ctx, "explain", "service/"+name, "-n", x.ns, "--context", cluster)
			if slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(out, text) }) {
				return fmt.Errorf("want %q in:\n%s", want, out)
			}
			return nil
		})
	}

	lift := x.forbidImports(t, east)
	create(west, "none", 8080)
	awaitExplain(east, "is not imported", "exceeded quota")
	awaitExplain(west, "refuses the import")
	lift()
	create(east, "remote", 80)
	awaitExplain(east, `dropped: port `, "of cluster west", `service.cilium.io/affinity: "remote" is not supported`,
		"it exports no port of the import")

	framework.Eventually(t, waitTimeout, "the Service has an Event", func(ctx context.Context) error {
		list, err := x.clusters[east].Kube.CoreV1().Events(x.ns).List(ctx,
			metav1.ListOptions{FieldSelector: "involvedObject.kind=Service,reason=UnsupportedValue"})
		if err == nil && len(list.Items) == 0 {
			return fmt.Errorf("no Event in namespace %s", x.ns)
		}
		return err
	})

	for _, cluster := range []string{east, west} {
		if err := x.clusters[cluster].Kube.CoreV1().Services(x.ns).Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// forbidImports creates a quota that allows no further ServiceImport.
func (x *exchange) forbidImports(t *testing.T, cluster string) (lift func()) {
	t.Helper()
	quotas := x.clusters[cluster].Kube.CoreV1().ResourceQuotas(x.ns)
	if _, err := quotas.Create(t.Context(), &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Name: "imports"},
		Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{"count/serviceimports.multicluster.x-k8s.io": resource.MustParse("0")}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the quota is enforced", func(ctx context.Context) error {
		probe := &mcs.ServiceImport{ObjectMeta: metav1.ObjectMeta{Name: "probe"},
			Spec: mcs.ServiceImportSpec{Type: mcs.Headless, Ports: []mcs.ServicePort{}}}
		if _, err := x.mcs[cluster].ServiceImports(x.ns).Create(ctx, probe,
			metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); !apierrors.IsForbidden(err) {
			return fmt.Errorf("dry run returned %v, want Forbidden", err)
		}
		return nil
	})

	return func() {
		if err := quotas.Delete(t.Context(), "imports", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}
