package nodegroups

import (
	"context"
	"regexp"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// readStatus returns the ConfigMap with the cluster autoscaler's status, or nil. GKE and AKS run the autoscaler outside
// the cluster, so its status is the only trace of it.
func readStatus(ctx context.Context, c *cluster.Cluster) *corev1.ConfigMap {
	core := c.Kube.CoreV1()
	if status, err := core.ConfigMaps(metav1.NamespaceSystem).Get(ctx, autoscaler.StatusConfigMap, metav1.GetOptions{}); err == nil {
		return status
	}

	options := cluster.ByName(autoscaler.StatusConfigMap)
	options.LabelSelector = "!" + v1alpha1.LabelOrigin // a tenant's copy is about its own cluster
	list, err := core.ConfigMaps(metav1.NamespaceAll).List(ctx, options)
	if err != nil || len(list.Items) == 0 {
		return nil
	}
	return &list.Items[0]
}

// parseMaxSizes reads the cluster autoscaler's status, which is YAML since version 1.30 and plain text before.
func parseMaxSizes(text string) map[string]int64 {
	const maxSize = 99999
	var status struct {
		NodeGroups []struct {
			Name   string
			Health struct{ MaxSize int64 }
		}
	}

	sizes := map[string]int64{}
	if yaml.Unmarshal([]byte(text), &status) == nil && len(status.NodeGroups) > 0 {
		for _, g := range status.NodeGroups {
			sizes[g.Name] = min(max(g.Health.MaxSize, 0), maxSize)
		}
		return sizes
	}

	for _, match := range regexp.MustCompile(`(?s)\bName:\s+(\S+).*?maxSize=(\d{1,5})`).FindAllStringSubmatch(text, -1) {
		sizes[match[1]], _ = strconv.ParseInt(match[2], 10, 64) // at most five digits
	}
	return sizes
}
