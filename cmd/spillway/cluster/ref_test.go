package cluster

import "testing"

func TestKubeconfigRef(t *testing.T) {
	var defaults KubeconfigRef
	home := KubeconfigRef{Context: "home", Kubeconfig: "/my files/c"}
	cloud := KubeconfigRef{Context: "cloud", Kubeconfig: "/r"}
	for _, row := range []struct{ got, want string }{
		{defaults.Kubectl("get nodes"), "kubectl get nodes"},
		{defaults.Spillway("uncordon", "cloud"), "spillway uncordon cloud"},
		{defaults.WithContext("it's").Spillway("status"), `spillway status --context 'it'\''s'`},
		{home.Kubectl("-n", "x", "get pods"), "kubectl --context home --kubeconfig '/my files/c' -n x get pods"},
		{home.Spillway("migrate rollback", "web"), "spillway migrate rollback web --context home --kubeconfig '/my files/c'"},
		{cloud.ControllerLogs(), "kubectl --context cloud --kubeconfig /r -n spillway-system logs deploy/spillway-controller"},
		{home.SpillwayWithRemote(cloud, "peer"),
			"spillway peer --context home --kubeconfig '/my files/c' --remote-context cloud --remote-kubeconfig /r"},
		{cloud.SpillwayWithRemote(cloud.WithContext("edge"), "peer"),
			"spillway peer --context cloud --kubeconfig /r --remote-context edge"},
	} {
		t.Run(row.want, func(t *testing.T) {
			if row.got != row.want {
				t.Errorf("got %q, want %q", row.got, row.want)
			}
		})
	}
}
