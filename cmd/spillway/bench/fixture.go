package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	NamespacePrefix = "spillway-bench-" // prefix of the temporary namespace
	benchPort       = 5201

	// cleanupTimeout limits the deletion of the temporary namespace, including its twins.
	cleanupTimeout = time.Minute
	// podLifetime ends the pods of a command that was killed.
	podLifetime = 15 * time.Minute
)

// Names of the server pods. The local one runs in this cluster, the remote one in the peer.
const (
	localServer  = "near-server"
	remoteServer = "far-server"
)

// Fixture is a temporary namespace, enabled for offloading, with pods that measure the network. Always call Cleanup,
// even if NewFixture failed.
type Fixture struct {
	home      *cluster.Cluster
	peering   *v1alpha1.Peering
	image     string
	steps     *console.Steps
	namespace string  // empty until it is created
	server    *Server // nil until StartServer succeeds
}

// errNoImage means that no workload in the cluster uses a spillwayd image.
var errNoImage = errors.New("no image")

// NewFixture creates the temporary namespace. An empty image defaults to the cluster's spillwayd image.
func NewFixture(ctx context.Context, c *cluster.Cluster, peering *v1alpha1.Peering, image string, s *console.Steps) (*Fixture, error) {
	f := &Fixture{home: c, peering: peering, image: image, steps: s}
	if f.image == "" {
		found, err := findImage(ctx, c)
		if err != nil {
			return f, err
		}
		f.image = found
	}

	created, err := c.Kube.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name: NamespacePrefix + fmt.Sprintf("%x", time.Now().UnixNano()&0xffffffff),
		Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled,
			cluster.LabelManagedBy: cluster.ManagedBy, v1alpha1.LabelBench: "network"},
	}}, metav1.CreateOptions{})
	if err != nil {
		return f, cluster.WrapError(c, "create a temporary namespace", err)
	}

	f.namespace = created.Name
	return f, nil
}

// findImage returns the spillwayd image that c runs, which includes netbench.
func findImage(ctx context.Context, c *cluster.Cluster) (string, error) {
	apps := c.Kube.AppsV1()
	deployments, err := apps.Deployments(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", cluster.WrapError(c, "list Deployments of "+v1alpha1.SystemNamespace, err)
	}

	daemonSets, err := apps.DaemonSets(v1alpha1.SystemNamespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", cluster.WrapError(c, "list DaemonSets of "+v1alpha1.SystemNamespace, err)
	}

	var specs []corev1.PodSpec
	for i := range deployments.Items {
		specs = append(specs, deployments.Items[i].Spec.Template.Spec)
	}

	for i := range daemonSets.Items {
		specs = append(specs, daemonSets.Items[i].Spec.Template.Spec)
	}

	for _, spec := range specs {
		for _, container := range spec.Containers {
			if strings.Contains(container.Image, "spillwayd") {
				return container.Image, nil
			}
		}
	}

	p := console.Problemf("Specify one with --image; its entry point must take the arguments of spillwayd, such as netbench serve.",
		"no Deployment or DaemonSet in namespace %s of %s uses a spillwayd image", v1alpha1.SystemNamespace, c.Title())
	p.Cause = errNoImage
	return "", p
}

// podOptions describes a netbench pod.
type podOptions struct {
	name   string
	args   []string // arguments of netbench
	remote bool     // whether the pod runs in the peer
	node   string   // required node; if empty, the pod prefers a node other than that of localServer

	pool          *corev1.Node // the virtual node of a remote pod; if nil, any of the peer
	extraLifetime time.Duration
}

func (f *Fixture) createPod(ctx context.Context, opts podOptions) error {
	pod := f.newPod(opts)
	_, err := f.home.Kube.CoreV1().Pods(f.namespace).Create(ctx, pod, metav1.CreateOptions{})
	return cluster.WrapError(f.home, fmt.Sprintf("create pod %s/%s", f.namespace, pod.Name), err)
}

// newPod returns a pod that satisfies the restricted Pod Security Standard.
func (f *Fixture) newPod(opts podOptions) *corev1.Pod {
	yes := true
	no := false
	user := int64(65532)
	deadline := int64((podLifetime + opts.extraLifetime).Seconds())
	grace := int64(1)
	labels := map[string]string{v1alpha1.LabelBench: opts.name, cluster.LabelManagedBy: cluster.ManagedBy}

	spec := corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyNever, ActiveDeadlineSeconds: &deadline, TerminationGracePeriodSeconds: &grace,
		AutomountServiceAccountToken: &no, EnableServiceLinks: &no,
		SecurityContext: &corev1.PodSecurityContext{RunAsNonRoot: &yes, RunAsUser: &user,
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}},
		Containers: []corev1.Container{{
			Name: "netbench", Image: f.image, Args: append([]string{"netbench"}, opts.args...),
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
			SecurityContext: &corev1.SecurityContext{AllowPrivilegeEscalation: &no,
				Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}},
		}},
		Affinity: &corev1.Affinity{},
	}

	switch {
	case opts.remote:
		spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: f.peering.Name}
		spec.Tolerations = []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}}
		if b := f.peering.Spec.Borrow; b != nil && len(b.Pools) > 1 {
			spec.Tolerations = append(spec.Tolerations, corev1.Toleration{Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists})
		}
		if opts.pool != nil {
			requirePool(&spec, opts.pool)
		}
	case opts.node != "":
		spec.Affinity.NodeAffinity = &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name",
				Operator: corev1.NodeSelectorOpIn, Values: []string{opts.node}}}}},
		}}
	default:
		spec.Affinity.PodAntiAffinity = &corev1.PodAntiAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{
			Weight: 100, PodAffinityTerm: corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname,
				LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelBench: localServer}}},
		}}}
	}

	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: opts.name, Namespace: f.namespace, Labels: labels}, Spec: spec}
}

// createService puts the local server behind a Service, because pods in the peer may only connect to endpoints of
// Services.
func (f *Fixture) createService(ctx context.Context) error {
	_, err := f.home.Kube.CoreV1().Services(f.namespace).Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: localServer, Namespace: f.namespace,
			Labels: map[string]string{cluster.LabelManagedBy: cluster.ManagedBy}},
		Spec: corev1.ServiceSpec{Selector: map[string]string{v1alpha1.LabelBench: localServer}, ClusterIP: corev1.ClusterIPNone,
			Ports: []corev1.ServicePort{{Port: benchPort}}},
	}, metav1.CreateOptions{})
	return cluster.WrapError(f.home, fmt.Sprintf("create Service %s/%s", f.namespace, localServer), err)
}

// waitForRunning waits until the pod is running with an IP, or has terminated.
func (f *Fixture) waitForRunning(ctx context.Context, name string) (*corev1.Pod, error) {
	return f.waitForPod(ctx, name, func(pod *corev1.Pod) bool {
		return (pod.Status.Phase == corev1.PodRunning && pod.Status.PodIP != "") || podstatus.IsTerminal(pod)
	})
}

// measure runs a client pod against address and returns its results and the pod. The results are passed in the
// termination message, because the logs of a pod in a peer may be unavailable.
func (f *Fixture) measure(ctx context.Context, opts podOptions, address netip.Addr) (netbench.Measurements, *corev1.Pod, error) {
	opts.args = append([]string{"run", "--target", netip.AddrPortFrom(address, benchPort).String(), "--message",
		corev1.TerminationMessagePathDefault},
		opts.args...)
	if err := f.createPod(ctx, opts); err != nil {
		return netbench.Measurements{}, nil, err
	}

	pod, err := f.waitForPod(ctx, opts.name, podstatus.IsTerminal)
	if err != nil {
		return netbench.Measurements{}, pod, err
	}

	message := ""
	for _, status := range pod.Status.ContainerStatuses {
		if status.State.Terminated != nil {
			message = strings.TrimSpace(status.State.Terminated.Message)
		}
	}

	var result netbench.Measurements
	if pod.Status.Phase != corev1.PodSucceeded || json.Unmarshal([]byte(message), &result) != nil {
		return netbench.Measurements{}, pod, console.Problemf("Check the tunnel: "+
			f.home.Flags.Spillway("doctor", f.peering.Name)+".", "pod %s on node %s returned no results: %s",
			opts.name, console.OrDash(pod.Spec.NodeName), console.OrDash(message))
	}
	return result, pod, nil
}

// waitForPod waits until done returns true. On a timeout, the error describes the pod's state.
func (f *Fixture) waitForPod(ctx context.Context, name string, done func(*corev1.Pod) bool) (*corev1.Pod, error) {
	var last *corev1.Pod
	err := cluster.WatchUntil(ctx, cluster.NamespacedPodSource(f.home, f.namespace), cluster.ByName(name),
		func(pods map[string]*corev1.Pod) bool {
			if pod := pods[f.namespace+"/"+name]; pod != nil {
				last = pod
				f.steps.Progress("pod %s is %s", name, describeStatus(pod))
				return done(pod) || podview.IsSimulated(pod)
			}
			return false
		})
	switch {
	case err == nil && podview.IsSimulated(last):
		return last, fmt.Errorf("pod %s is on %w", name, ErrSimulated)
	case err == nil:
		return last, nil
	case errors.Is(err, context.DeadlineExceeded) && last != nil:
		return last, console.Problemf("Fix the cause, or increase --timeout.", "timed out waiting for pod %s; it is %s",
			name, describeStatus(last))
	}

	return last, cluster.WrapError(f.home, "watch pod "+name, err)
}

// describeStatus returns the pod's phase and the reason why it is not progressing, if any.
func describeStatus(pod *corev1.Pod) string {
	text := string(pod.Status.Phase)
	if text == "" {
		text = string(corev1.PodPending)
	}

	for _, c := range pod.Status.Conditions {
		if c.Status == corev1.ConditionFalse && c.Message != "" && !podstatus.IsTerminal(pod) {
			return text + ": " + c.Message
		}
	}

	for _, status := range pod.Status.ContainerStatuses {
		if waiting := status.State.Waiting; waiting != nil && waiting.Reason != "" {
			return strings.TrimSuffix(text+": "+waiting.Reason+" "+waiting.Message, " ")
		}
	}
	return text
}

// Cleanup deletes the namespace and waits until it is gone, even if ctx is done.
func (f *Fixture) Cleanup(ctx context.Context) error {
	if f.namespace == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	command := f.home.Ref().Kubectl("delete namespace", f.namespace)
	// Delete the pods first, so that they terminate gracefully without waiting for the namespace controller.
	pods := f.home.Kube.CoreV1().Pods(f.namespace)
	if list, err := pods.List(ctx, metav1.ListOptions{}); err == nil {
		for i := range list.Items {
			// namespace deletion removes any pod that is left
			_ = pods.Delete(ctx, list.Items[i].Name, metav1.DeleteOptions{})
		}
	}

	err := f.home.Kube.CoreV1().Namespaces().Delete(ctx, f.namespace, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return console.Problemf("Delete it manually: "+command, "the temporary namespace %s could not be deleted: %s",
			f.namespace, cluster.StatusMessage(err))
	}

	err = cluster.WatchUntil(ctx, namespaceSource(f.home), cluster.ByName(f.namespace),
		func(found map[string]*corev1.Namespace) bool { return len(found) == 0 })
	if err != nil {
		return console.Problemf("It disappears once its pods have terminated. To check: "+f.home.Ref().Kubectl("get all -n", f.namespace),
			"the temporary namespace %s is still terminating", f.namespace)
	}
	return nil
}

func namespaceSource(c *cluster.Cluster) cluster.Source[*corev1.Namespace] {
	return cluster.NewSource[*corev1.Namespace](c.Kube.CoreV1().Namespaces())
}

func podIP(pod *corev1.Pod) (netip.Addr, error) {
	address, err := netip.ParseAddr(pod.Status.PodIP)
	if err != nil {
		return address, console.Problemf("Check the pod's events.",
			"pod %s/%s terminated before it could be measured (%s)", pod.Namespace, pod.Name, describeStatus(pod))
	}
	return address, nil
}

// aliasInPeer translates the IP of a local pod to the alias under which the peer reaches it.
func aliasInPeer(p *v1alpha1.Peering, local netip.Addr) netip.Addr {
	remote := peerings.RemoteNetwork(p)
	if remote == nil {
		return local
	}
	return peerings.Translate(remote.Aliases, local)
}
