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

// podPage is how many pods are read at a time: a large cluster has some ten thousand.
const podPage = 500

// agentRequests is what an agent asks of its node. Later values win over earlier ones, such as those of the chart.
func agentRequests(all ...map[string]any) corev1.ResourceList {
	out := corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1")}
	for _, values := range all {
		node, _ := values["node"].(map[string]any)
		resources, _ := node["resources"].(map[string]any)
		requests, _ := resources["requests"].(map[string]any)
		for name, text := range requests {
			if amount, err := resource.ParseQuantity(fmt.Sprint(text)); err == nil { // the chart refuses others
				out[corev1.ResourceName(name)] = amount
			}
		}
	}
	return out
}

// signerOf is who signs the certificate of the kubelet APIs, as the last of these values says; empty: the user has one.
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
func (g *gathering) readPods(ctx context.Context) error {
	used := map[string]corev1.ResourceList{}
	podIPs := map[string][]netip.Addr{}
	for options := (metav1.ListOptions{Limit: podPage, FieldSelector: "spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed"}); ; {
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
			book(used[pod.Spec.NodeName], podresource.PodRequests(pod, podresource.PodResourcesOptions{}))
		}
		if options.Continue = list.Continue; options.Continue == "" {
			break
		}
	}
	g.note(func(f *facts) { f.used, f.podIPs = used, podIPs })
	return nil
}

// book adds what a pod requests, and the pod itself.
func book(used, requests corev1.ResourceList) {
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

// judgeRoom says on which nodes an agent finds no room. It displaces nobody, so it would wait.
func judgeRoom(f facts) console.Finding {
	const check = "room"
	if f.release != "" {
		return console.Pass(check, "the agents have theirs")
	}
	var full []string
	for _, node := range cluster.RealNodes(f.nodes) {
		if !hasRoom(node.Status.Allocatable, f.used[node.Name], f.agent) {
			full = append(full, node.Name)
		}
	}
	if len(full) == 0 {
		return console.Pass(check, "every node has room for an agent")
	}
	cpu, memory := f.agent[corev1.ResourceCPU], f.agent[corev1.ResourceMemory]
	return console.Warn(check, "Agents displace no pods: until there is room, pods there do not reach peers. Move some away, or have agents ask for less "+
		"(node.resources.requests).",
		"%s no room for an agent, which asks for %s of CPU and %s of memory: %s", has(len(full), "node"), cpu.String(), memory.String(), console.JoinMessages(full))
}

func has(n int, thing string) string {
	if n == 1 {
		return console.Plural(n, thing) + " has"
	}
	return console.Plural(n, thing) + " have"
}

// hasRoom says whether a node that can allocate so much takes a pod more. What it does not count has no bound.
func hasRoom(allocatable, used, pod corev1.ResourceList) bool {
	for name, wants := range pod {
		free, counted := allocatable[name]
		if !counted {
			continue
		}
		free.Sub(used[name])
		if free.Cmp(wants) < 0 {
			return false
		}
	}
	return true
}
