//go:build linux

package kubelet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// testLogStore checks that a log store at home holds exactly what kubectl logs shows for an offloaded pod, under home's
// names. That includes both runs of a restarted container, and must survive restarts of the collector and the store.
func (f *fixture) testLogStore(t *testing.T) {
	path, err := lab.Binary(t.Context(), lab.VictoriaLogs, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	programs, err := lab.BuildSpillway(t.Context(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	address := freeAddress(t)
	target := "http://" + address + "/insert/opentelemetry/v1/logs"
	kubeconfig, remove := f.collectorAccount(t, target)
	defer remove()
	store := f.startProcess(t, lab.VictoriaLogs, path, "-httpListenAddr", address, "-storageDataPath", t.TempDir())
	defer stopProcess(t, store)
	collector := f.startProcess(t, "collector", filepath.Join(programs, lab.Spillwayd), "logs", "--kubeconfig", kubeconfig, "--url", target)
	defer stopProcess(t, collector)

	const lines = 200
	args := []string{"see", "to:-"}
	for i := range lines {
		args = append(args, fmt.Sprintf("env:N%03d", i))
	}
	c := container("main", append(args, "flush", "first:/data/x:3", "stay")...)
	c.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	p := pod("counts", c, container("side", "fill", "2000"))
	p.Spec.InitContainers = []corev1.Container{container("first", "log", "3")}
	p.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
	p.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
	if _, err := f.Home.CoreV1().Pods(namespace).Create(t.Context(), p, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	storeMatches := func(ctx context.Context) error {
		want, err := f.podLogs(ctx, lines)
		if err != nil {
			return err
		}
		got, err := storedLogs(ctx, address, "counts")
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			return fmt.Errorf("%w: -kubectl logs +store:\n%.3000s", err, diff)
		}
		return nil
	}
	framework.Eventually(t, 2*waitTimeout, "the store has what kubectl logs shows", storeMatches)

	for _, p := range []*lab.Proc{collector, store} {
		stopProcess(t, p)
		if err := p.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	before := time.Now()
	framework.Eventually(t, 2*waitTimeout, "new lines arrive", func(ctx context.Context) error {
		ticks, err := storedLogs(ctx, address, "talker")
		if err == nil && !slices.ContainsFunc(ticks, func(l string) bool {
			stamp, _, _ := strings.Cut(strings.TrimPrefix(l, "ticks "), " ")
			at, err := time.Parse(time.RFC3339Nano, stamp)
			return err == nil && at.After(before)
		}) {
			err = errors.New("no new line")
		}
		return err
	})
	if err := storeMatches(t.Context()); err != nil {
		t.Errorf("after a restart of both: %v", err)
	}
}

// podLogs returns the sorted, timestamped log lines of all containers and runs of the pod "counts".
func (f *fixture) podLogs(ctx context.Context, lines int) ([]string, error) {
	var all []string
	for _, o := range []corev1.PodLogOptions{{Container: "main", Previous: true}, {Container: "main"},
		{Container: "side"}, {Container: "first"}} {
		o.Timestamps = true
		text, err := f.home.log(ctx, "counts", &o)
		if err != nil {
			return nil, err
		}
		if n := strings.Count(text, "\n"); o.Container == "main" && n != lines {
			return nil, fmt.Errorf("a run of main has written %d lines of %d", n, lines)
		}

		for line := range strings.Lines(text) {
			all = append(all, o.Container+" "+strings.TrimSuffix(line, "\n"))
		}
	}

	slices.Sort(all)
	return all, nil
}

// storedLogs returns the store's lines for a pod at home, in the format of podLogs.
func storedLogs(ctx context.Context, address, pod string) ([]string, error) {
	query := url.Values{"query": {fmt.Sprintf(`{k8s.namespace.name=%q,k8s.pod.name=%q,k8s.node.name=%q}`, namespace,
		pod, framework.VirtualNode)}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/select/logsql/query?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the store returned %s", response.Status)
	}

	var all []string
	for in := json.NewDecoder(response.Body); ; {
		var l struct {
			Text      string    `json:"_msg"`
			At        time.Time `json:"_time"`
			Container string    `json:"k8s.container.name"`
		}

		if err := in.Decode(&l); errors.Is(err, io.EOF) {
			slices.Sort(all)
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, l.Container+" "+l.At.UTC().Format("2006-01-02T15:04:05.000000000Z07:00")+" "+l.Text)
	}
}

// collectorAccount applies the chart's objects for the log collector, except its Deployment, and returns a kubeconfig
// for its ServiceAccount. The caller must call remove.
func (f *fixture) collectorAccount(t *testing.T, target string) (kubeconfig string, remove func()) {
	t.Helper()
	all, err := charts.Render(map[string]any{"logs": map[string]any{"enabled": true, "url": target}}, charts.RenderOptions{})
	if err != nil {
		t.Fatal(err)
	}

	all = slices.DeleteFunc(all, func(m charts.Manifest) bool {
		return !strings.Contains(m.Text, "app.kubernetes.io/component: logs") || m.Kind == "Deployment"
	})
	remove = f.applyManifests(t, all)

	token, err := f.Home.CoreV1().ServiceAccounts(lab.SpillwayNamespace).CreateToken(t.Context(), "spillway-logs",
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	config := rest.AnonymousClientConfig(f.home.config)
	config.BearerToken = token.Status.Token
	kubeconfig = filepath.Join(t.TempDir(), "kubeconfig")
	if err := writeKubeconfig(config, kubeconfig); err != nil {
		t.Fatal(err)
	}
	return kubeconfig, remove
}

// applyManifests applies chart manifests at home. The caller must call remove.
func (f *fixture) applyManifests(t *testing.T, all []charts.Manifest) (remove func()) {
	t.Helper()
	apply := func(args ...string) error {
		cmd := f.kubectl(t, f.home, append(args, "-n", lab.SpillwayNamespace, "-f", "-")...)
		cmd.Stdin = bytes.NewReader(charts.Join(all))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("kubectl %v: %w\n%s", args, err, out)
		}
		return nil
	}

	if err := apply("apply"); err != nil {
		t.Fatal(err)
	}

	return func() {
		if err := apply("delete", "--ignore-not-found"); err != nil {
			t.Error(err)
		}
	}
}

// startProcess starts a program in the lab, outside the clusters.
func (f *fixture) startProcess(t *testing.T, name, path string, args ...string) *lab.Proc {
	t.Helper()
	p, err := f.Lab.Start(t.Context(), lab.Process{Name: name, Path: path, Args: args})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// stopProcess stops a process gracefully.
func stopProcess(t *testing.T, p *lab.Proc) {
	t.Helper()
	if err := p.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if t.Failed() {
		t.Logf("the log of %s is %s", p.Name(), p.Log())
	}
}

// freeAddress returns a loopback address that is currently unused.
func freeAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}
