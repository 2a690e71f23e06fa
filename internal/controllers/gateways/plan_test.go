package gateways

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// parseNode parses NAME:TRAIT:TRAIT. Without traits, a node is in the group, is Ready and has a Ready agent.
func parseNode(text string) node {
	traits := strings.Split(text, ":")
	has := func(trait string) bool { return slices.Contains(traits[1:], trait) }
	n := node{agentReady: !has("noagent"), hasTwins: has("twins"), Node: &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: traits[0], Labels: map[string]string{"pool": "edge"}},
		Spec:       corev1.NodeSpec{Unschedulable: has("cordoned")},
	}}
	for trait, label := range map[string][2]string{
		"gateway": {v1alpha1.LabelGateway, v1alpha1.GatewayManaged}, "manual": {v1alpha1.LabelGateway, ""}, "outside": {"pool", "other"},
		"controlplane": {labelControlPlane, ""}, "zone2": {corev1.LabelTopologyZone, "2"},
	} {
		if has(trait) {
			n.Labels[label[0]] = label[1]
		}
	}

	n.warm = (has("gateway") || has("manual")) && !has("new")
	if has("disrupted") {
		n.Spec.Taints = []corev1.Taint{{Key: autoscaler.TaintDisrupted}}
	}
	if !has("notready") {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	}
	return n
}

func TestPlan(t *testing.T) {
	for name, row := range map[string]struct {
		nodes, add, remove string
		active             int
	}{
		"none yet":                         {nodes: "c b a", add: "a b"},
		"as wanted":                        {nodes: "a b:gateway c:gateway"},
		"only within the group":            {nodes: "a:outside b", add: "b"},
		"only usable nodes":                {nodes: "a:cordoned b:notready c:noagent d:disrupted e", add: "e"},
		"nodes without twins first":        {nodes: "a:twins b c", add: "b c"},
		"another zone first":               {nodes: "a:gateway b c:zone2", add: "c"},
		"no control plane beside workers":  {nodes: "a:controlplane b:cordoned"},
		"a cluster of one node":            {nodes: "a:controlplane", add: "a"},
		"a cordoned gateway":               {nodes: "a:gateway:cordoned b:gateway c", add: "c", remove: "a"},
		"one that Karpenter replaces":      {nodes: "a:gateway:disrupted b:gateway c", add: "c", remove: "a"},
		"one that has failed":              {nodes: "a:gateway:notready b:gateway c", add: "c", remove: "a"},
		"the last one stays":               {nodes: "a:gateway:cordoned b:outside"},
		"it stays until another is chosen": {nodes: "a:gateway:cordoned b", add: "b"},
		"and has the keys":                 {nodes: "a:gateway:cordoned b:gateway:new"},
		"and its agent is Ready":           {nodes: "a:gateway:cordoned b:gateway:noagent"},
		"all are cordoned at once":         {nodes: "a:gateway:cordoned b:gateway:cordoned c d", add: "c d"},
		"an agent restarts":                {nodes: "a:gateway:noagent b:gateway c"},
		"manual labels count":              {nodes: "a:manual:outside b c", add: "b"},
		"manual labels stay":               {nodes: "a:manual:cordoned b:manual c:manual d:manual"},
		"a manual label replaces ours":     {nodes: "a:gateway b:gateway c:manual", remove: "b"},
		"a new surplus one goes first":     {nodes: "a:gateway:new b:gateway c:gateway", remove: "a"},
		"the group has changed":            {nodes: "a:gateway:outside b:gateway c", add: "c", remove: "a"},
		"two are active":                   {active: 2, nodes: "a:gateway:cordoned b:gateway c d", add: "c d"},
	} {
		t.Run(name, func(t *testing.T) {
			var nodes []node
			for text := range strings.FieldsSeq(row.nodes) {
				nodes = append(nodes, parseNode(text))
			}
			add, remove := plan(Policy{Group: labels.SelectorFromSet(labels.Set{"pool": "edge"}), Active: max(row.active, 1), Standby: 1}, nodes)
			if strings.Join(add, " ") != row.add || strings.Join(remove, " ") != row.remove {
				t.Errorf("%s: adds %v and removes %v, want %q and %q", name, add, remove, row.add, row.remove)
			}
		})
	}
}
