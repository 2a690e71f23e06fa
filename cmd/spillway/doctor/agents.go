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
	// agentTimeout bounds one report.
	agentTimeout = 5 * time.Second
	// agentsAtOnce are asked at the same time.
	agentsAtOnce = 16
	// tokenLife is the shortest that Kubernetes allows, in seconds.
	tokenLife = 600
)

// agents are those of one cluster. They are reached through its API server, and may ask who reads their reports.
type agents struct {
	cluster *cluster.Cluster
	asked   bool   // for a token
	token   string // empty: see why
	why     string // there is no token
}

// introduce requests the token by which agents know who asks, once.
func (a *agents) introduce(ctx context.Context) {
	if a.asked {
		return
	}
	a.asked = true
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	life := int64(tokenLife)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{Audiences: []string{report.Audience}, ExpirationSeconds: &life}}
	answer, err := a.cluster.Kube.CoreV1().ServiceAccounts(cluster.NodeNamespace).CreateToken(ctx, report.Reader, request, metav1.CreateOptions{})
	switch {
	case err == nil:
		a.token = answer.Status.Token
	case apierrors.IsForbidden(err):
		a.why = fmt.Sprintf("you may not create serviceaccounts/token for %s in namespace %s", report.Reader, cluster.NodeNamespace)
	default:
		a.why = fmt.Sprintf("there is no token for ServiceAccount %s/%s: %s", cluster.NodeNamespace, report.Reader, cluster.StatusMessage(err))
	}
}

// ask reads the reports of all agents.
func (s *sideView) ask(ctx context.Context, a *agents) {
	a.introduce(ctx)
	var group sync.WaitGroup
	turn := make(chan struct{}, agentsAtOnce)
	for i := range s.nodes {
		group.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			a.read(ctx, &s.nodes[i])
		})
	}
	group.Wait()
}

// read asks the agent of a node. why is set when it does not answer.
func (a *agents) read(ctx context.Context, node *nodeView) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	node.report, node.why, node.closed = nil, "", false
	data, err := a.get(ctx, node.name)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		node.why = fmt.Sprintf("no answer within %s", agentTimeout)
	case apierrors.IsUnauthorized(err):
		node.why, node.closed = a.why, true
		if a.why == "" {
			node.why = "it does not take the token of " + report.Reader
		}
	case err != nil:
		node.why = refusal(data, err)
	default:
		said := &report.Node{}
		if err := json.Unmarshal(data, said); err != nil {
			node.why = fmt.Sprintf("what answers is no agent of this version: %s", err)
			return
		}
		node.report = said
	}
}

// get reads a report. An agent of before knows neither TLS nor tokens, and is asked without; so is one that the user may reach under its plain
// name alone.
func (a *agents) get(ctx context.Context, node string) ([]byte, error) {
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

// refusal is what an API server said with an error: the client leaves what it does not read as an object in the body.
func refusal(body []byte, err error) string {
	var status metav1.Status
	if json.Unmarshal(body, &status) == nil && status.Message != "" {
		return status.Message
	}
	return cluster.StatusMessage(err)
}
