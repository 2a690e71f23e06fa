//go:build linux

package fuzz

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Objects that exist in the test cluster and that the pods refer to. The namespace names must not occur in any other
// generated string.
const (
	homeNamespace   = "fuzz-home"
	tenantNamespace = "fuzz-tenant"
	accountName     = "fuzz-account"
	priorityClass   = "fuzz-priority"
	priorityValue   = 1000
	runtimeClass    = "fuzz-runtime"
	overheadCPU     = "10m"
)

// podBuilder holds the choices that several parts of one pod must agree on.
type podBuilder struct {
	*generator
	windows            bool
	hostProcess        bool // of all containers; windows only
	hostNetwork        bool
	userNamespace      bool // hostUsers: false
	appArmorAnnotation bool // use the deprecated annotation instead of the field
	grace              int64
	restart            corev1.RestartPolicy
	os                 *corev1.PodOS
	resourceClaims     []string
	volumes            []corev1.Volume
}

// newPod returns pod i of a seed. The pod is valid, and has only fields that a user would set.
func newPod(seed, i uint64) *corev1.Pod {
	b := newPodBuilder(newGenerator(seed, i))
	pod := &corev1.Pod{ObjectMeta: b.meta()}
	spec := &pod.Spec
	spec.Volumes = b.volumes

	spec.Containers = []corev1.Container{b.mainContainer("main")}
	for _, name := range some(b.generator, 3, func() string { return b.name(pick(b.generator, "more", strings.Repeat("m", 60))) }) {
		spec.Containers = append(spec.Containers, b.mainContainer(name))
	}

	for _, name := range some(b.generator, 3, func() string { return b.name("init") }) {
		spec.InitContainers = append(spec.InitContainers, b.initContainer(name))
	}

	b.setLifecycle(spec)
	b.setIdentity(spec)
	b.setHostNamespaces(spec)
	b.setNetwork(spec)
	b.setScheduling(spec)
	b.setPodResources(spec)
	return pod
}

// newPodBuilder makes the choices that other fields depend on.
func newPodBuilder(g *generator) *podBuilder {
	b := &podBuilder{generator: g, grace: pick[int64](g, 30, 0, 1, 600, -1),
		restart: pick(g, "", corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)}
	b.windows = g.chance(10)
	b.hostNetwork = g.chance(15)
	switch {
	case b.windows:
		b.hostProcess = b.hostNetwork && g.bool()
		b.os = &corev1.PodOS{Name: corev1.Windows}
	default:
		b.userNamespace = !b.hostNetwork && g.chance(20)
		b.appArmorAnnotation = g.chance(10)
		b.os = maybe(g, 40, func() corev1.PodOS { return corev1.PodOS{Name: corev1.Linux} })
	}

	b.volumes = some(g, 6, g.volume)
	b.resourceClaims = some(g, 2, func() string { return g.name("claim") })
	return b
}

// meta returns the pod's metadata, including annotations that the API server interprets.
func (b *podBuilder) meta() metav1.ObjectMeta {
	g := b.generator
	m := metav1.ObjectMeta{Namespace: homeNamespace, Name: g.name("pod.x") + strings.Repeat("y", pick(g, 0, 0, 50, 220))}
	if g.chance(20) {
		m.Name = ""
		m.GenerateName = "pod-"
	}

	if g.chance(80) {
		m.Labels = g.labels()
		for _, key := range []string{"generation", "shard", "spillway.dev/origin", corev1.LabelTopologyZone} {
			if g.chance(30) {
				m.Labels[key] = "value"
			}
		}
	}

	m.Annotations = map[string]string{}
	for _, key := range []string{
		"example.com/note", corev1.LastAppliedConfigAnnotation, "kubernetes.io/limit-ranger", "kubernetes.io/config.source",
		"spillway.dev/origin-uid", "spillway.dev/else", "cluster-autoscaler.kubernetes.io/safe-to-evict",
	} {
		if g.chance(30) {
			m.Annotations[key] = g.text()
		}
	}

	if g.chance(20) {
		m.Annotations[corev1.PodDeletionCost] = "-7"
	}
	if b.appArmorAnnotation {
		m.Annotations[corev1.DeprecatedAppArmorBetaContainerAnnotationKeyPrefix+"main"] = pick(g, "runtime/default",
			"localhost/profile", "unconfined")
	}
	if g.chance(30) {
		m.Finalizers = []string{"example.com/hold"}
	}

	m.OwnerReferences = some(g, 2, func() metav1.OwnerReference {
		return metav1.OwnerReference{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: g.name("rs"), UID: "a-b-c",
			BlockOwnerDeletion: maybe(g, 30, g.bool)}
	})
	return m
}

// setLifecycle sets the restart policy, deadlines, readiness gates, resource claims, priority and runtime class.
func (b *podBuilder) setLifecycle(spec *corev1.PodSpec) {
	g := b.generator
	spec.RestartPolicy = b.restart
	spec.OS = b.os
	if b.grace != 30 || g.bool() {
		spec.TerminationGracePeriodSeconds = &b.grace
	}

	spec.ActiveDeadlineSeconds = maybe(g, 20, func() int64 { return int64(g.between(1, 1<<31-1)) })
	spec.ReadinessGates = some(g, 2, func() corev1.PodReadinessGate {
		return corev1.PodReadinessGate{ConditionType: pick[corev1.PodConditionType](g, "example.com/gate", "Ready2")}
	})

	for i, name := range b.resourceClaims {
		c := corev1.PodResourceClaim{Name: name}
		object := fmt.Sprint("device-", i)
		if g.bool() {
			c.ResourceClaimName = &object
		} else {
			c.ResourceClaimTemplateName = &object
		}
		spec.ResourceClaims = append(spec.ResourceClaims, c)
	}

	if g.chance(20) {
		high := int32(priorityValue)
		policy := corev1.PreemptLowerPriority
		spec.PriorityClassName = priorityClass
		spec.Priority = &high
		spec.PreemptionPolicy = &policy
	}

	if g.chance(20) {
		name := runtimeClass
		spec.RuntimeClassName = &name
		if g.bool() {
			spec.Overhead = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(overheadCPU)}
		}
	}
}

// setIdentity sets the ServiceAccount and the image pull secrets.
func (b *podBuilder) setIdentity(spec *corev1.PodSpec) {
	g := b.generator
	spec.ServiceAccountName = pick(g, "", "default", accountName)
	if g.chance(30) {
		spec.DeprecatedServiceAccount = spec.ServiceAccountName
	}
	spec.AutomountServiceAccountToken = maybe(g, 50, g.bool)
	spec.ImagePullSecrets = some(g, 3, g.secret)
}

// setHostNamespaces sets the pod's security context and the namespaces that it shares with its node.
func (b *podBuilder) setHostNamespaces(spec *corev1.PodSpec) {
	g := b.generator
	spec.HostNetwork = b.hostNetwork
	percent := 60
	if b.hostProcess { // otherwise every container would have to set it
		percent = 100
	}

	spec.SecurityContext = maybe(g, percent, b.podSecurity)
	if b.windows {
		return
	}

	if b.userNamespace {
		no := false
		spec.HostUsers = &no
	} else {
		spec.HostPID = g.chance(20)
		spec.HostIPC = g.chance(20)
		spec.HostUsers = maybe(g, 20, func() bool { return true })
	}

	if !spec.HostPID {
		spec.ShareProcessNamespace = maybe(g, 40, g.bool)
	}
}

// setNetwork sets host names and DNS.
func (b *podBuilder) setNetwork(spec *corev1.PodSpec) {
	g := b.generator
	spec.Hostname = pick(g, "", "host-1")
	spec.Subdomain = pick(g, "", "sub")
	spec.SetHostnameAsFQDN = maybe(g, 30, g.bool)
	if !b.hostNetwork && (spec.SetHostnameAsFQDN == nil || !*spec.SetHostnameAsFQDN) {
		spec.HostnameOverride = maybe(g, 30, func() string { return "other.example.com" })
	}

	spec.EnableServiceLinks = maybe(g, 40, g.bool)
	spec.HostAliases = some(g, 2, func() corev1.HostAlias {
		return corev1.HostAlias{IP: pick(g, "192.0.2.7", "2001:db8::7"), Hostnames: []string{"a.example.com", "b"}}
	})

	spec.DNSPolicy = pick(g, "", corev1.DNSClusterFirst, corev1.DNSClusterFirstWithHostNet, corev1.DNSDefault, corev1.DNSNone)
	if spec.DNSPolicy == corev1.DNSNone || g.chance(30) {
		spec.DNSConfig = &corev1.PodDNSConfig{Nameservers: []string{"192.0.2.53", "2001:db8::53"},
			Searches: some(g, 3, func() string { return pick(g, "example.com", "_x.example.com.", ".") }),
			Options: some(g, 2, func() corev1.PodDNSConfigOption {
				return corev1.PodDNSConfigOption{Name: "ndots", Value: maybe(g, 70, func() string { return "2" })}
			})}
	}
}

// setPodResources sets pod-level resources that exceed any possible sum of the containers' resources.
func (b *podBuilder) setPodResources(spec *corev1.PodSpec) {
	if b.windows || !b.chance(20) {
		return
	}

	g := b.generator
	spec.Resources = &corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: g.quantity(30, 40, ""), corev1.ResourceMemory: g.quantity(30, 40, "Gi")},
	}
	if g.bool() {
		spec.Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: g.quantity(40, 50, ""),
			corev1.ResourceMemory: g.quantity(40, 50, "Gi"), "hugepages-2Mi": g.quantity(64, 64, "Mi")}
	}
}
