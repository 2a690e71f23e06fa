//go:build linux

package install

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestInviteAndJoin peers the clusters with commands whose kubeconfig has one cluster only. The provider's API server
// is first reached only through the tunnel, and then directly.
func TestInviteAndJoin(t *testing.T) {
	env := sharedEnv(t)
	env.ensurePeered(t)
	home := env.newAdmin(t, homeName)
	away := env.newAdmin(t, awayName)

	t.Run("ViaTunnel", func(t *testing.T) {
		env.unpeerBoth(t)
		env.joinViaTunnel(t, home, away)
		pods := env.startPodPair(t)
		before := env.credentialName(t)
		home.run(t, "", "rotate", awayName)
		if after := env.credentialName(t); after == before {
			t.Errorf("the credential is still %s", after)
		}
		env.startPod(t, pods.namespace, offloadedPod("rotated"))
		if framework.IsLong() {
			env.revokeAndUndo(t, away, pods)
		}
	})
	if framework.IsLong() {
		t.Run("SecondInvitation", func(t *testing.T) {
			env.unpeerBoth(t)
			env.joinWithSecondInvitation(t, home, away)
			env.startPodPair(t)
		})
	}
	t.Run("Direct", func(t *testing.T) {
		env.unpeerBoth(t)
		home.run(t, away.run(t, "", "invite", homeName), "join", "-")
		env.revokeAndUndo(t, away, env.startPodPair(t))
	})
	env.unpeerBoth(t) // the other tests expect the pod CIDRs that spillway peer accepts
}

// admin runs the CLI with a kubeconfig that has one cluster.
type admin struct{ program, kubeconfig string }

func (env *testEnv) newAdmin(t *testing.T, cluster string) admin {
	t.Helper()
	a := admin{filepath.Join(env.releaseDir, "spillway"), filepath.Join(t.TempDir(), "config")}
	config, err := clientcmd.LoadFromFile(env.lab.Kubeconfig())
	if err != nil {
		t.Fatal(err)
	}

	config.CurrentContext = cluster
	if err := errors.Join(clientcmdapi.MinifyConfig(config), clientcmd.WriteToFile(*config, a.kubeconfig)); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a admin) command(ctx context.Context, stdin string, args ...string) (cmd *exec.Cmd, stderr *bytes.Buffer) {
	cmd = exec.CommandContext(ctx, a.program, append(args, "--timeout", waitTimeout.String())...)
	stderr = &bytes.Buffer{}
	cmd.Env = append(os.Environ(), "KUBECONFIG="+a.kubeconfig)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = stderr
	return cmd, stderr
}

// run returns the stdout of a command, and fails the test on error.
func (a admin) run(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	cmd, stderr := a.command(t.Context(), stdin, args...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("spillway %v: %v\n%s%s", args, err, stderr, out)
	}
	t.Logf("spillway %v:\n%s", args, stderr)
	return string(out)
}

// startJoin starts join with an invitation that needs an answer. It returns the answer, and a function that waits for
// the command to exit.
func (a admin) startJoin(ctx context.Context, t *testing.T, invitation string) (answer string, wait func() error) {
	t.Helper()
	cmd, stderr := a.command(ctx, invitation, "join", "-")
	stdout, err := cmd.StdoutPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}

	lines := bufio.NewScanner(io.TeeReader(stdout, t.Output()))
	wait = sync.OnceValue(func() error {
		for lines.Scan() {
		}
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("join: %w\n%s", err, stderr)
		}
		return nil
	})
	t.Cleanup(func() { _ = wait() })

	for lines.Scan() {
		if strings.HasPrefix(lines.Text(), "spillway-answer.") {
			return lines.Text(), wait
		}
	}

	t.Fatalf("join printed no answer: %v", wait())
	return "", nil
}

// joinViaTunnel passes the invitation to home, and the answer back while join is waiting.
func (env *testEnv) joinViaTunnel(t *testing.T, home, away admin) {
	t.Helper()
	answer, wait := home.startJoin(t.Context(), t, away.run(t, "", "invite", homeName, "--api-via", "tunnel"))
	away.run(t, answer, "invite", homeName, "--answer", "-")
	if err := wait(); err != nil {
		t.Fatal(err)
	}
	p, err := env.home.Peerings.Get(t.Context(), awayName, metav1.GetOptions{})
	if err != nil || p.Spec.API.Via != v1alpha1.APIViaTunnel {
		t.Fatalf("home does not use the tunnel for the API server: %v", err)
	}
}

// joinWithSecondInvitation has the provider accept home's pod CIDR, so that the aliases differ from what home expects.
func (env *testEnv) joinWithSecondInvitation(t *testing.T, home, away admin) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	invite := []string{"invite", homeName, "--api-via", "tunnel"}
	answer, wait := home.startJoin(ctx, t, away.run(t, "", invite...))
	cmd, stderr := away.command(ctx, answer, "invite", homeName, "--answer", "-", "--accept-cidrs", env.home.PodCIDR())
	if err := cmd.Run(); err == nil || !strings.Contains(stderr.String(), "a new invitation has the right aliases") {
		t.Fatalf("invite --answer does not ask for a second invitation: %v\n%s", err, stderr)
	}

	cancel()
	_ = wait() // it was killed
	home.run(t, away.run(t, "", invite...), "join", "-")
}

// unpeerBoth removes the Peerings of both clusters, and logs those that exist if the test fails later.
func (env *testEnv) unpeerBoth(t *testing.T) {
	t.Helper()
	env.markUnpeered()
	env.spillway(t, "unpeer", awayName, "--context", homeName, "--remote-context", awayName, "--timeout", waitTimeout.String())
	t.Cleanup(func() {
		for _, s := range env.clusters() {
			if t.Failed() {
				out, err := env.command(context.Background(), env.kubectl, "--context", s.Name(), "get", "peerings", "-o", "yaml")
				t.Logf("the Peerings of %s (%v):\n%s", s.Name(), err, out)
			}
		}
	})
}

func (env *testEnv) credentialName(t *testing.T) string {
	t.Helper()
	p, err := env.away.Peerings.Get(t.Context(), homeName, metav1.GetOptions{})
	if err != nil || p.Status.Tenant == nil {
		t.Fatalf("the provider has no tenant: %v", err)
	}
	return p.Status.Tenant.RenewalSecretName
}

// podPair is the pod "asks" at home and the offloaded pod "web".
type podPair struct {
	namespace, remoteNamespace string
	webURL                     string // at home
}

// startPodPair starts both pods, and waits until each reaches the other.
func (env *testEnv) startPodPair(t *testing.T) podPair {
	t.Helper()
	ns := env.testNamespace(t, offloadLabels())
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "asks"}, Spec: corev1.ServiceSpec{
		Selector: map[string]string{"app": "asks"}, Ports: []corev1.ServicePort{{Port: 8080}},
	}}
	if _, err := env.home.Kube.CoreV1().Services(ns).Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}

	env.startPod(t, ns, appPod("asks", framework.NodeSelector(env.home.Nodes[0])))
	web := env.startPod(t, ns, offloadedPod("web"))
	pods := podPair{ns, env.remoteNamespace(t, ns), "http://" + net.JoinHostPort(web.Status.PodIP, "8080") + "/"}
	env.awaitBothDirections(t, pods)
	return pods
}

func (env *testEnv) awaitBothDirections(t *testing.T, pods podPair) {
	t.Helper()
	for _, direction := range env.directions(pods) {
		framework.Eventually(t, waitTimeout, "the pods reach each other", direction)
	}
}

// directions returns a request from each pod to the other. Each runs through the API server of the pod's own cluster.
func (env *testEnv) directions(pods podPair) []func(context.Context) error {
	request := func(cluster, namespace, from, to, url string) func(context.Context) error {
		return func(ctx context.Context) error {
			out, err := env.command(ctx, env.kubectl, "--context", cluster, "-n", namespace, "exec", from, "--", "/app", "get", url)
			if err == nil && !strings.Contains(out, to) {
				err = fmt.Errorf("the response to %s does not name %s: %s", from, to, out)
			}
			return err
		}
	}

	return []func(context.Context) error{
		request(homeName, pods.namespace, "asks", "web", pods.webURL),
		request(awayName, pods.remoteNamespace, "web", "asks", "http://asks:8080/"),
	}
}

// revokeAndUndo checks that the tunnel closes and opens again through commands at the provider alone, and that the
// offloaded pod is not restarted.
func (env *testEnv) revokeAndUndo(t *testing.T, away admin, pods podPair) {
	t.Helper()
	before := env.podIdentities(t, pods.namespace)
	away.run(t, "", "revoke", homeName)
	for _, direction := range env.directions(pods) {
		framework.Eventually(t, waitTimeout, "the tunnel is closed", func(ctx context.Context) error {
			if err := direction(ctx); err == nil || !strings.Contains(err.Error(), "command terminated with exit code") {
				return fmt.Errorf("want a request that fails in the pod, got error %v", err)
			}
			return nil
		})
	}

	framework.Eventually(t, waitTimeout, "home reports that the tunnel is down", func(ctx context.Context) error {
		p, err := env.home.Peerings.Get(ctx, awayName, metav1.GetOptions{})
		if err == nil && !meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionTunnelUp) {
			err = fmt.Errorf("the conditions are %v", p.Status.Conditions)
		}
		return err
	})

	if _, err := readyPod(t.Context(), env.away.Kube, pods.remoteNamespace, "web"); err != nil {
		t.Errorf("while access is revoked: %v", err)
	}

	away.run(t, "", "revoke", homeName, "--undo")
	env.awaitBothDirections(t, pods)
	env.startPod(t, pods.namespace, offloadedPod("restored"))
	after := env.podIdentities(t, pods.namespace)
	maps.DeleteFunc(after, func(name string, _ podIdentity) bool {
		_, existed := before[name]
		return !existed
	})
	if len(before) == 0 || !maps.Equal(before, after) {
		t.Errorf("the offloaded pods were %v and are %v", before, after)
	}
}
