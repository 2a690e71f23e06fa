//go:build linux

package main

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// TestScenarios runs the command with a kubeconfig, two contexts and a registry from which the nodes really pull.
func TestScenarios(t *testing.T) {
	framework.SkipUnlessRealNodes(t)
	if _, err := exec.LookPath("skopeo"); err != nil {
		t.Skipf("%v: .ci/install-tools installs it", err)
	}

	f := shared.Get(t)
	kubectl, err := lab.Binary(t.Context(), "kubectl", os.Stderr)
	check(t, err)
	tools := t.TempDir()
	check(t, os.Symlink(kubectl, filepath.Join(tools, "kubectl")))
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))

	// The namespace of another run must survive.
	_, err = f.home.Kube.CoreV1().Namespaces().Create(t.Context(),
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespacePrefix + "other-gates"}}, metav1.CreateOptions{})
	check(t, err)

	// A Migration may use every pool, and this lab has no autoscaler that would add a node to the empty one.
	const emptyPool = " spillway-cloud.elastic --context home"
	start(t, f.command(t.Context(), kubectl, "cordon"+emptyPool))(0)
	defer func() { start(t, f.command(t.Context(), kubectl, "uncordon"+emptyPool))(0) }()

	flags := "-context home -remote-context cloud -registry " + f.startRegistry(t)
	for _, test := range []struct {
		name, flags string
		interrupt   bool
		status      int
		want        []string
	}{
		{name: "Unconfirmed", status: 1, want: []string{"cost money", "give -yes"}},
		{name: "SwappedContexts", flags: "-yes -context cloud -remote-context home", status: 1, want: []string{"cloud does not borrow from home"}},
		{name: "UnknownContext", flags: "-yes -context none", status: 1, want: []string{`"none"`}},
		{name: "InvalidRegistry", flags: "-registry https://127.0.0.1", status: 1, want: []string{"is not valid"}},
		{name: "All", flags: "-yes", want: []string{
			"PASS: TestFidelity/env-from", "PASS: TestStatefulSet ", "PASS: TestNameCollisions", "PASS: TestReadinessGates",
			"PASS: TestKubelet/AtOnce/Exec", "PASS: TestStagedMigration", "PASS: TestStatefulSetMoves",
			"SKIP: TestFidelity/host-port", "SKIP: TestVolumes", "SKIP: TestKubelet/Unreachable", "SKIP: TestDrain",
		}},
		{name: "Interrupted", flags: "-yes -run TestStatefulSet", interrupt: true, status: 1, want: []string{"interrupted"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := f.namespaces(t)
			cmd := f.command(t.Context(), os.Args[0], flags+" "+test.flags)
			expect := start(t, cmd)
			if test.interrupt {
				framework.Eventually(t, 5*time.Minute, "a scenario starts", func(context.Context) error {
					if slices.Equal(before, f.namespaces(t)) {
						return errors.New("there is no new namespace")
					}
					return nil
				})
				check(t, cmd.Process.Signal(os.Interrupt))
			}

			expect(test.status, test.want...)
			if after := f.namespaces(t); !slices.Equal(before, after) {
				t.Errorf("the namespaces were %v, and are %v", before, after)
			}
		})
	}
}

// namespaces lists the namespaces of both clusters, except doctor's.
func (f *fixture) namespaces(t *testing.T) (names []string) {
	for _, c := range []*framework.ClusterClients{f.home, f.cloud} {
		list, err := c.Kube.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{})
		check(t, err)
		for _, ns := range list.Items {
			if !strings.HasPrefix(ns.Name, bench.NamespacePrefix) {
				names = append(names, c.Name()+"/"+ns.Name)
			}
		}
	}
	return names
}

// startRegistry serves one registry at the same loopback address on the host and in each node. The nodes get plain
// HTTP, which containerd accepts on loopback.
func (f *fixture) startRegistry(t *testing.T) string {
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)

	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Setenv("SSL_CERT_DIR", dir)

	address := server.Listener.Addr().String()
	for _, node := range []string{homeNode, gatewayNode, workerNode} {
		pid, err := f.RealNodes().PID(node)
		check(t, err)
		listener, err := listenIn(pid, address)
		check(t, err)

		inNode := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
		inNode.Start()
		t.Cleanup(inNode.Close)
	}
	return address
}

// listenIn listens in the network namespace of a process.
func listenIn(pid int, address string) (listener net.Listener, err error) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return nil, err
	}
	defer namespace.Close()

	// The thread must return to its namespace and live on, because the processes that it has started would die with it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer own.Close()

	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	listener, err = net.Listen("tcp", address)
	return listener, errors.Join(err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
}
