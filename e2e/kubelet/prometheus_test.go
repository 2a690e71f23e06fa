//go:build linux

package kubelet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// scraper is as whom Prometheus asks virtual nodes, by the chart.
const scraper = "spillway-kubelet-metrics"

// prometheus: a real one that is told what the chart's ScrapeConfig says finds the virtual node, and files an offloaded pod as that of a kubelet.
func (w *world) prometheus(t *testing.T) {
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("there is no program prometheus: install one that finds targets in Kubernetes, such as that of conda-forge (Debian's does not)")
	}
	all, err := charts.Render(map[string]any{"metrics": map[string]any{"scrapeConfig": map[string]any{"enabled": true, "interval": "2s"}}}, charts.RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(m charts.Manifest) bool { return m.Kind == "ScrapeConfig" })
	of := slices.DeleteFunc(slices.Clone(all), func(m charts.Manifest) bool { return m.Name != scraper })
	if i < 0 || len(of) == 0 {
		t.Fatal("the chart has no ScrapeConfig, or no account for it")
	}
	defer w.applied(t, of)()
	token, err := w.Home.CoreV1().ServiceAccounts(lab.SpillwayNamespace).CreateToken(t.Context(), scraper, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	dir, address := t.TempDir(), freeAddress(t)
	config := filepath.Join(dir, "config.yaml")
	if err := errors.Join(
		os.WriteFile(filepath.Join(dir, "token"), []byte(token.Status.Token), 0o600),
		kubeconfigOf(w.home.config, filepath.Join(dir, "kubeconfig")),
		os.WriteFile(config, configOf(t, all[i].Text, dir), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	defer stop(t, w.beside(t, "prometheus", program, "--config.file", config, "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", address))
	framework.Eventually(t, 2*soon, "Prometheus has the pod", func(ctx context.Context) error {
		return hasSeries(ctx, address, fmt.Sprintf(
			`container_memory_working_set_bytes{job="kubelet",metrics_path="/metrics/cadvisor",node=%q,namespace=%q,pod="tool",container!=""}`, framework.VirtualNode, namespace))
	})
}

// configOf is what the operator makes of a ScrapeConfig, as far as the chart uses it.
func configOf(t *testing.T, manifest, dir string) []byte {
	t.Helper()
	var object struct {
		Spec struct {
			Scheme         string              `json:"scheme"`
			HonorLabels    bool                `json:"honorLabels"`
			ScrapeInterval string              `json:"scrapeInterval"`
			TLS            map[string]any      `json:"tlsConfig"`
			Discovery      []map[string]string `json:"kubernetesSDConfigs"`
			Relabelings    []map[string]any    `json:"relabelings"`
		} `json:"spec"`
	}
	if err := yaml.Unmarshal([]byte(manifest), &object); err != nil {
		t.Fatal(err)
	}
	s := object.Spec
	for _, r := range s.Relabelings {
		for from, to := range map[string]string{"sourceLabels": "source_labels", "targetLabel": "target_label"} {
			if v, ok := r[from]; ok {
				r[to] = v
				delete(r, from)
			}
		}
	}
	job := map[string]any{
		"job_name": "scrapeConfig/" + lab.SpillwayNamespace + "/spillway-kubelet", "scheme": strings.ToLower(s.Scheme), "honor_labels": s.HonorLabels,
		"scrape_interval": s.ScrapeInterval, "scrape_timeout": s.ScrapeInterval, "relabel_configs": s.Relabelings,
		"authorization":         map[string]any{"credentials_file": filepath.Join(dir, "token")},
		"tls_config":            map[string]any{"insecure_skip_verify": s.TLS["insecureSkipVerify"]},
		"kubernetes_sd_configs": []any{map[string]any{"role": strings.ToLower(s.Discovery[0]["role"]), "kubeconfig_file": filepath.Join(dir, "kubeconfig")}},
	}
	out, err := yaml.Marshal(map[string]any{"scrape_configs": []any{job}})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// kubeconfigOf writes a way to a cluster into a file.
func kubeconfigOf(of *rest.Config, file string) error {
	config := clientcmdapi.NewConfig()
	config.CurrentContext = "home"
	config.Contexts["home"] = &clientcmdapi.Context{Cluster: "home", AuthInfo: "home"}
	config.Clusters["home"] = &clientcmdapi.Cluster{Server: of.Host, CertificateAuthorityData: of.CAData, CertificateAuthority: of.CAFile}
	config.AuthInfos["home"] = &clientcmdapi.AuthInfo{
		Token: of.BearerToken, ClientCertificate: of.CertFile, ClientCertificateData: of.CertData, ClientKey: of.KeyFile, ClientKeyData: of.KeyData,
	}
	return clientcmd.WriteToFile(*config, file)
}

// hasSeries says why a query finds nothing.
func hasSeries(ctx context.Context, address, query string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/api/v1/query?"+url.Values{"query": {query}}.Encode(), nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var found struct {
		Error string `json:"error"`
		Data  struct {
			Result []any `json:"result"`
		} `json:"data"`
	}
	if err := json.NewDecoder(response.Body).Decode(&found); err != nil {
		return err
	}
	if len(found.Data.Result) == 0 {
		return fmt.Errorf("%s finds nothing %s", query, found.Error)
	}
	return nil
}
