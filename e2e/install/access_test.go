//go:build linux

package install

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// figuresAskWhoReads: from another node, nobody reads what Spillway says of pods and gateways without a token that may; who is on the node does,
// and so does the command line.
func (w *world) figuresAskWhoReads(t *testing.T) {
	here, there := w.home.Nodes[0], w.home.Nodes[1]
	node, err := w.home.Kube.CoreV1().Nodes().Get(t.Context(), there, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	address := ""
	for _, a := range node.Status.Addresses {
		if a.Type == corev1.NodeInternalIP && address == "" {
			address = a.Address
		}
	}
	agent := net.JoinHostPort(address, "9640")
	pods, err := w.home.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(t.Context(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=controller"})
	if err != nil || len(pods.Items) == 0 {
		t.Fatalf("no pod of the controller: %v", err)
	}
	controller := net.JoinHostPort(pods.Items[0].Status.PodIP, "9641")
	reader, stranger := w.tokenOf(t, lab.AgentNamespace, "spillway-report"), w.tokenOf(t, metav1.NamespaceDefault, "default")
	for name, row := range map[string]struct {
		from, url, token string
		want             int
	}{
		"a report, by nobody":                       {here, "https://" + agent + "/report", "", http.StatusUnauthorized},
		"a report without TLS, by nobody":           {here, "http://" + agent + "/report", "", http.StatusUnauthorized},
		"figures of an agent, by nobody":            {here, "http://" + agent + "/metrics", "", http.StatusUnauthorized},
		"figures of the controller, by nobody":      {here, "https://" + controller + "/metrics", "", http.StatusUnauthorized},
		"a report, by an account without the right": {here, "https://" + agent + "/report", stranger, http.StatusForbidden},
		"a report, by one with the right":           {here, "https://" + agent + "/report", reader, http.StatusOK},
		"a report, on the node itself":              {there, "http://127.0.0.1:9640/report", "", http.StatusOK},
		"health, by nobody":                         {here, "http://" + agent + "/healthz", "", http.StatusOK},
		"health of the controller, by nobody":       {here, "http://" + controller + "/healthz", "", http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			if status, text := w.get(t, row.from, row.url, row.token); status != row.want {
				t.Errorf("%d, want %d: %.200s", status, row.want, text)
			}
		})
	}
	out := w.spillway(t, "doctor", awayName, "--context", homeName, "--remote-context", awayName)
	if !strings.Contains(out, "✓ agents") || !strings.Contains(out, "All checked hops work.") {
		t.Errorf("doctor says:\n%s", out)
	}
	if out := w.spillway(t, "status", "--context", homeName); strings.Contains(out, "metrics.access") {
		t.Errorf("status calls a new installation open:\n%s", out)
	}
}

// tokenOf is a token of a ServiceAccount at home, for the API server.
func (w *world) tokenOf(t *testing.T, namespace, name string) string {
	t.Helper()
	answer, err := w.home.Kube.CoreV1().ServiceAccounts(namespace).CreateToken(t.Context(), name, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return answer.Status.Token
}

// get asks from a node, with a token if there is one.
func (w *world) get(t *testing.T, node, url, token string) (status int, text string) {
	t.Helper()
	client := http.Client{Timeout: soon, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return w.lab.RealNodes().Dial(ctx, node, address)
		},
	}}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(body)
}
