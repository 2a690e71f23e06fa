//go:build linux

package fuzz

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// probe returns a valid liveness or startup probe.
func (b *podBuilder) probe() corev1.Probe {
	g := b.generator
	p := corev1.Probe{
		InitialDelaySeconds: g.Int32N(9), TimeoutSeconds: g.Int32N(9), PeriodSeconds: g.Int32N(9),
		SuccessThreshold: g.Int32N(2), FailureThreshold: g.Int32N(9),
		TerminationGracePeriodSeconds: maybe(g, 30, func() int64 { return int64(g.between(1, 60)) }),
	}

	p.ProbeHandler = oneOf(g,
		func(h *corev1.ProbeHandler) { h.Exec = g.exec() },
		func(h *corev1.ProbeHandler) { h.HTTPGet = g.httpGet() },
		func(h *corev1.ProbeHandler) {
			h.TCPSocket = &corev1.TCPSocketAction{Port: g.portOrName(), Host: pick(g, "", "127.0.0.1")}
		},
		func(h *corev1.ProbeHandler) {
			h.GRPC = &corev1.GRPCAction{Port: 9090, Service: maybe(g, 50, func() string { return pick(g, "", "health") })}
		},
	)
	return p
}

// hook returns a postStart or preStop handler. A sleep never exceeds the pod's grace period.
func (b *podBuilder) hook() corev1.LifecycleHandler {
	g := b.generator
	return oneOf(g,
		func(h *corev1.LifecycleHandler) { h.Exec = g.exec() },
		func(h *corev1.LifecycleHandler) { h.HTTPGet = g.httpGet() },
		func(h *corev1.LifecycleHandler) {
			h.TCPSocket = &corev1.TCPSocketAction{Port: g.portOrName(), Host: pick(g, "", "127.0.0.1")}
		},
		func(h *corev1.LifecycleHandler) {
			h.Exec = g.exec()
			if b.grace >= 0 {
				h.Exec = nil
				h.Sleep = &corev1.SleepAction{Seconds: g.Int64N(b.grace + 1)}
			}
		},
	)
}

func (g *generator) exec() *corev1.ExecAction {
	return &corev1.ExecAction{Command: []string{"/bin/sh", "-c", g.text()}}
}

func (g *generator) httpGet() *corev1.HTTPGetAction {
	return &corev1.HTTPGetAction{Path: pick(g, "", "/healthz?x=1"), Port: g.portOrName(),
		Host: pick(g, "", "example.com"), Scheme: pick(g, "", corev1.URISchemeHTTP, corev1.URISchemeHTTPS),
		HTTPHeaders: some(g, 2, func() corev1.HTTPHeader { return corev1.HTTPHeader{Name: "X-Probe", Value: g.text()} })}
}

func (g *generator) portOrName() intstr.IntOrString {
	return pick(g, intstr.FromInt32(8080), intstr.FromString("http"))
}
