package nodegroups

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// Limits are the flags of a consumer's cluster autoscaler that count virtual nodes.
type Limits struct {
	okUnready     int     // --ok-total-unready-count
	maxUnready    float64 // --max-total-unready-percentage
	maxNodesTotal int     // --max-nodes-total; 0 means no limit
}

// ReadLimits returns the limits of c's cluster autoscaler, or nil if none is found. It assumes the defaults for one that
// runs outside the cluster, and ignores errors, because the result is only advice.
func ReadLimits(ctx context.Context, c *cluster.Cluster) *Limits {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	status := readStatus(ctx, c)
	if status == nil {
		return nil
	}

	list, err := c.Kube.AppsV1().Deployments(status.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return parseLimits(nil)
	}
	return parseLimits(list.Items)
}

func parseLimits(deployments []appsv1.Deployment) *Limits {
	var l Limits
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.Usage = func() {}
	flags.IntVar(&l.okUnready, "ok-total-unready-count", 3, "")
	flags.Float64Var(&l.maxUnready, "max-total-unready-percentage", 45, "")
	flags.IntVar(&l.maxNodesTotal, "max-nodes-total", 0, "")

	for i := range deployments {
		for _, c := range deployments[i].Spec.Template.Spec.Containers {
			if strings.Contains(c.Image, "cluster-autoscaler") {
				_ = flags.Parse(slices.Concat(c.Command, c.Args)) // the autoscaler would not start with an invalid value
			}
		}
	}
	return &l
}

// Check warns if virtual nodes can halt the autoscaler of a consumer, or use up its limit. l may be nil.
func (l *Limits) Check(consumer string, realNodes, virtualNodes int) (findings []console.Finding) {
	const check = "autoscaler"
	if l == nil || virtualNodes == 0 {
		return nil
	}

	total := realNodes + virtualNodes
	if virtualNodes > l.okUnready && float64(virtualNodes) > l.maxUnready/100*float64(total) {
		findings = append(findings, console.Warn(check, fmt.Sprintf("Set its --ok-total-unready-count to %d or more.", virtualNodes+3),
			"the cluster autoscaler of %s halts while its peers are unreachable, because %d of its %d nodes are virtual and then not Ready",
			consumer, virtualNodes, total))
	}
	if l.maxNodesTotal > 0 {
		findings = append(findings, console.Warn(check, fmt.Sprintf("If you have not allowed for them, raise it by %d.", virtualNodes),
			"the cluster autoscaler of %s counts %s towards --max-nodes-total=%d, which leaves %d for real nodes",
			consumer, console.Plural(virtualNodes, "virtual node"), l.maxNodesTotal, max(0, l.maxNodesTotal-virtualNodes)))
	}

	return findings
}
