//go:build linux

package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// scenario is a lab with a browser.
type scenario struct {
	testing.TB
	*Testbed
	ctx     context.Context // not canceled during cleanup
	browser *Browser
	server  Server
}

// newScenario starts the clusters, and a browser that records logs.
func newScenario(t testing.TB, logs []string, clusters ...lab.ClusterOptions) *scenario {
	t.Helper()
	if err := MissingPrerequisites(); err != nil {
		t.Skip(err)
	}

	s := &scenario{TB: t, ctx: context.WithoutCancel(t.Context())}
	var err error
	s.Testbed, err = Start(s.ctx, lab.Options{Clusters: clusters})
	s.must(err)
	t.Cleanup(func() { s.must(s.Lab.Down(s.ctx)) })

	s.browser, err = s.StartBrowser(s.ctx, logs...)
	s.must(err)
	t.Cleanup(func() {
		if t.Failed() && s.server.Proc != nil {
			page, _ := s.browser.Texts(s.ctx, "body")
			log, _ := os.ReadFile(s.server.Log())
			t.Logf("the page: %s\nthe output of spillway dashboard:\n%s", page, log)
		}
		s.must(s.browser.Close(s.ctx))
	})
	return s
}

func (s *scenario) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// open starts a dashboard and loads its page.
func (s *scenario) open(name, kubeconfig string) {
	s.Helper()
	var err error
	s.server, err = s.StartDashboard(s.ctx, name, kubeconfig)
	s.must(err)
	s.must(s.browser.Open(s.ctx, s.server.URL))
	s.expect(Live)
}

// expect waits for a visible element that has all parts in its text.
func (s *scenario) expect(selector string, parts ...string) {
	s.Helper()
	framework.Eventually(s, Timeout, "the page changes", func(ctx context.Context) error { return s.browser.Check(ctx, selector, parts...) })
}

// expectNone waits until no visible element matches selector.
func (s *scenario) expectNone(selector string) {
	s.Helper()
	framework.Eventually(s, Timeout, "the page has no "+selector, func(ctx context.Context) error {
		texts, err := s.browser.Texts(ctx, selector)
		if len(texts) > 0 {
			return fmt.Errorf("it has %q", texts)
		}
		return err
	})
}

func (s *scenario) expectTrue(expression string) {
	s.Helper()
	var ok bool
	s.must(s.browser.Run(s.ctx, &ok, "return "+expression))
	if !ok {
		s.Errorf("in the page, %s is false", expression)
	}
}

func simulated(name, cpus string) lab.ClusterOptions {
	return lab.ClusterOptions{Name: name, Simulated: []lab.NodeGroup{
		{Count: 1, Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpus)}},
	}}
}

// TestDashboard follows two clusters through one page, which must not reload. Each step builds on those before it.
func TestDashboard(t *testing.T) {
	s := newScenario(t, []string{ConsoleLog, NetworkLog}, simulated(Home, "4"), simulated(Cloud, "40"))
	s.must(s.StartSpillway(s.ctx, lab.SpillwayOptions{Services: true}))
	s.open("dashboard", s.Lab.Kubeconfig())
	s.must(s.browser.Run(s.ctx, nil, "window.marker = true"))

	for _, step := range []struct {
		name string
		run  func(*scenario)
	}{
		{"a new peer", (*scenario).testPeer},
		{"a burst and its cost", (*scenario).testBurst},
		{"a stalled burst, in a narrow window", (*scenario).testStalledBurst},
		{"a Migration", (*scenario).testMigration},
		{"an exported Service", (*scenario).testService},
		{"explain by keyboard shows HTML as text", (*scenario).testExplain},
		{"a lost peer", (*scenario).testLostPeer},
		{"no console error and no other origin", (*scenario).testLogs},
		{"home is unreachable", (*scenario).testHomeUnreachable},
		{"the CLI exits", (*scenario).testExit},
		{"no reload", func(s *scenario) { s.expectTrue("window.marker === true") }},
		{"a user with one namespace", (*scenario).testOneNamespace},
		{"the provider", (*scenario).testProvider},
		{"the commands of a namespace's owner", (*scenario).testOwner},
		{"a bundle has no secret", (*scenario).testBundle},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			parent := s.TB
			defer func() { s.TB = parent }()
			s.TB = t
			step.run(s)
		})
		if !passed {
			return
		}
	}
}

const (
	cloudPeer    = `#map [data-peer="cloud"]`
	errorProblem = `#problems .problem[data-severity="error"]`
)

func (s *scenario) testPeer() {
	s.expect("body", "spillway peer")
	_, err := s.Spillway(s.ctx, "peer", "--remote-context", Cloud, "--tunnel", "External", "--timeout", Timeout.String())
	s.must(err)
	s.expect(cloudPeer + `[data-ready="True"]`)
}

// testBurst scales to 17 pods, of which 4 fit at home.
func (s *scenario) testBurst() {
	const (
		pool = `#pools [data-pool="cloud/"]`
		cost = `#cost tr[data-cost="shop/cloud"]`
	)
	row := WorkloadRow("shop/Deployment/web")
	s.must(s.Apply(s.ctx, Home, Namespace("shop"), BurstPolicy("shop", "web", time.Second), Deployment("shop", "web", 4, "cpu: 1")))
	s.expect(Legend("home") + `[data-pods="4"]`)
	s.expect("#history canvas")

	s.must(s.Scale(s.ctx, "shop", "web", 17))
	s.expect(Legend("peer/cloud") + `[data-pods="13"]`)
	s.expect(row, "17/17", "home 4", "cloud 13")
	s.expect(pool, "13 used", "27 free")
	s.expect(cost, "unknown")
	s.expect("#rate", "unknown")
	s.must(s.PatchPeering(s.ctx, Cloud, `{spec: {borrow: {prices: {currency: USD, cpuHour: "0.25"}}}}`))
	s.expect(cost, "3.25 USD")
	s.expect("#rate", "3.25 USD")

	s.must(s.Scale(s.ctx, "shop", "web", 3))
	s.expect(Legend("peer/cloud") + `[data-pods="0"][data-peak="13"]`)
	s.expect(Legend("home") + `[data-pods="3"]`)
	s.expect(row, "3/3", "home 3")
	s.expect(pool, "0 used", "40 free")
	s.expectNone(cost)
}

// testStalledBurst scales to 50 pods, of which 44 fit.
func (s *scenario) testStalledBurst() {
	const warning = `#problems .problem[data-severity="warning"]`
	s.must(s.Scale(s.ctx, "shop", "web", 50))
	s.expect(warning, "OffloadPolicy shop/web", "The burst is stalled: 6 pods cannot start")
	s.expect(`#policies [data-policy="shop/web"]`, "Burst", "6 pending")
	out, err := s.Spillway(s.ctx, "status")
	s.must(err)
	if !strings.Contains(string(out), "OffloadPolicy shop/web: The burst is stalled") {
		s.Errorf("spillway status does not report the burst:\n%s", out)
	}

	s.must(s.browser.DevTools(s.ctx, "Emulation.setDeviceMetricsOverride",
		map[string]any{"width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": true}, nil))
	s.expect(`#cost tr[data-cost="shop/cloud"]`, "10.00 USD")
	framework.Eventually(s, Timeout, "the page fits the window, and no name is broken", func(ctx context.Context) error {
		var faults []string
		err := s.browser.Run(ctx, &faults, `
			const lines = (node) => { const r = new Range(); r.selectNode(node); return r.getClientRects().length; };
			return [
				...[document.documentElement, ...document.querySelectorAll(".card")].filter(e => e.scrollWidth > Math.min(e.clientWidth, 390)),
				...[...document.querySelectorAll("#cost td:not(.number)")].filter(e => lines(e.lastChild) > 1),
			].map(e => e.id || e.textContent.slice(0, 40))`)
		if err == nil && len(faults) > 0 {
			err = fmt.Errorf("these do not: %q", faults)
		}
		return err
	})
	s.must(s.browser.DevTools(s.ctx, "Emulation.clearDeviceMetricsOverride", map[string]any{}, nil))

	s.must(s.Scale(s.ctx, "shop", "web", 3))
	s.expect(Legend("peer/cloud") + `[data-pods="0"]`)
	s.expect(WorkloadRow("shop/Deployment/web"), "3/3", "home 3")
	s.expectNone(warning)
}

// testMigration holds the first step with a long soak, and then shortens it.
func (s *scenario) testMigration() {
	const migration = `#migrations [data-migration="shop/api-to-cloud"]`
	gate := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Cleanup(gate.Close)
	manifest := func(soak time.Duration) string {
		return fmt.Sprintf(`
apiVersion: spillway.dev/v1alpha1
kind: Migration
metadata: {namespace: shop, name: api-to-cloud}
spec:
  workloads: {names: [{kind: Deployment, name: api}]}
  to: {peer: cloud}
  steps: [50, 100]
  gate: {soak: %s, http: {url: %q}}`, soak, gate.URL)
	}
	s.must(s.Apply(s.ctx, Home, Deployment("shop", "api", 2, "cpu: 100m")))
	s.expect(Legend("home") + `[data-pods="5"]`)
	s.must(s.Apply(s.ctx, Home, manifest(5*time.Minute)))
	s.expect(migration+` .step[data-state="current"]`, "50")
	s.expect(migration+` .step[data-state="pending"]`, "100")
	s.expect(migration+" .gate", gate.URL)
	s.expect(Legend("peer/cloud") + `[data-pods="1"]`)

	s.must(s.Apply(s.ctx, Home, manifest(time.Second)))
	s.expect(Legend("peer/cloud") + `[data-pods="2"]`)
	s.expect(migration + `[data-phase="Completed"]`)

	const first = "#workloads tbody tr:first-child"
	for _, want := range []string{"api", "web"} { // ascending, then descending
		s.must(s.browser.Activate(s.ctx, "#workloads th:first-child button"))
		s.expect(first, want)
	}
}

// testService exports a Service. Simulated nodes have no tunnel, so only home imports it, and the Peering has a problem
// until the exchange is turned off again.
func (s *scenario) testService() {
	s.must(s.PatchPeering(s.ctx, Cloud, "{spec: {services: {namespaces: [shop]}}}"))
	s.must(s.Apply(s.ctx, Home, ExportedService("shop", "web")))
	s.expect(`#services tr[data-service="shop/web"]`, "3 ", "here")
	s.expect(errorProblem, "ServicesExchanged")
	s.must(s.PatchPeering(s.ctx, Cloud, "{spec: {services: null}}"))
	s.expectNone(errorProblem)
}

func (s *scenario) testExplain() {
	const (
		status = `<img class="injected" src="x" onerror="window.injected = true">`
		event  = `</pre><b class="injected">bold</b><script>window.injected = true</script>`
	)
	pod, err := s.CrashPod(s.ctx, "api", status, event)
	s.must(err)

	framework.Eventually(s, Timeout, "both messages reach home", func(ctx context.Context) error {
		out, _ := s.Spillway(ctx, "explain", "pod/"+pod, "-n", "shop") // it fails because the pod does
		if !strings.Contains(string(out), status) || !strings.Contains(string(out), event) {
			return fmt.Errorf("spillway explain prints:\n%s", out)
		}
		return nil
	})

	s.must(s.browser.Explain(s.ctx, "shop/Deployment/api", pod))
	s.expect("#explanation", status, event)
	s.expectTrue(`document.querySelector(".injected") === null && window.injected === undefined`)
	s.must(s.browser.Press(s.ctx, KeyEscape))
	s.expectNone("dialog#details")
}

func (s *scenario) testLostPeer() {
	link := s.Lab.Cluster(Cloud).Link()
	s.must(link.Cut(lab.Refuse))
	s.expect(cloudPeer + `:not([data-ready="True"])`)
	framework.Eventually(s, Timeout, "the page has the advice of spillway status", func(ctx context.Context) error {
		out, _ := s.Spillway(ctx, "status", "-o", "json") // it fails because the peer is lost
		var status struct {
			Peerings []struct {
				Troubles []struct{ Message, Action string }
			}
		}

		if err := json.Unmarshal(out, &status); err != nil {
			return err
		}
		if len(status.Peerings) != 1 || len(status.Peerings[0].Troubles) == 0 || status.Peerings[0].Troubles[0].Action == "" {
			return fmt.Errorf("spillway status has no advice: %s", out)
		}

		// the page shows `x` as code
		trouble := status.Peerings[0].Troubles[0]
		plain := strings.NewReplacer("`", "")
		return s.browser.Check(ctx, errorProblem, plain.Replace(trouble.Message), plain.Replace(trouble.Action))
	})

	s.expect(cloudPeer, "2 pods of ours, status unknown")
	s.expect(WorkloadRow("shop/Deployment/api"), "0/2", "2 unknown")
	if out, _ := s.Spillway(s.ctx, "status"); !strings.Contains(string(out), "2 unknown") {
		s.Errorf("spillway status counts the pods of the lost peer:\n%s", out)
	}

	s.must(link.Restore())
	s.expect(cloudPeer + `[data-ready="True"]`)
	s.expectNone(errorProblem)
}

// testLogs checks what the browser has logged since the last call. A CSP violation is a console error.
func (s *scenario) testLogs() {
	s.expectQuietConsole(func(LogEntry) bool { return false })
	s.expectOneOrigin()
}

// expectQuietConsole fails for each warning or error that is not allowed. It logs an error itself, to show that it
// would see one.
func (s *scenario) expectQuietConsole(allowed func(LogEntry) bool) {
	s.Helper()
	const probe = "an error of the test"
	s.must(s.browser.Run(s.ctx, nil, "console.error(arguments[0])", probe))
	framework.Eventually(s, Timeout, "the console is recorded", func(ctx context.Context) error {
		entries, err := s.browser.Log(ctx, ConsoleLog)
		s.must(err)
		err = fmt.Errorf("it lacks %q", probe)
		for _, e := range entries {
			if strings.Contains(e.Message, probe) {
				err = nil
			} else if (e.Level == "SEVERE" || e.Level == "WARNING") && !allowed(e) {
				s.Errorf("the console has: %+v", e)
			}
		}

		return err
	})
}

// expectOneOrigin fails for each request of the dashboard's page that leaves the URL of the dashboard.
func (s *scenario) expectOneOrigin() {
	s.Helper()
	entries, err := s.browser.Log(s.ctx, NetworkLog)
	s.must(err)
	origin, err := url.Parse(s.server.URL)
	s.must(err)

	subscribed := false
	for _, e := range entries {
		var event struct {
			Message struct {
				Method string
				Params struct {
					DocumentURL string
					Request     struct{ URL string }
				}
			}
		}

		s.must(json.Unmarshal([]byte(e.Message), &event))
		params := event.Message.Params
		if event.Message.Method != "Network.requestWillBeSent" || !strings.HasPrefix(params.DocumentURL, s.server.URL) {
			continue
		}
		if !strings.HasPrefix(params.Request.URL, "http://"+origin.Host+"/") {
			s.Errorf("the page requested %s", params.Request.URL)
		}
		subscribed = subscribed || params.Request.URL == s.server.URL+"api/events"
	}

	if !subscribed {
		s.Error("the browser has not recorded the request for api/events")
	}
}

// testHomeUnreachable scales a Deployment during the outage. The page must show that afterwards.
func (s *scenario) testHomeUnreachable() {
	link := s.Lab.Cluster(Home).Link()
	s.must(link.Cut(lab.Refuse))
	s.expect(Stale)
	s.expect(`#stale [role="alert"]`)
	s.expect(WorkloadRow("shop/Deployment/web"), "3/3")
	s.must(s.Scale(s.ctx, "shop", "web", 2))
	s.must(link.Restore())
	s.expect(Live)
	s.expect(Legend("home") + `[data-pods="2"]`)
	s.expectNone("#stale")
	s.expectQuietConsole(func(LogEntry) bool { return false })
}

func (s *scenario) testExit() {
	s.must(s.server.Stop(s.ctx))
	s.expect(Stale)
	s.expect(`#stale [role="alert"]`)
	s.expect(WorkloadRow("shop/Deployment/web"))
	s.expectQuietConsole(func(e LogEntry) bool { return e.Source == "network" })
}

// testOneNamespace uses a kubeconfig whose user may only view the namespace of its context.
func (s *scenario) testOneNamespace() {
	s.must(s.Apply(s.ctx, Home, Namespace("payroll"), Deployment("payroll", "ledger", 1, "cpu: 100m"), `
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {namespace: payroll, name: developer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: developer}]`))
	config, err := clientcmd.LoadFromFile(s.Lab.Kubeconfig())
	s.must(err)
	user := config.AuthInfos[Home]
	user.ClientCertificateData, user.ClientKeyData, err = s.Lab.Cluster(Home).Issue("developer", nil, nil)
	s.must(err)
	config.Contexts[Home].Namespace = "payroll"
	kubeconfig := filepath.Join(s.TempDir(), "kubeconfig")
	s.must(clientcmd.WriteToFile(*config, kubeconfig))

	s.must(s.browser.Open(s.ctx, "about:blank"))
	s.expectQuietConsole(func(e LogEntry) bool { return e.Source == "network" }) // the first page has tried to reconnect
	s.open("dashboard-developer", kubeconfig)
	s.expect(WorkloadRow("payroll/Deployment/ledger"))
	s.expectTrue(`!document.body.textContent.includes("shop")`)
	s.testLogs()
}

// testProvider gives the context home the cluster of the provider.
func (s *scenario) testProvider() {
	config, err := clientcmd.LoadFromFile(s.Lab.Kubeconfig())
	s.must(err)
	config.Contexts[Home] = config.Contexts[Cloud]
	kubeconfig := filepath.Join(s.TempDir(), "kubeconfig")
	s.must(clientcmd.WriteToFile(*config, kubeconfig))
	s.open("dashboard-provider", kubeconfig)
	s.expect(`#tenants [data-tenant="home"]`, "shop", "/2")
	s.expect("#hosted", "2")
	s.expect("#workloads", "no pods of its own")
}
