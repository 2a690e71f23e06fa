//go:build linux

package joined

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestHomeAPI checks that a twin has a token issued by home and can use it at home's API server, like an in-cluster
// client.
func TestHomeAPI(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t)
	away := env.createPods(t, ns, "away", west, 1)[0]
	remote := env.remoteNamespace(t, west, ns)

	twin, err := env.clusters[west].Kube.CoreV1().Pods(remote).Get(t.Context(), away.pod, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(twin.Spec.HostAliases) != 1 || !strings.Contains(fmt.Sprint(twin.Spec.Containers[0].Env), "KUBERNETES_SERVICE_HOST") {
		t.Fatalf("the twin does not know where home's API server is: %v, %v", twin.Spec.HostAliases, twin.Spec.Containers[0].Env)
	}

	server := netip.AddrPortFrom(netip.MustParseAddr(twin.Spec.HostAliases[0].IP), 443)
	var secret *corev1.Secret
	for _, v := range twin.Spec.Volumes {
		if v.Projected == nil || v.Projected.Sources[0].Secret == nil {
			continue
		}
		if secret, err = env.clusters[west].Kube.CoreV1().Secrets(remote).Get(t.Context(),
			v.Projected.Sources[0].Secret.Name, metav1.GetOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	if secret == nil {
		t.Fatalf("no volume holds a token: %+v", twin.Spec.Volumes)
	}

	request := call{Proto: "api", To: server, Name: "/api/v1/namespaces/" + ns + "/pods",
		Token: string(secret.Data["token-0"]), CA: string(secret.Data["ca.crt"])}
	user := "system:serviceaccount:" + ns + ":default"
	framework.Eventually(t, waitTimeout, "home's API server answers", func(context.Context) error {
		if a := away.call(request); !strings.Contains(a.Source, user) {
			return fmt.Errorf("%s returned %q %s", server, a.Source, a.Error)
		}
		return nil
	})

	before, err := env.clusters[west].Requests(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := env.clusters[east].Kube.CoreV1().Pods(ns).Delete(t.Context(), away.pod, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the token is deleted with its pod", func(ctx context.Context) error {
		if _, err := env.clusters[west].Kube.CoreV1().Secrets(remote).Get(ctx, secret.Name, metav1.GetOptions{}); err == nil {
			return fmt.Errorf("%s still exists", secret.Name)
		}

		after, err := env.clusters[west].Requests(ctx)
		if err == nil && !slices.ContainsFunc(lab.DiffRequests(before, after), func(r lab.RequestCount) bool {
			return r.Verb == "deletecollection" && r.Resource == "secrets" && r.Code == http.StatusOK
		}) {
			return errors.New("the provider has not accepted a DeleteCollection of Secrets")
		}
		return err
	})
	t.Logf("the twin reaches home's API server at %s as %s", server, user)
}

// api calls an API server like an in-cluster client: with a token, and verifying the certificate.
func (c call) api() callResult {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.CA))
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, c.To.String())
		},
	}}

	req, err := http.NewRequest(http.MethodGet, "https://kubernetes.default.svc"+c.Name, nil)
	if err != nil {
		return callResult{Error: err.Error()}
	}

	req.Header.Set("Authorization", "Bearer "+c.Token)
	resp, err := client.Do(req)
	if err != nil {
		return callResult{Error: err.Error()}
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return callResult{Error: err.Error()}
	}
	return callResult{Source: string(body)}
}
