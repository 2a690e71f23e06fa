//go:build linux

package pools

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func testRefusedBurst(s *scenario)   { testRefused(s, "when: Burst, burst: {after: 1s}") }
func testRefusedAllowed(s *scenario) { testRefused(s, "when: Allowed") }

// testRefused has pods that the provider would refuse, and that nothing would recreate. As on one cluster, they wait until
// home has capacity.
func testRefused(s *scenario, policy string) {
	at := s.lend(nodes{count: 1, cpu: 8})
	s.policy(policy)
	reasons := map[string]string{"build": "SYS_ADMIN", "step": "hostPath", "share": "inline network volume"}
	for app, spec := range map[string]string{
		"build": "", "step": "volumes: [{name: agent, hostPath: {path: /var/run/agent}}]",
		"share": "volumes: [{name: data, nfs: {server: files.example, path: /}}]", "plain": "",
	} {
		template := s.template(workload{name: app, cpu: 1, spec: spec})
		pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
		pod.Name = app
		if app == "build" {
			pod.Spec.Containers[0].SecurityContext = decode(&corev1.SecurityContext{}, "capabilities: {add: [SYS_ADMIN]}")
		}
		_, err := s.consumer.Kube.CoreV1().Pods(s.ns).Create(s.ctx, pod, metav1.CreateOptions{})
		s.must(err)
		s.deleteAtEnd(s.consumer, app, s.consumer.Kube.CoreV1().Pods(s.ns).Delete)
	}

	s.await("plain", counts{at.node: 1})
	for app, why := range reasons {
		s.awaitEvent(app, "NoPeerHasRoom", why)
		if out, _ := s.consumer.spillway(s.ctx, "explain", "pod/"+app, "-n", s.ns); !strings.Contains(out, "It would be refused") {
			s.Errorf("explain does not say that %s would be refused:\n%s", app, out)
		}
	}

	s.addNodes(s.home, nodes{count: 1, cpu: 4})
	for app := range reasons {
		s.await(app, counts{atHome: 1})
	}
}

func testMigrateOnePerHost(s *scenario) {
	s.addNodes(s.home, nodes{count: 3, cpu: 2})
	at := s.lend(nodes{count: 3, cpu: 2})
	s.deploy(workload{name: "quorum", pods: 3, cpu: 1, spec: `affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
		{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: quorum}}}]}}`})
	s.await("quorum", counts{atHome: 3})

	migrate := []string{"migrate", "deployment/quorum", "-n", s.ns, "--to", s.provider.Name(), "--steps", "100", "--soak", "1s"}
	s.scale("quorum", 4)
	if out, err := s.consumer.spillway(s.ctx, append(migrate, "--dry-run")...); err == nil || !strings.Contains(out, "shares 3 node(s)") {
		s.Errorf("four pods on three nodes: %s", out)
	}

	s.scale("quorum", 3)
	_, err := s.consumer.spillway(s.ctx, migrate...)
	s.must(err)
	s.await("quorum", counts{at.node: 3})
}
