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

// scraperAccount is the chart's ServiceAccount with which Prometheus scrapes virtual nodes.
const scraperAccount = "spillway-kubelet-metrics"

// testPrometheus checks that a real Prometheus, configured from the chart's ScrapeConfig, discovers the virtual node
// and labels an offloaded pod's series like those of a kubelet.
func (f *fixture) testPrometheus(t *testing.T) {
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("prometheus is not in PATH: install a build with Kubernetes service discovery, such as conda-forge's (Debian's lacks it)")
	}

	all, err := charts.Render(map[string]any{"metrics": map[string]any{"scrapeConfig": map[string]any{"enabled": true, "interval": "2s"}}},
		charts.RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	i := slices.IndexFunc(all, func(m charts.Manifest) bool { return m.Kind == "ScrapeConfig" })
	accountManifests := slices.DeleteFunc(slices.Clone(all), func(m charts.Manifest) bool { return m.Name != scraperAccount })
	if i < 0 || len(accountManifests) == 0 {
		t.Fatal("the chart has no ScrapeConfig, or no ServiceAccount for it")
	}
	defer f.applyManifests(t, accountManifests)()

	token, err := f.Home.CoreV1().ServiceAccounts(lab.SpillwayNamespace).CreateToken(t.Context(), scraperAccount,
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	address := freeAddress(t)
	config := filepath.Join(dir, "config.yaml")
	if err := errors.Join(
		os.WriteFile(filepath.Join(dir, "token"), []byte(token.Status.Token), 0o600),
		writeKubeconfig(f.home.config, filepath.Join(dir, "kubeconfig")),
		os.WriteFile(config, prometheusConfig(t, all[i].Text, dir), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	defer stopProcess(t, f.startProcess(t, "prometheus", program, "--config.file", config, "--storage.tsdb.path",
		filepath.Join(dir, "data"), "--web.listen-address", address))

	framework.Eventually(t, 2*waitTimeout, "Prometheus has the pod", func(ctx context.Context) error {
		return checkSeries(ctx, address, fmt.Sprintf(
			`container_memory_working_set_bytes{job="kubelet",metrics_path="/metrics/cadvisor",node=%q,namespace=%q,pod="tool",container!=""}`,
			framework.VirtualNode, namespace))
	})
}

// prometheusConfig converts a ScrapeConfig as the Prometheus operator does, for the fields that the chart uses.
func prometheusConfig(t *testing.T, manifest, dir string) []byte {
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
		"job_name": "scrapeConfig/" + lab.SpillwayNamespace + "/spillway-kubelet", "scheme": strings.ToLower(s.Scheme),
		"honor_labels":    s.HonorLabels,
		"scrape_interval": s.ScrapeInterval, "scrape_timeout": s.ScrapeInterval, "relabel_configs": s.Relabelings,
		"authorization": map[string]any{"credentials_file": filepath.Join(dir, "token")},
		"tls_config":    map[string]any{"insecure_skip_verify": s.TLS["insecureSkipVerify"]},
		"kubernetes_sd_configs": []any{map[string]any{"role": strings.ToLower(s.Discovery[0]["role"]),
			"kubeconfig_file": filepath.Join(dir, "kubeconfig")}},
	}

	out, err := yaml.Marshal(map[string]any{"scrape_configs": []any{job}})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// writeKubeconfig writes restConfig to a kubeconfig file.
func writeKubeconfig(restConfig *rest.Config, file string) error {
	config := clientcmdapi.NewConfig()
	config.CurrentContext = "home"
	config.Contexts["home"] = &clientcmdapi.Context{Cluster: "home", AuthInfo: "home"}
	config.Clusters["home"] = &clientcmdapi.Cluster{Server: restConfig.Host, CertificateAuthorityData: restConfig.CAData,
		CertificateAuthority: restConfig.CAFile}
	config.AuthInfos["home"] = &clientcmdapi.AuthInfo{
		Token: restConfig.BearerToken, ClientCertificate: restConfig.CertFile, ClientCertificateData: restConfig.CertData,
		ClientKey: restConfig.KeyFile, ClientKeyData: restConfig.KeyData,
	}
	return clientcmd.WriteToFile(*config, file)
}

// checkSeries returns an error unless the query has a result.
func checkSeries(ctx context.Context, address, query string) error {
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
		return fmt.Errorf("%s returned no series %s", query, found.Error)
	}
	return nil
}
