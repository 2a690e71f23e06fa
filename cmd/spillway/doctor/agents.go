package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/tunnel/report"
)

const (
	// agentTimeout bounds the request for one report or token.
	agentTimeout        = 5 * time.Second
	maxConcurrentAgents = 16
	// tokenExpirationSeconds is the minimum that Kubernetes allows.
	tokenExpirationSeconds = 600
)

// agentClient reads the reports of one cluster's agents through the API server's node proxy. Agents may require a
// token.
type agentClient struct {
	cluster        *cluster.Cluster
	tokenRequested bool
	token          string // empty if the request failed
	tokenError     string
}

// ensureToken requests the token that authenticates the caller to agents. It tries only once.
func (a *agentClient) ensureToken(ctx context.Context) {
	if a.tokenRequested {
		return
	}

	a.tokenRequested = true
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()

	expiration := int64(tokenExpirationSeconds)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{Audiences: []string{report.Audience},
		ExpirationSeconds: &expiration}}
	response, err := a.cluster.Kube.CoreV1().ServiceAccounts(cluster.NodeNamespace).CreateToken(ctx, report.Reader,
		request, metav1.CreateOptions{})
	switch {
	case err == nil:
		a.token = response.Status.Token
	case apierrors.IsForbidden(err):
		a.tokenError = fmt.Sprintf("you may not create serviceaccounts/token for %s in namespace %s", report.Reader, cluster.NodeNamespace)
	default:
		a.tokenError = fmt.Sprintf("cannot create a token for ServiceAccount %s/%s: %s", cluster.NodeNamespace,
			report.Reader, cluster.StatusMessage(err))
	}
}

// fetchReports reads the reports of all nodes concurrently.
func (s *clusterState) fetchReports(ctx context.Context, a *agentClient) {
	a.ensureToken(ctx)
	var group sync.WaitGroup
	semaphore := make(chan struct{}, maxConcurrentAgents)
	for i := range s.nodes {
		if s.nodes[i].simulated {
			continue
		}

		group.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			a.fetchReport(ctx, &s.nodes[i])
		})
	}
	group.Wait()
}

// fetchReport sets node.report, or node.reportError if the request fails.
func (a *agentClient) fetchReport(ctx context.Context, node *nodeState) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()

	node.report = nil
	node.reportError = ""
	node.unauthorized = false
	data, err := a.get(ctx, node.name)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		node.reportError = fmt.Sprintf("no response within %s", agentTimeout)
	case apierrors.IsUnauthorized(err):
		node.reportError = a.tokenError
		node.unauthorized = true
		if a.tokenError == "" {
			node.reportError = "it rejects the token of " + report.Reader
		}
	case err != nil:
		node.reportError = errorMessage(data, err)
	default:
		decoded := &report.Node{}
		if err := json.Unmarshal(data, decoded); err != nil {
			node.reportError = fmt.Sprintf("the response is not a report of this agent version: %s", err)
			return
		}
		node.report = decoded
	}
}

// get requests a report over TLS with the token, and falls back to plain HTTP. Older agents support neither TLS nor
// tokens, and RBAC may allow the user to proxy only to the node name without the https: prefix.
func (a *agentClient) get(ctx context.Context, node string) ([]byte, error) {
	const path = "/api/v1/nodes/%s%s:%d/proxy/report"
	client := a.cluster.Kube.Discovery().RESTClient()
	if a.token != "" {
		data, err := client.Get().AbsPath(fmt.Sprintf(path, "https:", node, cluster.AgentPort)).
			SetHeader(report.TokenHeader, "Bearer "+a.token).Do(ctx).Raw()
		if err == nil || ctx.Err() != nil || apierrors.IsUnauthorized(err) {
			return data, err
		}
	}
	return client.Get().AbsPath(fmt.Sprintf(path, "", node, cluster.AgentPort)).Do(ctx).Raw()
}

// errorMessage returns the API server's message for a failed raw request. client-go leaves the Status undecoded in the
// body.
func errorMessage(body []byte, err error) string {
	var status metav1.Status
	if json.Unmarshal(body, &status) == nil && status.Message != "" {
		return status.Message
	}
	return cluster.StatusMessage(err)
}
