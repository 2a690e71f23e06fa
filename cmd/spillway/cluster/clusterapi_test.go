package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseUntrustedKubeconfig(t *testing.T) {
	const secret = "s3cr3t"
	kubeconfig := func(server, user string) string {
		return fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "c", "cluster": {%s}}],
"users": [{"name": "u", "user": {%s}}], "contexts": [{"name": "u@c", "context": {"cluster": "c", "user": "u"}}]}`, server, user)
	}
	const (
		server = `"server": "https://cloud.invalid"`
		user   = `"token": "` + secret + `"`
	)
	for name, row := range map[string]struct{ data, problem string }{
		"a token":              {kubeconfig(server, user), ""},
		"no data":              {"", "is missing"},
		"not a kubeconfig":     {secret, "cannot be parsed"},
		"no context":           {"{}", "no current context"},
		"an unknown user":      {strings.Replace(kubeconfig(server, user), `"user": "u"`, `"user": "v"`, 1), "no current context"},
		"an exec plugin":       {kubeconfig(server, `"exec": {"command": "login"}`), "exec plugin"},
		"an auth provider":     {kubeconfig(server, `"auth-provider": {"name": "oidc"}`), "auth provider"},
		"a token file":         {kubeconfig(server, `"tokenFile": "token"`), "refers to a file"},
		"a certificate file":   {kubeconfig(server, `"client-certificate": "tls.crt"`), "refers to a file"},
		"a key file":           {kubeconfig(server, `"client-key": "tls.key"`), "refers to a file"},
		"a CA file":            {kubeconfig(server+`, "certificate-authority": "ca.crt"`, user), "refers to a file"},
		"a server without TLS": {kubeconfig(`"server": "http://cloud.invalid"`, user), "not an https URL"},
	} {
		t.Run(name, func(t *testing.T) {
			raw, problem := parseUntrustedKubeconfig([]byte(row.data), "cloud")
			if !strings.Contains(problem, row.problem) || strings.Contains(problem, secret) || (raw == nil) != (row.problem != "") {
				t.Fatalf("got problem %q, want %q", problem, row.problem)
			}
			if raw != nil && (len(raw.Contexts) != 1 || raw.AuthInfos[raw.Contexts["cloud"].AuthInfo].Token != secret) {
				t.Errorf("the kubeconfig has the contexts %v, want only cloud", raw.Contexts)
			}
		})
	}
}

func TestKubeconfigRef_ClusterAPI(t *testing.T) {
	home := KubeconfigRef{Context: "home", Kubeconfig: "/c"}
	cloud := RemoteRef(home, KubeconfigRef{Cluster: "fleet/cloud"}).WithContext("cloud")
	elsewhere := RemoteRef(home, KubeconfigRef{Cluster: "fleet/cloud", Kubeconfig: "/m"})
	const save = "clusterctl get kubeconfig cloud -n fleet --kubeconfig-context home --kubeconfig /c > fleet-cloud.kubeconfig && "
	for _, row := range []struct{ got, want string }{
		{cloud.Kubectl("get nodes"), save + "kubectl --kubeconfig fleet-cloud.kubeconfig get nodes"},
		{cloud.Spillway("install"), save + "spillway install --kubeconfig fleet-cloud.kubeconfig"},
		{home.SpillwayWithRemote(cloud, "peer"),
			"spillway peer --context home --kubeconfig /c --remote-cluster fleet/cloud --management-context home"},
		{home.SpillwayWithRemote(elsewhere, "peer"),
			"spillway peer --context home --kubeconfig /c --remote-cluster fleet/cloud --remote-kubeconfig /m"},
	} {
		t.Run(row.want, func(t *testing.T) {
			if row.got != row.want {
				t.Errorf("got %q, want %q", row.got, row.want)
			}
		})
	}
}
