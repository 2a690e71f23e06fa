//go:build linux

package cost

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// recordHistory returns the samples of the three hours from 2000-01-01T00:00:00Z, at which a synctest bubble starts.
func recordHistory(t *testing.T) (samples []byte) {
	synctest.Test(t, func(t *testing.T) {
		h := &history{T: t, start: time.Now(), client: fake.NewSimpleClientset(), pods: map[string]*corev1.Pod{}, nextScrape: scrapeInterval}
		h.lead("a")
		h.advanceTo("10m")
		h.run("shop", "cpu", "6") // until the end
		h.advanceTo("20m5s")
		h.run("burst", "cpu", "360") // between two scrapes
		h.advanceTo("20m15s")
		h.remove("burst")
		h.advanceTo("30m5s")
		h.run("unscraped", "cpu", "720") // after the last scrape of its leader
		h.advanceTo("30m15s")
		h.remove("unscraped")
		h.stop()
		h.advanceTo("31m10s")
		h.lead("b")
		h.advanceTo("1h30m")
		h.run("ml", "nvidia.com/gpu", "2")
		h.advanceTo("1h45m10s")
		h.stop() // nothing is left to write, as in a crash
		h.advanceTo("1h45m25s")
		h.lead("a")
		h.advanceTo("2h")
		h.remove("ml")
		h.advanceTo("2h30m5s")
		h.run("burst", "cpu", "1080") // its first counter has expired
		h.advanceTo("2h30m15s")
		h.remove("burst")
		h.advanceTo("3h")
		h.stop()
		samples = h.samples
	})
	return samples
}

func TestCostTotals(t *testing.T) {
	server := startPrometheus(t)
	if _, err := request(t.Context(), server+"/api/v1/write", snappyLiteral(recordHistory(t))); err != nil {
		t.Fatal(err)
	}

	bin, err := lab.BuildSpillway(t.Context(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}

	const all = "burst,cloud,,4,0,0,4,USD,\nml,cloud,,0,0,1,unknown,,gpu\nshop,cloud,,17,0,0,17,USD,\nunscraped,cloud,,2,0,0,2,USD,\n"
	for name, row := range map[string]struct{ from, to, args, want, warning string }{
		"the chart's ServiceMonitor": {"00:01", "03:00", "--selector cluster=renamed", all, ""},
		"honor_labels":               {"00:01", "03:00", "--selector cluster=honored", all, ""},
		"one namespace":              {"00:01", "03:00", "--selector cluster=renamed -n burst", "burst,cloud,,4,0,0,4,USD,\n", ""},
		"a part with a change of leader": {"00:25", "00:55", "--selector cluster=renamed",
			"shop,cloud,,3,0,0,3,USD,\nunscraped,cloud,,2,0,0,2,USD,\n", ""},
		"a period without pods": {"00:01", "00:09", "--selector cluster=renamed", "", ""},
		"data that begins late": {"00:01", "02:00", "--selector cluster=late -n shop", "shop,cloud,,11,0,0,11,USD,\n",
			"no data from 2000-01-01T00:01:00Z to 2000-01-01T01:00:0"},
		"data that begins after the counter": {"00:30", "02:00", "--selector cluster=late -n shop", "shop,cloud,,6,0,0,6,USD,\n", "no data from"},
		"data that ends early": {"01:30", "03:00", "--selector cluster=late -n shop", "shop,cloud,,3,0,0,3,USD,\n",
			"to 2000-01-01T03:00:00Z"},
		"several clusters": {"00:01", "00:09", "", "", "Select one with --selector"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "spillway"), append(strings.Fields("cost "+row.args), "-o", "csv",
				"--prometheus", server, "--from", "2000-01-01T"+row.from+":00Z", "--to", "2000-01-01T"+row.to+":00Z")...)
			var stderr strings.Builder
			cmd.Stderr = &stderr

			out, err := cmd.Output()
			if err != nil || !strings.Contains(stderr.String(), row.warning) || (row.warning == "" && stderr.Len() > 0) {
				t.Errorf("got %v and %q, want the warning %q", err, &stderr, row.warning)
			}

			_, rows, _ := strings.Cut(string(out), "\n")
			if diff := cmp.Diff(row.want, rows); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	t.Run("Grafana", func(t *testing.T) { checkPanels(t, server) })
}

// checkPanels evaluates the cost panels of the chart's dashboard at 01:40, when shop and ml have pods.
func checkPanels(t *testing.T, server string) {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}

	text, err := fs.ReadFile(charts.Spillway(), "files/dashboard.json")
	if err == nil {
		err = json.Unmarshal(text, &dashboard)
	}
	if err != nil {
		t.Fatal(err)
	}

	want := map[string]string{
		"Cost per hour by peer":      "[{map[currency:USD peer:cloud] [9.466908e+08 6]}]",
		"Cost per hour by namespace": "[{map[currency:USD namespace:shop] [9.466908e+08 6]}]",
		"Requests without a price":   "[{map[peer:cloud resource:gpu] [9.466908e+08 2]}]",
	}

	got := map[string]string{}
	for _, panel := range dashboard.Panels {
		if want[panel.Title] == "" {
			continue
		}

		query := strings.Replace(panel.Targets[0].Expr, `peer=~"$peer"`, `cluster="renamed"`, 1)
		body, err := request(t.Context(), server+"/api/v1/query?time=2000-01-01T01:40:00Z&query="+url.QueryEscape(query), nil)
		var response struct {
			Data struct{ Result []struct{ Metric, Value any } }
		}
		if err == nil {
			err = json.Unmarshal(body, &response)
		}
		if err != nil {
			t.Fatal(err)
		}
		got[panel.Title] = fmt.Sprint(response.Data.Result)
	}

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// startPrometheus returns the URL, with a path prefix, of an empty Prometheus that accepts remote writes.
func startPrometheus(t *testing.T) string {
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("prometheus is not in PATH")
	}

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	address := listener.Addr().String()
	_ = listener.Close()
	server := "http://" + address + "/prometheus"
	cmd := exec.CommandContext(t.Context(), program, "--config.file", os.DevNull, "--storage.tsdb.path", t.TempDir(), "--log.level", "warn",
		"--web.listen-address", address, "--web.external-url", server, "--web.enable-remote-write-receiver")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed with the test's context

	framework.Eventually(t, time.Minute, "Prometheus is ready", func(ctx context.Context) error {
		_, err := request(ctx, server+"/-/ready", nil)
		return err
	})
	return server
}

// request sends a GET request, or a POST request if there is a body.
func request(ctx context.Context, address string, body []byte) ([]byte, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}

	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %s", method, address, response.Status, text)
	}
	return text, err
}
