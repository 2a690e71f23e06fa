package costreport

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/cost"
)

// execute runs the command, and returns stdout, and stderr followed by the error.
func execute(t *testing.T, args ...string) (out, errs string) {
	var stdout, stderr bytes.Buffer
	cmd := Command(console.Terminal{Out: &stdout, Err: &stderr})
	cmd.SilenceUsage = true
	cmd.SilenceErrors = true
	cmd.SetArgs(args)
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		stderr.WriteString(err.Error())
	}
	return stdout.String(), stderr.String()
}

// newCluster returns a cluster with two peers. cloud has no price for GPUs and a pool in euros, and lab has no prices.
func newCluster(t *testing.T) *clustertest.Clusters {
	c := clustertest.New(t)
	c.Home.PutYAML(t, "/apis/spillway.dev/v1alpha1/peerings/cloud", `{metadata: {name: cloud}, spec: {borrow: {
  prices: {currency: USD, cpuHour: "0.04", gibHour: "0.005"}, pools: [{name: eu, prices: {currency: EUR, cpuHour: "0.001"}}]}},
  status: {nodes: [{name: cloud}, {name: cloud.eu, pool: eu}]}}`)
	c.Home.PutYAML(t, "/apis/spillway.dev/v1alpha1/peerings/lab", `{metadata: {name: lab}, spec: {borrow: {}}, status: {nodes: [{name: lab}]}}`)

	for name, labels := range map[string]string{"real": "", "cloud": "spillway.dev/peer: cloud", "lab": "spillway.dev/peer: lab",
		"cloud.eu": "spillway.dev/peer: cloud, spillway.dev/pool: eu"} {
		c.Home.PutYAML(t, "/api/v1/nodes/"+name, fmt.Sprintf("{metadata: {name: %s, labels: {%s}}}", name, labels))
	}

	for i, pod := range [][3]string{
		{"shop", "cloud", "cpu: 2, memory: 4Gi"}, {"shop", "cloud", "cpu: 500m"}, {"shop", "real", "cpu: 8"}, {"shop", "lab", "cpu: 1"},
		{"ml", "cloud", "cpu: 10, nvidia.com/gpu: 1"}, {"ml", "cloud.eu", "cpu: 1"}, {"train", "cloud", "nvidia.com/gpu: 1"},
	} {
		c.Home.PutYAML(t, fmt.Sprintf("/api/v1/namespaces/%s/pods/p%d", pod[0], i), fmt.Sprintf(
			"{metadata: {namespace: %s, name: p%d}, spec: {nodeName: %s, containers: [{resources: {requests: {%s}}}]}}", pod[0], i, pod[1], pod[2]))
	}
	return c
}

func TestRates(t *testing.T) {
	const header = "namespace,peer,pool,pods,cpu,gib,gpu,cost_per_hour,currency,unpriced\n"
	const ml = header + "ml,cloud,,1,10,0,1,0.4,USD,gpu\nml,cloud,eu,1,1,0,0,0.001,EUR,\n"
	for name, row := range map[string]struct {
		args          string
		denied        []string
		want, wantErr string
	}{
		"a table": {want: `NAMESPACE  PEER   POOL  PODS  CPU  GIB  GPU  COST-PER-HOUR  CURRENCY  UNPRICED
ml         cloud  -     1     10   0    1    at least 0.40  USD       gpu
ml         cloud  eu    1     1    0    0    0.0010         EUR       -
shop       cloud  -     2     2.5  4    0    0.12           USD       -
shop       lab    -     1     1    0    0    unknown        -         cpu
train      cloud  -     1     0    0    1    unknown        -         gpu

Total per hour: at least 0.0010 EUR and 0.52 USD
Some requests have no known price. A price in spec.borrow.prices of a Peering applies from when it is set.
`},
		"an unknown cost is null": {args: "-n train -o yaml", want: `command: cost
complete: false
ok: true
rows:
- cost: null
  namespace: train
  peer: cloud
  pods: 1
  unpriced:
  - gpu
  usage:
    gpu: 1
totals: {}
`},
		"a namespace without pods": {args: "-n empty", want: "No pods are in peers.\n"},
		"one namespace as CSV":     {args: "-n ml -o csv", want: ml},
		"nodes are forbidden":      {args: "-n ml -o csv", denied: []string{"get nodes"}, want: ml},
		"Peerings are forbidden": {args: "-n train -o csv", denied: []string{"get peerings"},
			want: header + "train,cloud,,1,0,0,1,unknown,,gpu\n", wantErr: "Warning: You may not list Peerings"},
		"both are forbidden": {denied: []string{"get nodes", "get peerings"}, wantErr: "neither Peerings nor nodes"},
		"pods are forbidden": {denied: []string{"get pods"}, wantErr: "Name one of your namespaces with -n."},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.Home.Deny(row.denied...)
			out, errs := execute(t, append(strings.Fields(row.args), "--kubeconfig", c.Kubeconfig)...)
			if diff := cmp.Diff(row.want, out); diff != "" {
				t.Errorf("stdout (-want +got):\n%s", diff)
			}
			if !strings.Contains(errs, row.wantErr) || (row.wantErr == "" && errs != "") {
				t.Errorf("stderr is %q, want %q", errs, row.wantErr)
			}
		})
	}
}

func TestBadInput(t *testing.T) {
	t.Setenv(tokenEnv, "")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch prefix, _, _ := strings.Cut(r.URL.Path[1:], "/"); prefix {
		case "login":
			http.Redirect(w, r, "/empty/", http.StatusFound)
		case "private":
			w.WriteHeader(http.StatusUnauthorized)
		case "busy":
			http.Error(w, `{"status":"error","error":"too many samples"}`, http.StatusUnprocessableEntity)
		case "empty":
			fmt.Fprint(w, `{"status":"success","data":{"result":[]}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()

	for args, want := range map[string]string{
		"-o wide":                                    "Use json, yaml, csv.",
		"-n Shop":                                    "not a valid namespace name",
		"--since 7d":                                 "--since needs a Prometheus",
		"--prometheus=":                              "not an http or https URL",
		"--prometheus HOST":                          "not an http or https URL",
		"--prometheus http://u:p@HOST":               "must not contain credentials",
		"URL --since week":                           "not a duration",
		"URL --since 0s":                             "is empty",
		"URL --since 1d --from 2020-01-01":           "Use one of them.",
		"URL --from yesterday":                       `--from "yesterday" is not a time`,
		"URL --from 2020-01-02 --to 2020-01-01":      "is empty",
		"URL --from 9999-01-01 --to 9999-02-01":      "is empty",
		"URL --selector home":                        "Use LABEL=VALUE",
		"URL --selector a}or{b=c":                    "Use LABEL=VALUE",
		"URL --prometheus-token-file does-not-exist": "cannot be read",
		"URL/wrong":                                  "(404 Not Found) is not the result",
		"URL/login":                                  "(302 Found) is not the result",
		"URL/private":                                "denies access",
		"URL/busy":                                   "too many samples",
		"URL/empty":                                  "has no cost metrics",
	} {
		t.Run(args, func(t *testing.T) {
			line := strings.NewReplacer("URL", "--prometheus "+server.URL, "HOST", server.Listener.Addr().String()).Replace(args)
			if out, errs := execute(t, strings.Fields(line)...); out != "" || !strings.Contains(errs, want) {
				t.Errorf("%s: printed %q and %q, want the error %q", args, out, errs, want)
			}
		})
	}
}

func TestPrometheus_SendsTokenAndQuotesSelector(t *testing.T) {
	requests := make(chan *http.Request, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r }))
	defer server.Close()

	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	t.Setenv(tokenEnv, "from-env")
	for token, args := range map[string][]string{"from-env": nil, "from-file": {"--prometheus-token-file", file}} {
		execute(t, append(args, "--prometheus", server.URL+"/prefix/", "--selector", `cluster=a"} or {b="\`, "--selector", "env=x,y")...)
		r := <-requests
		if got := r.Header.Get("Authorization"); got != "Bearer "+token || r.URL.Path != "/prefix/api/v1/query_range" {
			t.Errorf("got a request for %s with %q, want the token %s", r.URL.Path, got, token)
		}

		query := r.FormValue("query")
		want := `{cluster="a\"} or {b=\"\\",env="x,y"}`
		if !strings.Contains(query, want) {
			t.Errorf("the query %s lacks %s", query, want)
		}
	}
}

func TestPeriod(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 5, time.FixedZone("", 3600))
	for want, o := range map[string]options{
		"from 2026-03-09T12:00:00+01:00 to 2026-03-10T12:00:00+01:00": {},
		"from 2026-03-03T12:00:00+01:00 to 2026-03-10T12:00:00+01:00": {since: "7d"},
		"from 2026-03-01T00:00:00+01:00 to 2026-03-10T12:00:00+01:00": {from: "2026-03-01", to: "2026-04-01"},
		"from 2026-03-01T06:30:00Z to 2026-03-01T08:00:00Z":           {since: "90m", to: "2026-03-01T08:00:00Z"},
	} {
		t.Run(want, func(t *testing.T) {
			if got, err := o.period(now); err != nil || got.String() != want {
				t.Errorf("%+v: got %s and %v, want %s", o, got, err, want)
			}
		})
	}
}

func TestTotals_AsCSV(t *testing.T) {
	id := func(namespace string, resource cost.Resource, currency string, since int64) counterID {
		return counterID{cost.Key{Namespace: namespace, Peer: "cloud"}, resource, currency, since}
	}
	costs := map[counterID]float64{
		id("shop", cost.CPU, "USD", 1): 1, id("shop", cost.CPU, "USD", 2): 2, id("shop", cost.CPU, "EUR", 3): 4, id("free", cost.CPU, "USD", 1): 0,
	}
	usage := map[counterID]float64{id("shop", cost.GPU, cost.Unknown, 1): 1800}
	for id := range costs {
		usage[id] = 3600
	}

	for _, namespace := range []string{"=1+1", "+1", "-1", "@x", "\t=1", "\r=2", " =3", "a;=4"} {
		usage[id(namespace, cost.Memory, cost.Unknown, 1)] = 7200
	}

	var out bytes.Buffer
	if err := newReport(&period{}, sumByKey(usage, costs), nil).printCSV(&out); err != nil {
		t.Fatal(err)
	}

	want := "namespace,peer,pool,cpu_hours,gib_hours,gpu_hours,cost,currency,unpriced\n"
	for _, cell := range []string{"' =1", "' =2", "' =3", "'+1", "'-1", "'=1+1", "'@x", "a =4"} {
		want += cell + ",cloud,,0,2,0,unknown,,memory\n"
	}

	want += "free,cloud,,1,0,0,0,USD,\nshop,cloud,,1,0,0.5,4,EUR,gpu\nshop,cloud,,2,0,0,3,USD,\n"
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
