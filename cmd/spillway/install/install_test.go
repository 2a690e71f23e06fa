package install

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/release"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestChooseGateways_Group(t *testing.T) {
	inPool := func(name, pool string) corev1.Node {
		return clustertest.RealNode(name, clustertest.Labelled("cloud.google.com/gke-nodepool", pool))
	}
	cloud := []corev1.Node{inPool("a", "gpu"), inPool("b", "main"), inPool("c", "main")}
	onPremises := []corev1.Node{clustertest.RealNode("a")}
	for name, row := range map[string]struct {
		nodes     []corev1.Node
		requested []string
		given     map[string]any
		want      string
	}{
		"a group with a standby":    {nodes: cloud, want: "[b c] map[cloud.google.com/gke-nodepool:main]"},
		"no groups":                 {nodes: onPremises, want: "[a] map[kubernetes.io/os:linux]"},
		"named nodes of one group":  {nodes: cloud, requested: []string{"a"}, want: "[a] map[cloud.google.com/gke-nodepool:gpu]"},
		"named nodes of two groups": {nodes: cloud, requested: []string{"a", "b"}, want: "[a b] <nil>"},
		"named nodes of no group":   {nodes: onPremises, requested: []string{"a"}, want: "[a] <nil>"},
		"the administrator's group": {nodes: cloud, given: map[string]any{"cloud.google.com/gke-nodepool": "gpu"},
			want: "[a] map[cloud.google.com/gke-nodepool:gpu]"},
		"labelled by hand": {nodes: []corev1.Node{clustertest.RealNode("a", clustertest.Labelled(v1alpha1.LabelGateway, ""))}, want: "[] <nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			run := &installRun{
				options: installOptions{command: "install", gatewayNodes: row.requested}, state: clusterState{nodes: row.nodes},
				steps: console.NewSteps(console.Terminal{Out: io.Discard, Err: io.Discard}, ""), values: map[string]any{"network": map[string]any{}},
			}
			if row.given != nil {
				run.values["network"] = map[string]any{"gatewayNodeSelector": row.given}
			}

			gateways, err := run.chooseGateways()
			if got := fmt.Sprint(gateways, run.values["network"].(map[string]any)["gatewayNodeSelector"]); err != nil || got != row.want {
				t.Errorf("%s: %s, %v; want %s", name, got, err, row.want)
			}
		})
	}
}

func TestPickGateways(t *testing.T) {
	karpenter := clustertest.Labelled("karpenter.sh/nodepool", "default")
	cordoned := func(n *corev1.Node) { n.Spec.Unschedulable = true }
	controlPlane := clustertest.Labelled(labelControlPlane, "")
	gateway := clustertest.Labelled(v1alpha1.LabelGateway, "")
	for name, row := range map[string]struct {
		nodes     []corev1.Node
		requested []string
		want      string // separated by spaces
		wantErr   string // part of the error
	}{
		"two of three workers": {[]corev1.Node{clustertest.RealNode("c"), clustertest.RealNode("a"),
			clustertest.RealNode("b")}, nil, "a b", ""},
		"workers before control-plane nodes": {[]corev1.Node{clustertest.RealNode("a", controlPlane),
			clustertest.RealNode("b")}, nil, "b", ""},
		"permanent nodes before those of Karpenter": {[]corev1.Node{clustertest.RealNode("a", karpenter),
			clustertest.RealNode("b", karpenter), clustertest.RealNode("c")}, nil, "c", ""},
		"permanent nodes before spot nodes": {[]corev1.Node{clustertest.RealNode("a", clustertest.Labelled("cloud.google.com/gke-spot", "true")),
			clustertest.RealNode("b"), clustertest.RealNode("c")}, nil, "b c", ""},
		"a cluster of one node": {[]corev1.Node{clustertest.RealNode("a", controlPlane)}, nil, "a", ""},
		"skips ineligible nodes": {[]corev1.Node{clustertest.RealNode("a", clustertest.NotReady), clustertest.RealNode("b", cordoned),
			clustertest.RealNode("v", clustertest.Labelled(v1alpha1.LabelPeer, "x")), clustertest.RealNode("d")}, nil, "d", ""},
		"a gateway exists": {[]corev1.Node{clustertest.RealNode("a"), clustertest.RealNode("b", gateway)}, nil, "", ""},
		"a virtual one does not count": {[]corev1.Node{clustertest.RealNode("a"),
			clustertest.RealNode("v", gateway, clustertest.Labelled("type", "virtual-kubelet"))}, nil, "a", ""},
		"no nodes": {nil, nil, "", ""},
		"named": {[]corev1.Node{clustertest.RealNode("a"), clustertest.RealNode("b", gateway), clustertest.RealNode("c")},
			[]string{"c", "b"}, "c", ""},
		"named, not Ready yet": {[]corev1.Node{clustertest.RealNode("a", clustertest.NotReady)}, []string{"a"}, "a", ""},
		"named, unknown":       {[]corev1.Node{clustertest.RealNode("a")}, []string{"x"}, "", `node "x" does not exist. There are: a.`},
		"named, virtual": {[]corev1.Node{clustertest.RealNode("v", clustertest.Labelled(v1alpha1.LabelPeer, "x"))},
			[]string{"v"}, "", "does not exist"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := pickGateways(row.nodes, row.requested)
			if row.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), row.wantErr) {
					t.Fatalf("error %v, want %q", err, row.wantErr)
				}
				return
			}
			if err != nil || strings.Join(got, " ") != row.want {
				t.Errorf("got %v, %v; want %s", got, err, row.want)
			}
		})
	}
}

func TestCheckUpgradePath(t *testing.T) {
	for name, row := range map[string]struct{ from, to, wantErr string }{
		"the same":                  {"0.2.0", "0.2.0", ""},
		"a patch":                   {"0.2.0", "0.2.7", ""},
		"the next":                  {"0.2.3", "0.3.0", ""},
		"the next major":            {"0.9.3", "1.0.0", ""},
		"from a prerelease":         {"0.3.0-rc.1", "0.3.0", ""},
		"skips one":                 {"0.2.0", "0.4.0", "Upgrade to 0.3 first"},
		"skips a major":             {"1.2.0", "3.0.0", "more than one"},
		"downgrade":                 {"0.3.0", "0.2.9", "newer than 0.2.9"},
		"invalid versions":          {"0.3", "abc", "cannot be compared"},
		"downgrade to a prerelease": {"0.3.0", "0.3.0-rc.1", "spillway rollback"},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkUpgradePath(cluster.KubeconfigRef{}, row.from, row.to)
			if (row.wantErr == "" && err != nil) || (row.wantErr != "" && (err == nil || !strings.Contains(err.Error(), row.wantErr))) {
				t.Errorf("error %v, want %q", err, row.wantErr)
			}
		})
	}
}

// Each invalid value is reported with its path in --set syntax.
func TestCheckValues(t *testing.T) {
	ch, err := charts.Load()
	if err != nil {
		t.Fatal(err)
	}

	for name, row := range map[string]struct {
		values map[string]any
		want   []string
	}{
		"none":                {nil, nil},
		"good ones":           {map[string]any{"node": map[string]any{"enabled": false}}, nil},
		"a wrong type":        {map[string]any{"node": map[string]any{"enabled": "yes"}}, []string{"node.enabled: "}},
		"an unknown name":     {map[string]any{"controller": map[string]any{"replica": 3}}, []string{"controller: ", "replica"}},
		"an unknown top name": {map[string]any{"nodes": 3}, []string{"(top level): ", "nodes"}},
		"out of range":        {map[string]any{"network": map[string]any{"port": 700000}}, []string{"network.port: "}},
		"in a list": {map[string]any{"network": map[string]any{"podRanges": []any{"10.0.0.0/8", 5}}},
			[]string{"network.podRanges[1]: "}},
		"not in the enum": {map[string]any{"image": map[string]any{"pullPolicy": "Sometimes"}}, []string{"image.pullPolicy: "}},
		"two at once": {map[string]any{"node": map[string]any{"enabled": 1}, "image": map[string]any{"tag": 5}},
			[]string{"2 values", "node.enabled: ", "image.tag: "}},
	} {
		t.Run(name, func(t *testing.T) {
			err := checkValues(ch, row.values)
			if (len(row.want) == 0 && err != nil) || (len(row.want) > 0 && err == nil) {
				t.Fatalf("error %v", err)
			}
			for _, want := range row.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not contain %q", err, want)
				}
			}
		})
	}
}

func TestMergeValues_OverridesReleaseValues(t *testing.T) {
	current := map[string]any{"a": 1, "node": map[string]any{"clean": true, "httpPort": 9}}
	got := MergeValues(map[string]any{"a": 2, "node": map[string]any{"enabled": false}}, reusableValues(current))
	if diff := cmp.Diff(map[string]any{"a": 2, "node": map[string]any{"enabled": false, "httpPort": 9}}, got); diff != "" {
		t.Error(diff)
	}
	if !IsCleaning(current) {
		t.Error("the values of the release were changed")
	}
}

func TestPlanObjects(t *testing.T) {
	doc := func(kind, name, more string) string {
		return "---\nkind: " + kind + "\nmetadata:\n  name: " + name + "\n" + more
	}
	current := doc("Service", "a", "spec: 1\n") + doc("Service", "b", "") + doc("Role", "c", "")
	next := doc("Service", "a", "spec: 2\n") + doc("Role", "c", "") + doc("Role", "d", "  namespace: x\n")

	got, err := planObjects(current, next)
	if err != nil {
		t.Fatal(err)
	}

	want := []plannedObject{{"Role c", actionKeep}, {"Role x/d", actionCreate}, {"Service a", actionChange}, {"Service b", actionDelete}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestRollout(t *testing.T) {
	replicas := int32(2)
	deployment := func(generation int64, all, updated, ready int32) *appsv1.Deployment {
		return &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Generation: 2}, Spec: appsv1.DeploymentSpec{Replicas: &replicas},
			Status: appsv1.DeploymentStatus{ObservedGeneration: generation, Replicas: all, UpdatedReplicas: updated, ReadyReplicas: ready}}
	}
	waiting := func(reason, message string) corev1.Pod {
		return corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
			Name: "c", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: message}}}}}}
	}
	unschedulable := corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodScheduled,
		Status: corev1.ConditionFalse,
		Reason: corev1.PodReasonUnschedulable, Message: "0/3 nodes are available"}}}}
	probed := corev1.Pod{Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "c",
		State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}}}}
	for name, row := range map[string]struct {
		got  Rollout
		done bool
		want string
	}{
		"complete":                {deploymentRollout(deployment(2, 2, 2, 2), nil), true, "controller 2 of 2 ready"},
		"generation not observed": {deploymentRollout(deployment(1, 2, 2, 2), nil), false, "controller 2 of 2 ready"},
		"an old replica is left":  {deploymentRollout(deployment(2, 3, 2, 3), nil), false, "controller 2 of 2 ready"},
		"image pull fails": {deploymentRollout(deployment(2, 2, 2, 1), []corev1.Pod{waiting("ImagePullBackOff", "not found")}), false,
			"controller 1 of 2 ready (ImagePullBackOff: not found)"},
		"still starting": {deploymentRollout(deployment(2, 2, 2, 1), []corev1.Pod{waiting("ContainerCreating", "")}),
			false, "controller 1 of 2 ready"},
		"unschedulable": {deploymentRollout(deployment(2, 2, 2, 0), []corev1.Pod{unschedulable, unschedulable}), false,
			"controller 0 of 2 ready (Unschedulable: 0/3 nodes are available)"},
		"readiness probe fails": {deploymentRollout(deployment(2, 2, 2, 0), []corev1.Pod{probed}), false,
			"controller 0 of 2 ready (container c is running but not ready)"},
		"agents": {daemonSetRollout(&appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Generation: 1}, Status: appsv1.DaemonSetStatus{
			ObservedGeneration: 1, DesiredNumberScheduled: 4, NumberReady: 4, UpdatedNumberScheduled: 3}}, nil), false,
			"agents 3 of 4 ready"},
	} {
		t.Run(name, func(t *testing.T) {
			if row.got.isComplete() != row.done || row.got.String() != row.want {
				t.Errorf("%t %q, want %t %q", row.got.isComplete(), row.got, row.done, row.want)
			}
		})
	}
}

func TestPickRevision(t *testing.T) {
	at := func(version int, status release.Status, values map[string]any) *release.Release {
		return &release.Release{Version: version, Info: &release.Info{Status: status}, Chart: &chart.Chart{}, Config: values}
	}
	cleaning := map[string]any{"node": map[string]any{"clean": true}}

	history := []*release.Release{at(1, release.StatusSuperseded, nil), at(2, release.StatusSuperseded, nil),
		at(3, release.StatusFailed, nil),
		at(4, release.StatusSuperseded, cleaning), at(5, release.StatusDeployed, nil)}
	for name, row := range map[string]struct {
		current, requested, want int
		wantErr                  string
	}{
		"last deployed revision": {5, 0, 2, ""},
		"requested revision":     {5, 3, 3, ""},
		"no earlier revision":    {1, 0, 0, "no revision before 1"},
		"unknown revision":       {5, 9, 0, "no revision 9 before revision 5"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := pickRevision(history, row.current, row.requested)
			switch {
			case row.wantErr != "":
				if err == nil || !strings.Contains(err.Error(), row.wantErr) {
					t.Errorf("error %v, want %q", err, row.wantErr)
				}
			case err != nil || got.Version != row.want:
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}

// After a failed upgrade, the previous revision is still deployed and is the rollback target.
func TestPickRevision_AfterFailure(t *testing.T) {
	at := func(version int, status release.Status) *release.Release {
		return &release.Release{Version: version, Info: &release.Info{Status: status}, Chart: &chart.Chart{}}
	}
	got, err := pickRevision([]*release.Release{at(1, release.StatusSuperseded), at(2, release.StatusDeployed),
		at(3, release.StatusFailed)}, 3, 0)
	if err != nil || got.Version != 2 {
		t.Errorf("got %v, %v; want revision 2", got, err)
	}
}

func TestMissingVersions(t *testing.T) {
	var k crdVersions
	k.Spec.Versions = append(k.Spec.Versions, struct {
		Name string `json:"name"`
	}{"v1beta1"})
	if diff := cmp.Diff([]string{"v1alpha1"}, k.missingVersions([]string{"v1beta1", "v1alpha1"})); diff != "" {
		t.Error(diff)
	}
}
