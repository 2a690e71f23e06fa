package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// setUsers replaces the users of all contexts.
func (p *pair) setUsers(t *testing.T, user func(name string) *clientcmdapi.AuthInfo) {
	t.Helper()
	config, err := clientcmd.LoadFromFile(p.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}

	for name, context := range config.Contexts {
		context.AuthInfo = name
		config.AuthInfos[name] = user(name)
	}

	if err := clientcmd.WriteToFile(*config, p.Kubeconfig); err != nil {
		t.Fatal(err)
	}
}

func TestLogin_SlowerThanARequestMayBe(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the plugin is a shell script")
	}

	p := newPair(t)
	calls := filepath.Join(t.TempDir(), "calls")
	p.setUsers(t, func(name string) *clientcmdapi.AuthInfo {
		script := fmt.Sprintf(`echo %s >> %s; sleep %d; echo '{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{"token":"%s"}}'`,
			name, calls, cluster.RequestTimeout/time.Second+1, clustertest.Token)
		return &clientcmdapi.AuthInfo{Exec: &clientcmdapi.ExecConfig{APIVersion: "client.authentication.k8s.io/v1", Command: "sh",
			Args: []string{"-c", script}, InteractiveMode: clientcmdapi.NeverExecInteractiveMode}}
	})

	p.mustRun(t, "status", "--context", "home")
	if got, err := os.ReadFile(calls); err != nil || string(got) != "home\n" {
		t.Errorf("the plugin ran for %q (%v), want once for home", got, err)
	}
}

func TestLogin_OIDC(t *testing.T) {
	p := newPair(t)
	claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(time.Hour).Unix()))
	p.setUsers(t, func(string) *clientcmdapi.AuthInfo {
		return &clientcmdapi.AuthInfo{AuthProvider: &clientcmdapi.AuthProviderConfig{Name: "oidc",
			Config: map[string]string{"idp-issuer-url": "https://127.0.0.1:1", "client-id": "kubectl", "id-token": "header." + claims + "." + clustertest.Token}}}
	})
	p.mustRun(t, "status")
}

func TestVerbose_LogsRequestsToStderr(t *testing.T) {
	code, out, errs := newPair(t).run(t, "status", "--verbose", "-o", "json")
	if code != exitOK || strings.Contains(out, "GET ") || !strings.Contains(errs, "/apis/spillway.dev/v1alpha1/peerings: 200 OK") {
		t.Errorf("exit code %d, stdout:\n%s\nstderr:\n%s", code, out, errs)
	}
}

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "0.5d": 12 * time.Hour, "90s": 90 * time.Second} {
		t.Run(text, func(t *testing.T) {
			if got, err := console.ParseDuration(text); got != want || err != nil {
				t.Errorf("%s: got %s, %v, want %s", text, got, err, want)
			}
		})
	}

	for _, text := range []string{"", "d", "7", "7days", "1d2", strings.Repeat("9", 400) + "d"} {
		t.Run(text, func(t *testing.T) {
			if got, err := console.ParseDuration(text); err == nil {
				t.Errorf("%q: got %s, want an error", text, got)
			}
		})
	}
}

func TestRoot_DaysAndVersion(t *testing.T) {
	p := newPair(t)
	p.mustRun(t, "status", "--timeout", "7d")
	var out strings.Builder
	if code := run(t.Context(), []string{"spillway", "--version"}, console.Terminal{Out: &out, Err: &out}); code != exitOK || !strings.HasPrefix(out.String(), "spillway ") {
		t.Errorf("--version: exit code %d, output %q", code, &out)
	}
}
