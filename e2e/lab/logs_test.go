//go:build linux

package lab

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/internal/runtime/leader"
)

const controllerPodLog = "pods/" + SpillwayNamespace + "_spillway-controller-x_uid/controller/0.log"

// writeLabFile writes a file into the state directory of the lab "logs".
func writeLabFile(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(Dir("logs"), name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestCopyLogs(t *testing.T) {
	t.Setenv(rootEnv, t.TempDir())
	copies := map[string]string{
		"log/home-etcd.log": "home-etcd.log", "real/node-a/log/kubelet.log": "node-a/kubelet.log",
		"real/node-a/log/" + controllerPodLog: "node-a/" + controllerPodLog,
	}
	for from := range copies {
		writeLabFile(t, from, from)
	}

	dir := t.TempDir()
	if err := CopyLogs("logs", dir); err != nil {
		t.Fatal(err)
	}

	for from, to := range copies {
		if got, err := os.ReadFile(filepath.Join(dir, to)); err != nil || string(got) != from {
			t.Errorf("%s has %q, %v", to, got, err)
		}
	}
}

func TestStuckLeaders_InPods(t *testing.T) {
	t.Setenv(rootEnv, t.TempDir())
	l := &Lab{opts: Options{Name: "logs"}}
	const prefix = "2026-01-02T03:04:05Z stderr F "
	writeLabFile(t, "real/node-a/log/"+controllerPodLog, prefix+"leading\n")
	if err := l.stuckLeaders(nil); err != nil {
		t.Error(err)
	}

	writeLabFile(t, "real/node-b/log/"+controllerPodLog,
		prefix+`{"goroutines":"goroutine profile: total 1\nblocked.go:7"}`+"\n"+prefix+"spillwayd: "+leader.ErrStuck.Error()+"\n")
	if err := l.stuckLeaders(nil); !errors.Is(err, leader.ErrStuck) || !strings.Contains(err.Error(), "\nblocked.go:7") {
		t.Errorf("got %v, want the stuck leader with its goroutines", err)
	}
}
