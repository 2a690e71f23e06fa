//go:build linux

package dashboard

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// The steps in this file belong to TestDashboard because they reuse its clusters. They need no browser. The Deployment
// shop/api has two pods in the peer, of which one crashes.

// testOwner impersonates a user who has only the documented roles in one namespace.
func (s *scenario) testOwner() {
	for _, role := range []string{"admin", "spillway-edit"} {
		s.must(s.Apply(s.ctx, Home, fmt.Sprintf(`
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {namespace: shop, name: %s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %[1]s}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: shop-owners}]`, role)))
	}

	for command, row := range map[string]struct {
		fails bool
		want  []string
	}{
		"status -n shop":                 {false, []string{"peer cloud 2", "OffloadPolicy shop/web bursts", "does not run in cloud", "may not list them: peerings"}},
		"status":                         {true, []string{"spillway status -n NAMESPACE", "--as owner --as-group shop-owners"}},
		"status -n payroll":              {true, []string{"you may not list the pods of namespace payroll"}},
		"explain deployment/api -n shop": {false, []string{"peer cloud 2", "in the peer cloud", "unknown whether the peer is reachable"}},
		"explain deploy/web -n shop":     {false, []string{"home 2", "runs in this cluster"}},
		"cost -n shop":                   {false, []string{"shop cloud - 2 0.2", "unknown"}},
		"audit -n shop":                  {true, []string{"peer cloud 2", "shop any peer", "You may not read the inventories"}},
	} {
		framework.Eventually(s, Timeout/4, "spillway "+command, func(ctx context.Context) error {
			out, err := s.Spillway(ctx, strings.Fields(command+" --as owner --as-group shop-owners")...)
			text := strings.Join(strings.Fields(fmt.Sprint(string(out), err)), " ")
			for _, part := range row.want {
				if !strings.Contains(text, part) || (err != nil) != row.fails {
					return fmt.Errorf("want %q, and failure: %t; got %s\n%w", part, row.fails, out, err)
				}
			}

			if strings.Contains(text, "ledger") {
				return fmt.Errorf("it shows another namespace: %s", out)
			}
			return nil
		})
	}
}

// testBundle checks that the support bundle of spillway doctor contains neither the secrets that the test plants in
// both clusters nor Spillway's own credentials.
func (s *scenario) testBundle() {
	const planted = "planted-secret"
	var secrets []string
	for _, cluster := range []string{Home, Cloud} {
		s.must(s.Apply(s.ctx, cluster, strings.ReplaceAll(`
apiVersion: v1
kind: Secret
metadata: {namespace: spillway-system, name: password}
stringData: {password: PLANTED-1}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: spillway-system, name: helper, annotations: {example.com/manifest: PLANTED-2}}
spec:
  selector: {matchLabels: {app: helper}}
  template:
    metadata: {labels: {app: helper}}
    spec: {nodeSelector: {node: none}, containers: [{name: app, image: app, env: [{name: PASSWORD, value: PLANTED-3}]}]}
---
apiVersion: v1
kind: Event
metadata: {namespace: spillway-system, name: quote}
involvedObject: {kind: Deployment, namespace: spillway-system, name: helper}
message: 'quoted: PLANTED-3, https://user:PLANTED-4@example.com/?key=PLANTED-5'
---
apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {namespace: default, name: patched}
spec:
  podSelector: {matchLabels: {app: none}}
  peers: [{name: cloud, patch: {env: {PASSWORD: PLANTED-6}}}]`, "PLANTED", planted)))

		list, err := s.Clusters[cluster].Kube.CoreV1().Secrets(metav1.NamespaceAll).List(s.ctx, metav1.ListOptions{})
		s.must(err)
		for _, secret := range list.Items {
			for key, value := range secret.Data {
				if len(value) >= 32 && key != "namespace" && key != "server" {
					secrets = append(secrets, string(value), base64.StdEncoding.EncodeToString(value))
				}
			}
		}
	}

	file := filepath.Join(s.TempDir(), "bundle.tar.gz")
	_, failure := s.Spillway(s.ctx, "doctor", "--remote-context", Cloud, "--bundle", file) // a check may fail
	data, err := os.ReadFile(file)
	if err != nil {
		s.Fatal(err, failure)
	}

	r, err := gzip.NewReader(bytes.NewReader(data))
	s.must(err)
	data, err = io.ReadAll(r)
	s.must(err)
	if len(secrets) == 0 {
		s.Error("the clusters have no credential to search for")
	}

	for _, secret := range append(secrets, planted) {
		if i := bytes.Index(data, []byte(secret)); i >= 0 {
			s.Errorf("the bundle has a secret: %s", data[max(0, i-200):i+len(secret)])
		}
	}

	for _, part := range []string{"doctor.yaml", "local/versions.yaml", "remote/peerings.yaml", "kind: Migration", "name: patched", "name: PASSWORD", "quoted: REDACTED"} {
		if !bytes.Contains(data, []byte(part)) {
			s.Errorf("the bundle lacks %q", part)
		}
	}
}
