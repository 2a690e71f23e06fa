package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/doctor"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

func TestDoctor_ChecksBothClusters(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	for _, side := range []struct {
		s    *clustertest.Server
		peer string
	}{{p.Home, "cloud"}, {p.Cloud, "home"}} {
		side.s.Report(t, report.Node{Node: "gate", Slots: []int{0}, MTU: 1420,
			Paths: []report.Path{{Peer: side.peer, Up: true, MTU: 1420, HandshakeUnix: time.Now().Unix()}},
			Tunnel: report.Tunnel{Links: []string{"spillway0"}, Peers: []report.Peer{{Peer: side.peer,
				PublicKey: "key-of-" + side.peer}}}}, true, map[string]any{v1alpha1.LabelGateway: ""})
	}

	p.mustRun(t, "peer", "--remote-context", "cloud", "--endpoint", "192.0.2.1:51820")
	if code, _, errs := p.run(t, "doctor", "--remote-context", "cloud"); code != exitFailed ||
		!strings.Contains(errs, "node spillway-cloud (cloud) is not Ready") {
		t.Errorf("doctor accepts a virtual node that is not Ready: exit %d\n%s", code, errs)
	}

	p.Home.PutYAML(t, "/api/v1/nodes/spillway-cloud", `{metadata: {name: spillway-cloud, labels: {spillway.dev/peer: cloud}},
  status: {conditions: [{type: Ready, status: "True"}]}}`)
	out := p.mustRun(t, "doctor", "--remote-context", "cloud")
	if !strings.Contains(out, "All checked hops work.") || !strings.Contains(out, "✓ agents                 2 nodes responded") {
		t.Errorf("doctor output:\n%s", out)
	}

	p.Home.ReportToken = "a-token-of-home" // home's agents require a token; cloud's behave like an older version
	if out := p.mustRun(t, "doctor", "--remote-context", "cloud"); !strings.Contains(out, "✓ agents                 2 nodes responded") {
		t.Errorf("doctor does not get reports with a token:\n%s", out)
	}

	p.Home.Deny("create token")
	if _, _, errs := p.run(t, "doctor", "--remote-context", "cloud"); !strings.Contains(errs,
		"permission to create serviceaccounts/token for spillway-report in namespace spillway-node") {
		t.Errorf("doctor does not name the missing permission:\n%s", errs)
	}

	p.Home.Deny()
	p.Cloud.Deny("get proxy")
	code, out, errs := p.run(t, "doctor", "cloud", "--remote-context", "cloud", "-o", "json")
	var d doctor.Diagnosis
	if err := json.Unmarshal([]byte(out), &d); err != nil {
		t.Fatal(err)
	}
	if code != exitFailed || d.OK || d.Failed == nil || d.Failed.Name != "agents" || !strings.Contains(errs, "user may not get proxy") {
		t.Errorf("exit %d: %+v\n%s", code, d.Failed, errs)
	}
}

func TestDoctor_NotPeered(t *testing.T) {
	p := newPair(t)
	code, _, errs := p.run(t, "doctor")
	if code != exitFailed || !strings.Contains(errs, "is not peered with any cluster") {
		t.Errorf("exit %d: %s", code, errs)
	}
}
