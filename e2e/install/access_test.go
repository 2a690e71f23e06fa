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

// metricsRequireAuth checks that reading /metrics and /report from another node needs an authorized token. Requests
// from the node itself, health checks and the CLI must still work.
func (env *testEnv) metricsRequireAuth(t *testing.T) {
	clientNode := env.home.Nodes[0]
	agentNode := env.home.Nodes[1]
	node, err := env.home.Kube.CoreV1().Nodes().Get(t.Context(), agentNode, metav1.GetOptions{})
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
	pods, err := env.home.Kube.CoreV1().Pods(lab.SpillwayNamespace).List(t.Context(),
		metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=controller"})
	if err != nil || len(pods.Items) == 0 {
		t.Fatalf("no controller pod: %v", err)
	}

	controller := net.JoinHostPort(pods.Items[0].Status.PodIP, "9641")
	reader := env.serviceAccountToken(t, lab.AgentNamespace, "spillway-report")
	unauthorized := env.serviceAccountToken(t,
		metav1.NamespaceDefault, "default")
	for name, row := range map[string]struct {
		from, url, token string
		want             int
	}{
		"report, anonymous":             {clientNode, "https://" + agent + "/report", "", http.StatusUnauthorized},
		"report without TLS, anonymous": {clientNode, "http://" + agent + "/report", "", http.StatusUnauthorized},
		"agent metrics, anonymous":      {clientNode, "http://" + agent + "/metrics", "", http.StatusUnauthorized},
		"controller metrics, anonymous": {clientNode, "https://" + controller + "/metrics", "", http.StatusUnauthorized},
		"report, without permission":    {clientNode, "https://" + agent + "/report", unauthorized, http.StatusForbidden},
		"report, with permission":       {clientNode, "https://" + agent + "/report", reader, http.StatusOK},
		"report, from localhost":        {agentNode, "http://127.0.0.1:9640/report", "", http.StatusOK},
		"agent health, anonymous":       {clientNode, "http://" + agent + "/healthz", "", http.StatusOK},
		"controller health, anonymous":  {clientNode, "http://" + controller + "/healthz", "", http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			if status, text := env.getFromNode(t, row.from, row.url, row.token); status != row.want {
				t.Errorf("got status %d, want %d: %.200s", status, row.want, text)
			}
		})
	}

	out := env.spillway(t, "doctor", awayName, "--context", homeName, "--remote-context", awayName)
	if !strings.Contains(out, "✓ agents") || !strings.Contains(out, "All checked hops work.") {
		t.Errorf("unexpected doctor output:\n%s", out)
	}
	if out := env.spillway(t, "status", "--context", homeName); strings.Contains(out, "metrics.access") {
		t.Errorf("status warns about open metrics on a new installation:\n%s", out)
	}
}

// serviceAccountToken returns an API server token for a ServiceAccount at home.
func (env *testEnv) serviceAccountToken(t *testing.T, namespace, name string) string {
	t.Helper()
	response, err := env.home.Kube.CoreV1().ServiceAccounts(namespace).CreateToken(t.Context(), name,
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return response.Status.Token
}

// getFromNode sends a GET request from a node, with a bearer token unless token is empty.
func (env *testEnv) getFromNode(t *testing.T, node, url, token string) (status int, text string) {
	t.Helper()
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return env.lab.RealNodes().Dial(ctx, node, address)
		},
	}}

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}

	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}
