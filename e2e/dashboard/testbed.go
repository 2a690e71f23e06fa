//go:build linux

package dashboard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Home is the cluster that the dashboard shows, and Cloud its first peer.
	Home  = "home"
	Cloud = "cloud"
	// Timeout ends a wait that is stuck.
	Timeout = 2 * time.Minute
)

// Testbed is a lab whose first cluster is Home. The CLI reaches each cluster through its Link, and Clusters do not.
type Testbed struct {
	Lab      *lab.Lab
	Clusters map[string]*framework.ClusterClients
	programs string // the directory of spillway and spillwayd
}

// Start starts the clusters, without Spillway. The caller must call Lab.Down, unless Start returns an error.
func Start(ctx context.Context, o lab.Options) (*Testbed, error) {
	b := &Testbed{Clusters: map[string]*framework.ClusterClients{}}
	var err error
	if b.programs, err = lab.BuildSpillway(ctx, os.Stderr); err != nil {
		return nil, err
	}

	o.Progress = os.Stderr
	if b.Lab, err = lab.Up(ctx, o); err != nil {
		return nil, err
	}

	for _, c := range b.Lab.Clusters() {
		if b.Clusters[c.Name()], err = framework.NewClusterClients(ctx, c, "dashboard-test"); err != nil {
			return nil, errors.Join(err, b.Lab.Down(context.WithoutCancel(ctx)))
		}
	}
	return b, nil
}

// CLI returns the path of spillway.
func (b *Testbed) CLI() string { return filepath.Join(b.programs, "spillway") }

// StartSpillway runs Spillway in all clusters, and waits for their leaders.
func (b *Testbed) StartSpillway(ctx context.Context, o lab.SpillwayOptions) error {
	o.Binary = filepath.Join(b.programs, lab.Spillwayd)
	o.CLI = b.CLI()
	if err := b.Lab.StartSpillway(ctx, o); err != nil {
		return err
	}

	for _, c := range b.Clusters {
		if err := framework.WaitForLeader(ctx, c.Kube); err != nil {
			return err
		}
	}
	return nil
}

// Spillway runs the CLI against home, and returns its standard output, also if it fails.
func (b *Testbed) Spillway(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, b.CLI(), append(args, "--context", Home)...)
	var stderr strings.Builder
	cmd.Env = append(os.Environ(), "KUBECONFIG="+b.Lab.Kubeconfig())
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("spillway %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return out, err
}

// Server is a running `spillway dashboard`.
type Server struct {
	*lab.Proc
	URL string
}

// StartDashboard runs `spillway dashboard` for the context home of a kubeconfig. name must be unique in the lab.
func (b *Testbed) StartDashboard(ctx context.Context, name, kubeconfig string) (Server, error) {
	p, err := b.Lab.Start(ctx, lab.Process{Name: name, Path: b.CLI(),
		Args: []string{"dashboard", "--no-browser", "--context", Home}, Env: []string{"KUBECONFIG=" + kubeconfig}})
	if err != nil {
		return Server{}, err
	}
	url, err := waitForOutput(ctx, p, regexp.MustCompile(`(http://127\.0\.0\.1:\d+/[^/\s]+/)`))
	return Server{Proc: p, URL: url}, err
}

// waitForOutput waits until the log of a process matches pattern, and returns the first submatch.
func waitForOutput(ctx context.Context, p *lab.Proc, pattern *regexp.Regexp) (string, error) {
	var match []string
	err := framework.PollUntil(ctx, Timeout, func(context.Context) error {
		log, err := os.ReadFile(p.Log())
		match = pattern.FindStringSubmatch(string(log))
		if match == nil && err == nil {
			err = fmt.Errorf("%s has not printed %s, but: %s", p.Name(), pattern, log)
		}
		return err
	})
	if err != nil {
		return "", err
	}

	return match[1], nil
}

// Apply creates or updates the objects of YAML documents in a cluster.
func (b *Testbed) Apply(ctx context.Context, cluster string, documents ...string) error {
	return b.Clusters[cluster].Apply(ctx, []byte("---\n"+strings.Join(documents, "\n---\n")))
}

// PatchPeering applies a merge patch, written in YAML, to a Peering at home.
func (b *Testbed) PatchPeering(ctx context.Context, name, patch string) error {
	data, err := yaml.YAMLToJSON([]byte(patch))
	if err != nil {
		return err
	}
	_, err = b.Clusters[Home].Peerings.Patch(ctx, name, types.MergePatchType, data, metav1.PatchOptions{})
	return err
}

// Scale sets the replicas of a Deployment at home.
func (b *Testbed) Scale(ctx context.Context, namespace, name string, replicas int) error {
	_, err := b.Clusters[Home].Kube.AppsV1().Deployments(namespace).Patch(ctx, name, types.MergePatchType,
		fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas), metav1.PatchOptions{})
	return err
}

// CrashPod reports a container in CrashLoopBackOff and a Warning Event for a pod of an app, as a kubelet would. The pod
// is a twin on a simulated node of Cloud. CrashPod returns its name.
func (b *Testbed) CrashPod(ctx context.Context, app, statusMessage, eventMessage string) (string, error) {
	core := b.Clusters[Cloud].Kube.CoreV1()
	var twin *corev1.Pod
	err := framework.PollUntil(ctx, Timeout, func(ctx context.Context) error {
		list, err := core.Pods("").List(ctx, metav1.ListOptions{
			LabelSelector: v1alpha1.LabelOrigin + ",app=" + app, FieldSelector: "status.phase=Running",
		})
		if err != nil {
			return err
		}
		if len(list.Items) == 0 {
			return fmt.Errorf("no twin of %s is running", app)
		}

		twin = &list.Items[0]
		status := &twin.Status.ContainerStatuses[0]
		status.Ready = false
		status.RestartCount = 5
		status.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff", Message: statusMessage}}

		for i, c := range twin.Status.Conditions {
			if c.Type == corev1.PodReady || c.Type == corev1.ContainersReady {
				twin.Status.Conditions[i].Status = corev1.ConditionFalse
			}
		}

		_, err = core.Pods(twin.Namespace).UpdateStatus(ctx, twin, metav1.UpdateOptions{})
		return err
	})
	if err != nil {
		return "", err
	}

	_, err = core.Events(twin.Namespace).Create(ctx, &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{GenerateName: twin.Name + "."},
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: twin.Namespace, Name: twin.Name, UID: twin.UID},
		Type:           corev1.EventTypeWarning, Reason: "BackOff", Message: eventMessage, Source: corev1.EventSource{Component: "kubelet"},
		Count: 1, FirstTimestamp: metav1.Now(), LastTimestamp: metav1.Now(),
	}, metav1.CreateOptions{})
	return twin.Name, err
}

// Namespace returns the manifest of a namespace.
func Namespace(name string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s}}", name)
}

// Deployment returns the manifest of idle pods with the label app=name. resources is a list such as "cpu: 1, memory: 1Gi".
func Deployment(namespace, name string, replicas int, resources string) string {
	return fmt.Sprintf(`
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: %[1]s, name: %[2]s}
spec:
  replicas: %[3]d
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {app: %[2]s}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: %[4]q, imagePullPolicy: Never, args: [sleep], resources: {limits: {%[5]s}}}]`,
		namespace, name, replicas, realnode.AppImage, resources)
}

// BurstPolicy returns the manifest of an OffloadPolicy that lets the pods of an app overflow to Cloud.
func BurstPolicy(namespace, app string, after time.Duration) string {
	return fmt.Sprintf(`
apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {namespace: %[1]s, name: %[2]s}
spec: {podSelector: {matchLabels: {app: %[2]s}}, when: Burst, peers: [{name: %[3]s}], burst: {after: %[4]s}}`, namespace, app, Cloud, after)
}

// ExportedService returns the manifests of a Service for an app, and of its ServiceExport.
func ExportedService(namespace, app string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {namespace: %[1]s, name: %[2]s}
spec: {selector: {app: %[2]s}, ports: [{name: http, port: 80}]}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {namespace: %[1]s, name: %[2]s}`, namespace, app)
}
