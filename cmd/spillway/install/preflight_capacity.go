package install

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// podPageSize limits each list request: a large cluster has tens of thousands of pods.
const podPageSize = 500

// agentRequests returns the resource requests of an agent pod. Later values override earlier ones.
func agentRequests(all ...map[string]any) corev1.ResourceList {
	out := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1")}
	for _, values := range all {
		node, _ := values["node"].(map[string]any)
		resources, _ := node["resources"].(map[string]any)
		requests, _ := resources["requests"].(map[string]any)
		for name, text := range requests {
			// the chart's schema rejects invalid quantities
			if amount, err := resource.ParseQuantity(fmt.Sprint(text)); err == nil {
				out[corev1.ResourceName(name)] = amount
			}
		}
	}

	return out
}

// signerOf returns the signer of the kubelet API certificate, or "" if the user supplies the certificate. Later values
// override earlier ones.
func signerOf(all ...map[string]any) (signer string) {
	for _, values := range all {
		controller, _ := values["controller"].(map[string]any)
		kubelet, _ := controller["kubelet"].(map[string]any)
		if named, ok := kubelet["signer"].(string); ok {
			signer = named
		}
		args, _ := controller["extraArgs"].([]any)
		if strings.Contains(fmt.Sprint(args...), "--kubelet-cert-file") {
			return ""
		}
	}

	return signer
}

// readPods collects the requests and the IPs of the pods on each node.
func (g *collector) readPods(ctx context.Context) error {
	used := map[string]corev1.ResourceList{}
	podIPs := map[string][]netip.Addr{}
	for options := (metav1.ListOptions{Limit: podPageSize,
		FieldSelector: "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed"}); ; {
		list, err := g.cluster.Kube.CoreV1().Pods(metav1.NamespaceAll).List(ctx, options)
		if err != nil {
			return err
		}

		for i := range list.Items {
			pod := &list.Items[i]
			g.finder.SetPod(pod.UID, pod)
			for _, ip := range pod.Status.PodIPs {
				if addr, err := netip.ParseAddr(ip.IP); err == nil && !pod.Spec.HostNetwork {
					podIPs[pod.Spec.NodeName] = append(podIPs[pod.Spec.NodeName], addr)
				}
			}

			if used[pod.Spec.NodeName] == nil {
				used[pod.Spec.NodeName] = corev1.ResourceList{}
			}
			addPodRequests(used[pod.Spec.NodeName], podresource.PodRequests(pod, podresource.PodResourcesOptions{}))
		}

		options.Continue = list.Continue
		if options.Continue == "" {
			break
		}
	}

	g.update(func(f *clusterState) {
		f.requested = used
		f.podIPs = podIPs
	})
	return nil
}

// addPodRequests adds a pod's requests to used and counts the pod.
func addPodRequests(used, requests corev1.ResourceList) {
	one := resource.MustParse("1")
	for name, amount := range requests {
		sum := used[name]
		sum.Add(amount)
		used[name] = sum
	}
	pods := used[corev1.ResourcePods]
	pods.Add(one)
	used[corev1.ResourcePods] = pods
}

// checkCapacity warns about nodes without capacity for an agent. Agents do not preempt, so the pod would stay Pending.
func checkCapacity(f clusterState) console.Finding {
	const check = "room"
	if f.releaseStatus != "" {
		return console.Pass(check, "the agents are already installed")
	}

	var full []string
	for _, node := range cluster.RealNodes(f.nodes) {
		if !podFits(node.Status.Allocatable, f.requested[node.Name], f.agentRequests) {
			full = append(full, node.Name)
		}
	}

	if len(full) == 0 {
		return console.Pass(check, "every node has capacity for an agent")
	}

	cpu := f.agentRequests[corev1.ResourceCPU]
	memory := f.agentRequests[corev1.ResourceMemory]
	return console.Warn(check, "Agents do not preempt pods, and without an agent a node's pods cannot reach peers. Free some capacity, or lower the agents' requests "+
		"(node.resources.requests).",
		"%s no capacity for an agent, which requests %s of CPU and %s of memory: %s", countWithVerb(len(full), "node"),
		cpu.String(), memory.String(), console.JoinMessages(full))
}

func countWithVerb(n int, noun string) string {
	if n == 1 {
		return console.Plural(n, noun) + " has"
	}
	return console.Plural(n, noun) + " have"
}

// podFits reports whether a node has capacity for a pod's requests. A resource that is missing from allocatable is
// unlimited.
func podFits(allocatable, used, pod corev1.ResourceList) bool {
	for name, request := range pod {
		free, counted := allocatable[name]
		if !counted {
			continue
		}
		free.Sub(used[name])
		if free.Cmp(request) < 0 {
			return false
		}
	}

	return true
}
