//go:build linux

package scenario

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	api "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// badInput is a command line that the CLI must reject.
type badInput struct {
	args       []string
	code       int
	wantStderr []string // substrings that state the problem and the remedy
}

// TestBadInput verifies that the CLI reports what is wrong and what to do, and changes nothing in either cluster.
func TestBadInput(t *testing.T) {
	s := newScenario(t)
	// otherwise they disappear during the comparison
	s.eventually(longTimeout, "the namespaces of earlier tests are gone", s.checkNoStaleNamespaces)
	file := s.writeBadKubeconfig()
	third := s.startBareCluster()
	with := func(args ...string) []string { return append(args, "--kubeconfig", file) }

	rows := map[string]badInput{
		"unknown context": {with("peer", "--context", "nowhere", "--remote-context", west), 1,
			[]string{`no context "nowhere"`, "Known contexts:", "Nothing was changed."}},
		"unreachable server": {with("peer", "--context", east, "--remote-context", "unreachable"), 1,
			[]string{"does not answer", "Check that the cluster is running", "Nothing was changed."}},
		"expired token": {with("peer", "--context", east, "--remote-context", "expired"), 1,
			[]string{"does not accept your credential", "Log in again", "Nothing was changed."}},
		"expired token at home": {with("unpeer", "--context", "expired-home", west), 1,
			[]string{"does not accept your credential", "Log in again", "Nothing was changed."}},
		"a cluster with itself": {with("peer", "--context", east, "--remote-context", east+"-direct"), 1,
			[]string{"cannot be peered with itself", "two different clusters", "Nothing was changed."}},
		"a second peering to the same cluster": {with("peer", "--context", east, "--remote-context", west, "--name", "second"), 1,
			[]string{"already peered with that cluster", "--name " + west, "Nothing was changed."}},
		"unpeer an unknown peer": {with("unpeer", "--context", east, "nobody"), 1,
			[]string{`no Peering "nobody"`, "There are: " + west, "Nothing was changed."}},
		"missing permissions in the provider": {with("peer", "--context", east, "--remote-context", "viewer"), 1,
			[]string{"you lack permissions in the provider", "create peerings.spillway.dev", "Ask an administrator",
				"Nothing was changed."}},
		"missing permissions to unpeer": {with("unpeer", "--context", "viewer-home", west), 1,
			[]string{"delete peerings.spillway.dev", "Ask an administrator", "Nothing was changed."}},
		"CRDs not installed": {with("peer", "--context", east, "--remote-kubeconfig", third, "--remote-context", "bare"), 1,
			[]string{"CRDs are not installed in the provider", "spillway install --context", "Nothing was changed."}},
		"CRDs not installed at home": {[]string{"unpeer", "--kubeconfig", third, "--context", "bare"}, 1,
			[]string{"CRDs are not installed", "spillway install --context", "Nothing was changed."}},
		"not a percentage": {with("peer", "--context", east, "--remote-context", west, "--share", "120"), 2,
			[]string{"is not a percentage"}},
		"unknown flag": {with("peer", "--context", east, "--remote-contxt", west), 2, []string{"unknown flag", "--help"}},
	}

	for name, row := range rows {
		t.Run(name, func(t *testing.T) { s.withT(t).expectRejected(row) })
	}
}

// expectRejected runs an invalid command line and compares both clusters before and after.
func (s *scenario) expectRejected(row badInput) {
	before := map[*testCluster]inventory{}
	var counts []*writeCounter
	for _, cluster := range []*testCluster{s.consumer, s.provider} {
		var err error
		before[cluster], err = cluster.takeInventory(s.ctx)
		s.must(err)
		counts = append(counts, s.countWrites(cluster, "spillway"))
	}

	r := s.spillway(s.ctx, row.args...)
	if r.code != row.code {
		s.Errorf("exit code %d, want %d", r.code, row.code)
	}

	for _, part := range row.wantStderr {
		if !strings.Contains(r.stderr, part) {
			s.Errorf("stderr does not contain %q", part)
		}
	}

	for _, line := range []string{"panic", "goroutine ", "%!"} {
		if strings.Contains(r.stderr, line) {
			s.Errorf("stderr has %q", line)
		}
	}

	for _, w := range counts {
		got, err := w.read(s.ctx)
		s.must(err)
		if len(got) > 0 {
			s.Errorf("the command wrote to cluster %s: %v", w.cluster.Name(), got)
		}
		s.must(w.cluster.checkUnchanged(s.ctx, before[w.cluster]))
	}

	if s.Failed() {
		s.Logf("spillway %s: %s", strings.Join(row.args, " "), r)
	}
}

// writeBadKubeconfig writes a kubeconfig with the lab's contexts and several broken ones, and returns its path.
func (s *scenario) writeBadKubeconfig() string {
	s.Helper()
	config, err := clientcmd.LoadFromFile(s.lab.Kubeconfig())
	s.must(err)
	closed := config.Clusters[west].DeepCopy()
	closed.Server = "https://127.0.0.1:1"
	config.Clusters["unreachable"] = closed

	add := func(name, cluster, token string) {
		config.AuthInfos[name] = &api.AuthInfo{Token: token}
		config.Contexts[name] = &api.Context{Cluster: cluster, AuthInfo: name}
	}
	config.Contexts["unreachable"] = &api.Context{Cluster: "unreachable", AuthInfo: west}
	add("expired", west, s.expiredToken(s.provider))
	add("expired-home", east, s.expiredToken(s.consumer))
	add("viewer", west, s.viewerToken(s.provider))
	add("viewer-home", east, s.viewerToken(s.consumer))

	path := filepath.Join(s.TempDir(), "kubeconfig")
	s.must(clientcmd.WriteToFile(*config, path))
	return path
}

// expiredToken returns a correctly signed token that was issued an hour ago and was valid for ten minutes.
func (s *scenario) expiredToken(cluster *testCluster) string {
	s.Helper()
	text, err := os.ReadFile(filepath.Join(s.lab.Dir(), "run", cluster.Name(), "service-account.key"))
	s.must(err)
	block, _ := pem.Decode(text)
	key, err := x509.ParseECPrivateKey(block.Bytes)
	s.must(err)

	valid := s.requestToken(cluster, "default")
	parts := strings.Split(valid, ".")
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	s.must(err)
	claims := map[string]any{}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	s.must(decoder.Decode(&claims))

	claims["iat"] = time.Now().Add(-time.Hour).Unix()
	claims["nbf"] = time.Now().Add(-time.Hour).Unix()
	claims["exp"] = time.Now().Add(-50 * time.Minute).Unix()
	payload, err = json.Marshal(claims)
	s.must(err)

	signed := parts[0] + "." + base64.RawURLEncoding.EncodeToString(payload)
	sum := sha256.Sum256([]byte(signed))
	r, v, err := ecdsa.Sign(rand.Reader, key, sum[:])
	s.must(err)
	signature := append(r.FillBytes(make([]byte, 32)), v.FillBytes(make([]byte, 32))...)
	return signed + "." + base64.RawURLEncoding.EncodeToString(signature)
}

// requestToken requests a token for a ServiceAccount in the default namespace.
func (s *scenario) requestToken(cluster *testCluster, account string) string {
	s.Helper()
	request := &authenticationv1.TokenRequest{}
	response, err := cluster.Kube.CoreV1().ServiceAccounts(metav1.NamespaceDefault).CreateToken(s.ctx, account, request,
		metav1.CreateOptions{})
	s.must(err)
	return response.Status.Token
}

// viewerToken returns the token of a ServiceAccount that can only read namespaces, nodes, pods, Leases and Peerings.
func (s *scenario) viewerToken(cluster *testCluster) string {
	s.Helper()
	name := "viewer"
	accounts := cluster.Kube.CoreV1().ServiceAccounts(metav1.NamespaceDefault)
	rbac := cluster.Kube.RbacV1()
	_, err := accounts.Create(s.ctx, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
	s.must(err)

	_, err = rbac.ClusterRoles().Create(s.ctx, &rbacv1.ClusterRole{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Rules: []rbacv1.PolicyRule{
			{APIGroups: []string{"", "apps", "coordination.k8s.io"},
				Resources: []string{"namespaces", "nodes", "pods", "leases"}, Verbs: []string{"get", "list", "watch"}},
			{APIGroups: []string{"spillway.dev"}, Resources: []string{"peerings"}, Verbs: []string{"get", "list", "watch"}},
		},
	}, metav1.CreateOptions{})
	s.must(err)

	_, err = rbac.ClusterRoleBindings().Create(s.ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: metav1.NamespaceDefault, Name: name}},
	}, metav1.CreateOptions{})
	s.must(err)
	s.Cleanup(func() {
		s.must(rbac.ClusterRoleBindings().Delete(s.ctx, name, metav1.DeleteOptions{}))
		s.must(rbac.ClusterRoles().Delete(s.ctx, name, metav1.DeleteOptions{}))
		s.must(accounts.Delete(s.ctx, name, metav1.DeleteOptions{}))
	})

	token := s.requestToken(cluster, name)
	client, err := kubernetes.NewForConfig(cluster.restConfigAs(token))
	s.must(err)
	s.eventually(shortTimeout, "the viewer's permissions take effect", func(ctx context.Context) error {
		_, err := client.CoreV1().Nodes().List(ctx, listOptions())
		return err
	})
	return token
}

// startBareCluster starts a cluster without Spillway for this test, and returns a kubeconfig with the context "bare".
func (s *scenario) startBareCluster() string {
	s.Helper()
	l, err := lab.Up(s.ctx, lab.Options{Clusters: []lab.ClusterOptions{{Name: "bare"}}, Progress: os.Stderr})
	s.must(err)
	s.Cleanup(func() {
		if err := l.Down(s.ctx); err != nil {
			s.Error(err)
		}
	})
	return l.Kubeconfig()
}
