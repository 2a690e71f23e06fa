//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// namespace and deployment identify the sample workload in the home cluster.
	namespace  = "shop"
	deployment = "web"

	// agentCPU is the CPU request of the agents. Where the kernel lacks WireGuard, a gateway's agent encrypts all traffic.
	// With the default request it gets no CPU for seconds while pods start on a saturated node.
	agentCPU = "700m"

	pollTimeout  = time.Minute // for each expected outcome
	pollInterval = 100 * time.Millisecond
)

// webManifest is a format string for the sample Deployment. Arguments: image, pull policy.
const webManifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 6
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      tolerations:                      # may leave the cluster
      - {key: spillway.dev/virtual-node, operator: Exists}
      topologySpreadConstraints:        # the same number on each node
      - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: DoNotSchedule,
         nodeTaintsPolicy: Honor, labelSelector: {matchLabels: {app: web}}}
      containers:
      - name: web
        image: %s
        imagePullPolicy: %s
        args: [serve]
        resources: {requests: {cpu: 10m, memory: 16Mi}}
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
`

func (d *demo) createClusters(ctx context.Context) error {
	title := "Two clusters, home and cloud"
	why := "Home stands for your own machines, cloud for those that you can borrow. They share nothing: each has its own API server,\n" +
		"etcd, scheduler, certificates and nodes."
	switch {
	case d.basicsShown:
		title = "The same two clusters, with real nodes"
		why = "Each node has its own kubelet, containerd and network. Pods are processes of this machine, and can talk to each other."
	case !d.realNodes:
		why += " One spillwayd runs for each."
	}

	d.out.heading(title, why)
	if err := d.startClusters(ctx); err != nil {
		return err
	}

	for _, c := range d.clusters {
		nodes, err := c.kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("list the nodes of %s: %w", c.name, err)
		}
		if len(nodes.Items) != nodesPerCluster {
			return fmt.Errorf("%s has %d nodes, not %d", c.name, len(nodes.Items), nodesPerCluster)
		}
	}

	d.out.ok("%d nodes of its own in each", nodesPerCluster)
	return nil
}

// install installs Spillway in both clusters if the nodes are real, and records the baseline inventory.
func (d *demo) install(ctx context.Context) error {
	if d.realNodes {
		d.out.heading("Install Spillway in both",
			"One command for each cluster: it checks the cluster, installs the Helm chart, and waits until everything works.\n"+
				"(The nodes already have the image. The options are for Services that clusters export to each other, and give the tunnel\n"+
				"its share of the CPUs, which all four nodes use.)")

		for _, name := range []string{home, cloud} {
			if err := d.runCommand(ctx, "spillway", "install", "--context", name, "--set", "services.enabled=true",
				"--edit-coredns", "--set", "node.resources.requests.cpu="+agentCPU); err != nil {
				return err
			}
		}

		if err := d.runCommand(ctx, "kubectl", "--context", home, "get", "pods", "-A", "-l",
			"app.kubernetes.io/name=spillway", "-o", "wide"); err != nil {
			return err
		}
		d.out.ok("Spillway runs in both")
	}

	for _, c := range d.clusters {
		var err error
		if c.before, err = d.stableInventory(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// stableInventory returns the inventory of a cluster once startup has finished: two consecutive inventories are equal,
// and no object is terminating, such as an old CoreDNS pod.
func (d *demo) stableInventory(ctx context.Context, c *cluster) (inventory, error) {
	var last inventory
	err := d.poll(ctx, func(ctx context.Context) (bool, error) {
		now, err := c.takeInventory(ctx)
		same := len(last.objects) > 0 && !now.hasTerminating && len(diffInventories(last, now)) == 0 && hasStartupObjects(now, d.realNodes)
		last = now
		return same, err
	})
	return last, err
}

// hasStartupObjects reports whether spillwayd has created the objects that it needs regardless of any peering.
func hasStartupObjects(now inventory, realNodes bool) bool {
	prefixes := []string{
		"leases spillway-system/spillwayd", "secrets spillway-system/" + v1alpha1.WebhookName,
		// for the kubelet API; the name has a random suffix, like those of mirrored EndpointSlices
		"certificatesigningrequests csr-",
	}

	if realNodes {
		prefixes = append(prefixes, "endpointslices spillway-system/"+v1alpha1.UsageService)
	}

	return !slices.ContainsFunc(prefixes, func(prefix string) bool {
		for name := range now.objects {
			if strings.HasPrefix(name, prefix) {
				return false
			}
		}
		return true
	})
}

func (d *demo) peer(ctx context.Context) error {
	d.out.heading("Peer them",
		"Home may now run pods in the cloud. The cloud gives home an account with rights in home's own namespaces there, and nothing else.\n"+
			"The host name lets the scheduler spread pods over the cloud as over any other node.")
	if err := d.runCommand(ctx, "spillway", "peer", "--context", home, "--remote-context", cloud, "--node-labels",
		"kubernetes.io/hostname=cloud"); err != nil {
		return err
	}
	d.out.ok("the cloud is a node at home now, with the free capacity of its real nodes")
	return d.runCommand(ctx, "kubectl", "--context", home, "get", "nodes",
		"-o=custom-columns=NAME:.metadata.name,CPU:.status.allocatable.cpu,MEMORY:.status.allocatable.memory,PODS:.status.allocatable.pods")
}

func (d *demo) deploy(ctx context.Context) error {
	d.out.heading("Run something: 6 pods",
		"An ordinary Deployment at home. A label on the namespace and a toleration let its pods leave. The normal scheduler then spreads\n"+
			"them evenly over all nodes, and the virtual node is one of them.")
	if err := d.runCommand(ctx, "kubectl", "--context", home, "create", "namespace", namespace); err != nil {
		return err
	}
	if err := d.runCommand(ctx, "kubectl", "--context", home, "label", "namespace", namespace, "spillway.dev/offload=enabled"); err != nil {
		return err
	}

	image, pull := d.appImage()
	text := fmt.Sprintf(webManifest, image, pull)
	if !d.basicsShown {
		for line := range strings.Lines(text) {
			d.out.line("     %s", d.out.dim(strings.TrimRight(line, "\n")))
		}
	}
	if err := d.runCommandWithInput(ctx, text, "kubectl", "--context", home, "apply", "-f", "-"); err != nil {
		return err
	}
	if err := d.expectSpread(ctx, 6); err != nil {
		return err
	}

	if !d.basicsShown {
		d.out.line("   It took %s from the start of make demo to this pod.", formatDuration(d.out.elapsed()))
	}
	return nil
}

func (d *demo) scaleUp(ctx context.Context) error {
	d.out.heading("Scale up to 9", "The usual command. The scheduler decides which cluster each new pod runs in.")
	if err := d.scale(ctx, 9); err != nil {
		return err
	}
	return d.expectSpread(ctx, 9)
}

func (d *demo) scaleDown(ctx context.Context) error {
	d.out.heading("Scale down to 6", "Each deleted pod disappears at home when its twin in the cloud has ended. No twin is left over.")
	if err := d.scale(ctx, 6); err != nil {
		return err
	}
	return d.expectReady(ctx, 6)
}

func (d *demo) scale(ctx context.Context, n int) error {
	return d.runCommand(ctx, "kubectl", "--context", home, "-n", namespace, "scale", "deployment/"+deployment,
		fmt.Sprintf("--replicas=%d", n))
}

// expectSpread is like expectReady, but also checks that the virtual node has as many pods as each other node.
func (d *demo) expectSpread(ctx context.Context, n int) error {
	if err := d.expectReady(ctx, n); err != nil {
		return err
	}
	all, err := d.listWebPods(ctx)
	if even := n / (nodesPerCluster + 1); err == nil && countOffloaded(all) != even {
		err = fmt.Errorf("the scheduler put %d pods on the virtual node, not %d", countOffloaded(all), even)
	}
	return err
}

// expectReady waits for n Ready pods, each running in exactly one cluster, and prints them.
func (d *demo) expectReady(ctx context.Context, n int) error {
	var all []podPair
	mismatch := errors.New("nothing was seen")
	err := d.poll(ctx, func(ctx context.Context) (bool, error) {
		found, err := d.listWebPods(ctx)
		if err != nil {
			return false, err
		}

		twins, err := d.listTwins(ctx)
		if err != nil {
			return false, err
		}

		all = found
		mismatch = checkPods(found, len(twins), n)
		return mismatch == nil, nil
	})
	if err != nil {
		d.printPods(all)
		return fmt.Errorf("there should be %d Ready pods, each running in one place, but %w (%w)", n, mismatch, err)
	}

	offloaded := countOffloaded(all)
	d.out.ok("%d pods Ready: %d on home's own nodes, %d in the cloud", n, n-offloaded, offloaded)
	d.printPods(all)
	return nil
}

// checkPods returns an error unless there are n pods, they and their twins are Ready, and there are no extra twins.
func checkPods(all []podPair, twins, n int) error {
	if len(all) != n {
		return fmt.Errorf("there are %d", len(all))
	}

	for _, w := range all {
		switch {
		case w.pod.Spec.NodeName == "":
			return fmt.Errorf("pod %s is on no node", w.pod.Name)
		case w.isOffloaded() && w.twin == nil:
			return fmt.Errorf("pod %s has no twin", w.pod.Name)
		case !isReady(&w.pod):
			return fmt.Errorf("pod %s is not Ready", w.pod.Name)
		case !isReady(w.running()):
			return fmt.Errorf("the twin of pod %s is not Ready", w.pod.Name)
		}
	}

	if offloaded := countOffloaded(all); offloaded != twins {
		return fmt.Errorf("%d pods have %d twins", offloaded, twins)
	}
	return nil
}

func countOffloaded(all []podPair) int {
	n := 0
	for _, w := range all {
		if w.isOffloaded() {
			n++
		}
	}
	return n
}

func (d *demo) heal(ctx context.Context) error {
	d.out.heading("Somebody deletes a pod in the cloud",
		"As on one cluster, the pod at home is deleted too, and its ReplicaSet replaces it.")
	all, err := d.listWebPods(ctx)
	if err != nil {
		return err
	}

	var victim podPair
	for _, w := range all {
		if w.isOffloaded() && w.twin != nil {
			victim = w
		}
	}

	if victim.twin == nil {
		return errors.New("there is no twin to delete")
	}
	if err := d.runCommand(ctx, "kubectl", "--context", cloud, "-n", victim.twin.Namespace, "delete", "pod", victim.twin.Name); err != nil {
		return err
	}

	err = d.poll(ctx, func(ctx context.Context) (bool, error) {
		found, err := d.listWebPods(ctx)
		return !slices.ContainsFunc(found, func(w podPair) bool { return w.pod.UID == victim.pod.UID }), err
	})
	if err != nil {
		return fmt.Errorf("pod %s at home was not deleted with its twin: %w", victim.pod.Name, err)
	}

	d.out.ok("pod %s is gone at home", victim.pod.Name)
	return d.expectReady(ctx, len(all))
}

func (d *demo) status(ctx context.Context) error {
	d.out.heading("Look at the peering", "Each cluster has its own view.")
	if err := d.runCommand(ctx, "spillway", "status", "--context", home); err != nil {
		return err
	}
	return d.runCommand(ctx, "spillway", "status", "--context", cloud)
}

func (d *demo) unpeer(ctx context.Context) error {
	d.out.heading("Unpeer",
		"The pods come home. Then Spillway removes everything that it created for the peering, in both clusters. Kubernetes waits 5 s\n"+
			"before it empties a namespace.")
	if err := d.runCommand(ctx, "spillway", "unpeer", cloud, "--context", home); err != nil {
		return err
	}
	if err := d.expectReady(ctx, 6); err != nil {
		return err
	}

	all, err := d.listWebPods(ctx)
	if err == nil && countOffloaded(all) > 0 {
		err = fmt.Errorf("%d pods are still bound to the virtual node", countOffloaded(all))
	}
	return err
}

func (d *demo) verifyCleanup(ctx context.Context) error {
	d.out.heading("Nothing is left",
		"The demo compares every object in both clusters with the state before peering. It leaves out Events, your own namespace shop,\n"+
			"and the keys and Leases of the gateways, which stay for the next peering.")
	for _, name := range []string{home, cloud} {
		c := d.clusters[name]
		now, err := d.waitForBaseline(ctx, c)
		if err != nil {
			return err
		}
		d.out.ok("%s: %d objects of %d kinds, the same as before", name, len(now.objects), now.kinds)
	}

	for _, query := range [][]string{
		{"kubectl", "--context", cloud, "get", "namespaces,clusterroles,clusterrolebindings", "-l", "spillway.dev/tenant"},
		{"kubectl", "--context", cloud, "get", "pods,configmaps,secrets", "-A", "-l", "spillway.dev/origin"},
		{"kubectl", "--context", home, "get", "nodes", "-l", "spillway.dev/peer"},
		{"kubectl", "--context", home, "get", "peerings"},
	} {
		if err := d.runCommand(ctx, query...); err != nil {
			return err
		}
	}

	return nil
}

// poll calls done until it returns true or an error, or pollTimeout expires.
func (d *demo) poll(ctx context.Context, done wait.ConditionWithContextFunc) error {
	err := wait.PollUntilContextTimeout(ctx, pollInterval, pollTimeout, true, done)
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("after waiting for %s", pollTimeout)
	}
	return err
}
