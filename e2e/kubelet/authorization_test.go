//go:build linux

package kubelet

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

func (f *fixture) testAuthorization(t *testing.T) {
	t.Run("user at home", f.testUserAtHome)
	t.Run("virtual kubelet", f.testKubeletAuth)
	t.Run("tenant", f.testTenantRBAC)
}

// user returns an endpoint for a user of home who has a client certificate and belongs to no group.
func (f *fixture) user(t *testing.T, name string) endpoint {
	t.Helper()
	cert, key, err := f.Lab.Cluster(framework.East).Issue(name, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	config := rest.AnonymousClientConfig(f.home.config)
	config.CertData = cert
	config.KeyData = key
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	return endpoint{name: name, config: config, kube: kube, namespace: namespace}
}

// testUserAtHome checks that a user who may only read logs can do nothing else, regardless of the tenant's permissions
// in the provider.
func (f *fixture) testUserAtHome(t *testing.T) {
	reader := f.user(t, "reader")
	role := &rbacv1.Role{ObjectMeta: metav1.ObjectMeta{Name: "reader"}, Rules: []rbacv1.PolicyRule{
		{APIGroups: []string{""}, Resources: []string{"pods", "pods/log"}, Verbs: []string{"get", "list"}},
	}}
	binding := &rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Name: "reader"},
		Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: "reader"}},
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: "reader"},
	}
	if _, err := f.Home.RbacV1().Roles(namespace).Create(t.Context(), role, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Home.RbacV1().RoleBindings(namespace).Create(t.Context(), binding, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the reader may read", func(ctx context.Context) error {
		_, err := reader.log(ctx, "talker", &corev1.PodLogOptions{Container: "lines"})
		return err
	})

	for _, protocol := range protocols() {
		out := remotecommand.StreamOptions{Stdout: io.Discard, Stderr: io.Discard}
		expectForbidden(t, protocol+" exec", reader.run(t.Context(), protocol, "tool", "main", out, "true"))
		expectForbidden(t, protocol+" attach", reader.attach(t.Context(), protocol, "tool", "reader", out))
		fw, err := reader.forwarder(protocol, "network", []string{"0:7"}, make(chan struct{}), make(chan struct{}), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		expectForbidden(t, protocol+" port-forward", fw.ForwardPorts())
	}
}

func expectForbidden(t *testing.T, operation string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(strings.ToLower(err.Error()), "forbidden") {
		t.Errorf("%s: got %v, want Forbidden", operation, err)
	}
}

// testKubeletAuth checks that the virtual kubelet serves with a certificate of the cluster, and only to clients with
// permissions on nodes.
func (f *fixture) testKubeletAuth(t *testing.T) {
	node, err := f.Home.CoreV1().Nodes().Get(t.Context(), framework.VirtualNode, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	host := "https://" + net.JoinHostPort(addressOf(node), strconv.Itoa(int(node.Status.DaemonEndpoints.KubeletEndpoint.Port)))
	anonymous := rest.AnonymousClientConfig(f.home.config)
	badToken := rest.CopyConfig(anonymous)
	foreign := rest.CopyConfig(anonymous)
	badToken.BearerToken = "wrong"

	// signed by the other cluster's CA
	cert, key, err := f.Lab.Cluster(framework.West).Issue("admin", []string{"system:masters"}, nil)
	if err != nil {
		t.Fatal(err)
	}

	foreign.CertData = cert
	foreign.KeyData = key
	for _, row := range []struct {
		name   string
		config *rest.Config
		want   []int
	}{
		{"anonymous", anonymous, []int{http.StatusUnauthorized}},
		{"an invalid token", badToken, []int{http.StatusUnauthorized}},
		// 0 means that the TLS handshake failed
		{"an administrator of the peer", foreign, []int{http.StatusUnauthorized, 0}},
		{"a user without permissions on nodes", f.user(t, "stranger").config, []int{http.StatusForbidden}},
		{"an administrator", f.home.config, []int{http.StatusOK}},
	} {
		t.Run(row.name, func(t *testing.T) {
			client, err := rest.HTTPClientFor(row.config)
			if err != nil {
				t.Fatal(err)
			}

			client.Timeout = waitTimeout
			for _, path := range []string{"/pods", "/runningpods/", "/stats/summary", "/metrics/resource", "/metrics/cadvisor",
				"/containerLogs/" + namespace + "/talker/lines?tailLines=1"} {
				expectStatus(t, client, host+path, row.want)
			}

			if row.want[0] != http.StatusOK {
				for _, path := range []string{"/exec/" + namespace + "/tool/main?command=/app&command=true&output=1",
					"/run/" + namespace + "/tool/main?cmd=/app"} {
					expectStatus(t, client, host+path, row.want)
				}
			}
		})
	}
}

func addressOf(n *corev1.Node) string {
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeHostName {
			return a.Address
		}
	}
	return ""
}

func expectStatus(t *testing.T, client *http.Client, url string, want []int) {
	t.Helper()
	got := 0
	response, err := client.Get(url)
	if err == nil {
		_, _ = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
		got = response.StatusCode
	}

	for _, ok := range want {
		if got == ok {
			return
		}
	}
	t.Errorf("%s: %d, want %v: %v", url, got, want, err)
}

// testTenantRBAC checks the consumer's permissions in the provider.
func (f *fixture) testTenantRBAC(t *testing.T) {
	user := ""
	accounts, err := f.Provider.CoreV1().ServiceAccounts("").List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for _, a := range accounts.Items {
		if strings.HasPrefix(a.Namespace, "spillway-tenant-") && a.Name == "consumer" {
			user = "system:serviceaccount:" + a.Namespace + ":" + a.Name
		}
	}

	if user == "" {
		t.Fatal("the peer has no ServiceAccount for the consumer")
	}

	type attributes = authorizationv1.ResourceAttributes
	for _, row := range []struct {
		allowed   bool
		operation attributes
	}{
		{true, attributes{Namespace: f.provider.namespace, Verb: "create", Resource: "pods", Subresource: "exec"}},
		{true, attributes{Namespace: f.provider.namespace, Verb: "create", Resource: "pods", Subresource: "attach"}},
		{true, attributes{Namespace: f.provider.namespace, Verb: "create", Resource: "pods", Subresource: "portforward"}},
		{true, attributes{Namespace: f.provider.namespace, Verb: "get", Resource: "pods", Subresource: "log"}},
		{true, attributes{Namespace: lab.SpillwayNamespace, Verb: "get", Resource: "services", Subresource: "proxy",
			Name: "https:spillway-usage:usage"}},
		{false, attributes{Namespace: lab.SpillwayNamespace, Verb: "get", Resource: "services", Subresource: "proxy", Name: "another"}},
		{false, attributes{Namespace: lab.SpillwayNamespace, Verb: "create", Resource: "services", Subresource: "proxy",
			Name: "https:spillway-usage:usage"}},
		{false, attributes{Namespace: metav1.NamespaceSystem, Verb: "create", Resource: "pods", Subresource: "exec"}},
		{false, attributes{Namespace: metav1.NamespaceSystem, Verb: "get", Resource: "pods", Subresource: "log"}},
		{false, attributes{Namespace: metav1.NamespaceDefault, Verb: "create", Resource: "pods", Subresource: "attach"}},
		{false, attributes{Verb: "create", Resource: "pods", Subresource: "exec"}},
		{false, attributes{Verb: "get", Resource: "nodes"}},
		{false, attributes{Verb: "list", Resource: "nodes"}},
		{false, attributes{Verb: "get", Resource: "nodes", Subresource: "proxy"}},
		{false, attributes{Verb: "get", Resource: "nodes", Subresource: "metrics"}},
		{false, attributes{Verb: "get", Resource: "nodes", Subresource: "stats"}},
	} {
		review := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{
			User: user, Groups: []string{"system:authenticated", "system:serviceaccounts"}, ResourceAttributes: &row.operation,
		}}
		got, err := f.Provider.AuthorizationV1().SubjectAccessReviews().Create(t.Context(), review, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got.Status.Allowed != row.allowed {
			t.Errorf("%s: allowed is %v, want %v", fmt.Sprintf("%+v", row.operation), got.Status.Allowed, row.allowed)
		}
	}

	config := rest.CopyConfig(f.provider.config)
	config.Impersonate = rest.ImpersonationConfig{UserName: user}
	tenant := endpoint{name: "tenant", config: config, kube: f.Provider, namespace: metav1.NamespaceSystem}
	pods, err := f.Provider.CoreV1().Pods(metav1.NamespaceSystem).List(t.Context(), metav1.ListOptions{LabelSelector: "k8s-app=kube-dns"})
	if err != nil || len(pods.Items) == 0 {
		t.Fatalf("no DNS pods: %v", err)
	}

	expectForbidden(t, "exec into DNS", tenant.run(t.Context(), webSocketProtocol, pods.Items[0].Name, "coredns",
		remotecommand.StreamOptions{Stdout: io.Discard}, "true"))
}
