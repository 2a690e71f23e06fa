//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// cart is the Deployment that bursts and migrates. nightWork is the Deployment that fills the home cluster.
	cart      = "cart"
	nightWork = "night-work"
	cartPods  = 10

	// cartCPU is the CPU request of a cart pod. freeCPUPerNode is the CPU that nightWork leaves free on home's fullest
	// node. Both are in millicores.
	cartCPU        = 100
	freeCPUPerNode = 2*cartCPU + cartCPU/2
)

// peakManifest is a format string for the OffloadPolicy, the Deployment and its Service. Arguments: replicas, image,
// pull policy, millicores.
const peakManifest = `apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {name: burst, namespace: shop}
spec:
  podSelector: {matchLabels: {app: cart}}
  when: Burst                           # home first
  peers: [{name: cloud}]
  burst:
    after: 3s                           # without room
    comeHome: {stabilization: 5s}       # with room
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart, namespace: shop}
spec:
  replicas: %d
  selector: {matchLabels: {app: cart}}
  template:
    metadata: {labels: {app: cart}}
    spec:
      terminationGracePeriodSeconds: 15
      containers:
      - name: cart
        image: %s
        imagePullPolicy: %s
        args: [serve]
        env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        resources: {requests: {cpu: %dm}}
        readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 8}}}   # until nobody is sent to it any more
---
apiVersion: v1
kind: Service
metadata: {name: cart, namespace: shop}
spec:
  selector: {app: cart}
  ports: [{port: 80, targetPort: 8080}]
`

// nightManifest fills the home cluster with one pod per node. It takes the same arguments as peakManifest.
const nightManifest = `apiVersion: apps/v1
kind: Deployment
metadata: {name: night-work, namespace: shop}
spec:
  replicas: %d
  selector: {matchLabels: {app: night-work}}
  template:
    metadata: {labels: {app: night-work}}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - {topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: DoNotSchedule,
         nodeTaintsPolicy: Honor, labelSelector: {matchLabels: {app: night-work}}}
      containers:
      - name: work
        image: %s
        imagePullPolicy: %s
        args: [sleep]
        resources: {requests: {cpu: %dm}}
`

// appImage returns the image and pull policy of the demo's pods. A simulated kubelet never pulls.
func (d *demo) appImage() (image, pull string) {
	if d.realNodes {
		return realnode.AppImage, "Never"
	}
	return realnode.AppImage, "IfNotPresent"
}

// burst fills the home cluster and then creates more pods than fit.
func (d *demo) burst(ctx context.Context) error {
	d.out.heading("A peak, when home is full",
		fmt.Sprintf("Some night work fills home, and then the shop needs %d carts. A policy says: run at home first, and in the cloud if there is\n"+
			"no room for 3 s. The Deployment itself needs no changes.", cartPods))
	free, err := d.freeHomeCPU(ctx)
	if err != nil {
		return err
	}

	image, pull := d.appImage()
	night := fmt.Sprintf(nightManifest, nodesPerCluster, image, pull, slices.Min(slices.Collect(maps.Values(free)))-freeCPUPerNode)
	if err := d.runCommandWithInput(ctx, night, "kubectl", "--context", home, "apply", "-f", "-"); err != nil {
		return err
	}
	if err := d.expectPlacement(ctx, nightWork, nodesPerCluster, 0); err != nil {
		return err
	}
	if free, err = d.freeHomeCPU(ctx); err != nil {
		return err
	}

	fit := cartCapacity(free)
	if fit >= cartPods {
		return fmt.Errorf("home should be nearly full, but has capacity for %d carts: %v millicores are free", fit, free)
	}

	d.out.ok("home has room for %d carts", fit)
	text := fmt.Sprintf(peakManifest, cartPods, image, pull, cartCPU)
	for line := range strings.Lines(text) {
		d.out.line("     %s", d.out.dim(strings.TrimRight(line, "\n")))
	}

	if err := d.runCommandWithInput(ctx, text, "kubectl", "--context", home, "apply", "-f", "-"); err != nil {
		return err
	}
	if err := d.expectPlacement(ctx, cart, fit, cartPods-fit); err != nil {
		return err
	}
	if err := d.showPlacementReason(ctx); err != nil {
		return err
	}
	return d.showCost(ctx)
}

// pricesPatch is a merge patch for the Peering cloud.
const pricesPatch = `{"spec":{"borrow":{"prices":{"currency":"USD","cpuHour":"0.04","gibHour":"0.005"}}}}`

// showCost sets the cloud's prices, and prints what the pods there cost.
func (d *demo) showCost(ctx context.Context) error {
	d.out.line("   With the cloud's prices in the Peering, Spillway also says what the peak costs.")
	if err := d.runCommand(ctx, "kubectl", "--context", home, "patch", "peering", cloud, "--type=merge", "-p", pricesPatch); err != nil {
		return err
	}
	return d.runCommand(ctx, "spillway", "cost", "--context", home)
}

// showPlacementReason prints the placement annotation of one offloaded pod.
func (d *demo) showPlacementReason(ctx context.Context) error {
	all, err := d.listPods(ctx, cart)
	if err != nil {
		return err
	}

	for _, w := range all {
		if reason := w.pod.Annotations[v1alpha1.AnnotationPlacement]; w.isOffloaded() && reason != "" {
			d.out.line("   Why is %s there? %s", w.pod.Name, reason)
			return nil
		}
	}
	return errors.New("no pod in the cloud has a placement reason")
}

// comeHome scales nightWork to zero and waits for the cart pods to return.
func (d *demo) comeHome(ctx context.Context) error {
	d.out.heading("The peak is over",
		"The night work ends. After 5 s with enough room the carts come home, a few at a time: a new pod starts at home first, and the\n"+
			"old one ends when it is Ready.")
	if err := d.runCommand(ctx, "kubectl", "--context", home, "-n", namespace, "scale", "deployment/"+nightWork,
		"--replicas=0"); err != nil {
		return err
	}
	if err := d.expectPlacement(ctx, cart, cartPods, 0); err != nil {
		return err
	}

	return d.runCommand(ctx, "kubectl", "--context", home, "-n", namespace, "delete", "deployment/"+nightWork, "offloadpolicy/burst")
}

// expectPlacement waits until a Deployment has exactly the given numbers of pods in home and cloud, all Ready.
func (d *demo) expectPlacement(ctx context.Context, name string, inHome, inCloud int) error {
	var all []podPair
	mismatch := errors.New("nothing was seen")
	err := d.poll(ctx, func(ctx context.Context) (bool, error) {
		found, err := d.listPods(ctx, name)
		if err != nil {
			return false, err
		}

		all = found
		mismatch = checkPods(found, countOffloaded(found), inHome+inCloud)
		if mismatch == nil && countOffloaded(found) != inCloud {
			mismatch = fmt.Errorf("%d are in the cloud", countOffloaded(found))
		}
		return mismatch == nil, nil
	})
	if err != nil {
		d.printPods(all)
		return fmt.Errorf("%s should have %d Ready pods at home and %d in the cloud, but %w (%w)", name, inHome, inCloud, mismatch, err)
	}

	d.out.ok("%s: %d pods Ready: %d on home's own nodes, %d in the cloud", name, inHome+inCloud, inHome, inCloud)
	return nil
}

// freeHomeCPU returns the unrequested millicores of each physical node in home.
func (d *demo) freeHomeCPU(ctx context.Context) (map[string]int64, error) {
	kube := d.clusters[home].kube
	nodes, err := kube.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer})
	if err != nil {
		return nil, fmt.Errorf("list the nodes of home: %w", err)
	}

	pods, err := kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the pods of home: %w", err)
	}

	free := map[string]int64{}
	for _, n := range nodes.Items {
		free[n.Name] = n.Status.Allocatable.Cpu().MilliValue()
	}

	for _, p := range pods.Items {
		if _, isLocal := free[p.Spec.NodeName]; !isLocal || podstatus.IsTerminal(&p) {
			continue
		}
		for _, c := range p.Spec.Containers {
			free[p.Spec.NodeName] -= c.Resources.Requests.Cpu().MilliValue()
		}
	}

	return free, nil
}

// cartCapacity returns how many cart pods fit into the given free millicores per node.
func cartCapacity(free map[string]int64) int {
	n := 0
	for _, f := range free {
		n += int(max(0, f) / cartCPU)
	}
	return n
}
