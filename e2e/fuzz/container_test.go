//go:build linux

package fuzz

import (
	corev1 "k8s.io/api/core/v1"
)

func (g *generator) image() string {
	return pick(g, "busybox", "registry.example.com/team/app:v1.2",
		"app@sha256:"+"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef")
}

func (g *generator) pullPolicy() corev1.PullPolicy {
	return pick(g, "", corev1.PullAlways, corev1.PullIfNotPresent, corev1.PullNever)
}

// container returns a container with the fields that all container types allow.
func (b *podBuilder) container(name string) corev1.Container {
	g := b.generator
	c := corev1.Container{
		Name: name, Image: g.image(), ImagePullPolicy: g.pullPolicy(),
		Command: some(g, 2, g.text), Args: some(g, 3, g.text), WorkingDir: pick(g, "", "/work", "relative"),
		Ports: some(g, 3, b.port), EnvFrom: some(g, 3, g.envFrom), Env: some(g, 6, b.env),
		Resources:                b.resources(),
		SecurityContext:          maybe(g, 50, b.containerSecurity),
		TerminationMessagePath:   pick(g, "", "/dev/termination-log", "/tmp/end"),
		TerminationMessagePolicy: pick(g, "", corev1.TerminationMessageReadFile, corev1.TerminationMessageFallbackToLogsOnError),
		Stdin:                    g.chance(10), StdinOnce: g.chance(10), TTY: g.chance(10),
	}

	b.addMounts(&c)
	if g.chance(30) {
		c.ResizePolicy = []corev1.ContainerResizePolicy{{ResourceName: corev1.ResourceCPU, RestartPolicy: corev1.NotRequired},
			{ResourceName: corev1.ResourceMemory, RestartPolicy: corev1.NotRequired}}
	}
	return c
}

// mainContainer returns a regular container.
func (b *podBuilder) mainContainer(name string) corev1.Container {
	c := b.container(name)
	b.addProbesAndHooks(&c)
	if len(c.ResizePolicy) > 0 && b.restart != corev1.RestartPolicyNever {
		c.ResizePolicy[0].RestartPolicy = pick(b.generator, corev1.NotRequired, corev1.RestartContainer)
	}
	if b.chance(15) {
		b.setRestartRules(&c, pick(b.generator, corev1.ContainerRestartPolicyAlways, corev1.ContainerRestartPolicyNever,
			corev1.ContainerRestartPolicyOnFailure))
	}
	return c
}

// initContainer returns an init container or a sidecar.
func (b *podBuilder) initContainer(name string) corev1.Container {
	c := b.container(name)
	if b.bool() {
		always := corev1.ContainerRestartPolicyAlways
		c.RestartPolicy = &always
		b.addProbesAndHooks(&c)
	} else if b.chance(20) {
		b.setRestartRules(&c, pick(b.generator, corev1.ContainerRestartPolicyNever, corev1.ContainerRestartPolicyOnFailure))
	}
	return c
}

// addProbesAndHooks adds probes and lifecycle hooks to c.
func (b *podBuilder) addProbesAndHooks(c *corev1.Container) {
	g := b.generator
	c.LivenessProbe = maybe(g, 30, b.probe)
	c.StartupProbe = maybe(g, 20, b.probe)
	c.ReadinessProbe = maybe(g, 40, b.probe)
	if c.ReadinessProbe != nil {
		c.ReadinessProbe.TerminationGracePeriodSeconds = nil
		c.ReadinessProbe.SuccessThreshold = g.Int32N(4)
	}

	c.Lifecycle = maybe(g, 40, func() corev1.Lifecycle {
		l := corev1.Lifecycle{PostStart: maybe(g, 50, b.hook), PreStop: maybe(g, 50, b.hook)}
		if b.os != nil {
			l.StopSignal = maybe(g, 50, func() corev1.Signal { return pick(g, corev1.SIGTERM, corev1.SIGKILL) })
		}
		return l
	})
}

// setRestartRules sets c's restart policy and adds rules that restart it by exit code.
func (b *podBuilder) setRestartRules(c *corev1.Container, policy corev1.ContainerRestartPolicy) {
	c.RestartPolicy = &policy
	c.RestartPolicyRules = some(b.generator, 2, func() corev1.ContainerRestartRule {
		return corev1.ContainerRestartRule{
			Action: pick(b.generator, corev1.ContainerRestartRuleActionRestart, corev1.ContainerRestartRuleActionRestartAllContainers),
			ExitCodes: &corev1.ContainerRestartRuleOnExitCodes{Values: []int32{1, 42},
				Operator: pick(b.generator, corev1.ContainerRestartRuleOnExitCodesOpIn, corev1.ContainerRestartRuleOnExitCodesOpNotIn)},
		}
	})
}

// port returns a port that is unique within the pod.
func (b *podBuilder) port() corev1.ContainerPort {
	b.names++
	p := corev1.ContainerPort{Name: pick(b.generator, "", b.name("p")), ContainerPort: int32(1024 + b.names),
		Protocol: pick(b.generator, "", corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP)}
	if b.chance(30) {
		p.HostPort = p.ContainerPort
		p.HostIP = pick(b.generator, "", "127.0.0.1", "::1")
	}
	return p
}

// resources returns requests and limits that fit within those of setPodResources.
func (b *podBuilder) resources() corev1.ResourceRequirements {
	g := b.generator
	r := corev1.ResourceRequirements{Requests: corev1.ResourceList{}, Limits: corev1.ResourceList{}}
	if g.chance(50) {
		r.Requests[corev1.ResourceCPU] = g.quantity(1, 500, "m")
		r.Requests[corev1.ResourceMemory] = g.quantity(0, 500, "Mi")
	}

	if g.chance(50) {
		r.Limits[corev1.ResourceCPU] = g.quantity(500, 1500, "m")
		r.Limits[corev1.ResourceMemory] = g.quantity(500, 1000, "Mi")
		if g.chance(30) {
			r.Limits["hugepages-2Mi"] = g.quantity(2, 2, "Mi")
		}
	}

	if g.chance(20) {
		r.Requests[corev1.ResourceEphemeralStorage] = g.quantity(1, 9,
			"Mi")
		r.Limits[corev1.ResourceEphemeralStorage] = g.quantity(9, 20, "Mi")
	}
	if g.chance(10) {
		r.Limits["example.com/gpu"] = g.quantity(1, 3, "")
	}

	for _, claim := range b.resourceClaims {
		if g.chance(40) {
			r.Claims = append(r.Claims, corev1.ResourceClaim{Name: claim, Request: pick(g, "", "gpu")})
		}
	}
	return r
}

func (g *generator) envFrom() corev1.EnvFromSource {
	e := corev1.EnvFromSource{Prefix: pick(g, "", "APP_", "a.b-")}
	if g.bool() {
		e.ConfigMapRef = &corev1.ConfigMapEnvSource{LocalObjectReference: g.configMap(), Optional: maybe(g, 30, g.bool)}
	} else {
		e.SecretRef = &corev1.SecretEnvSource{LocalObjectReference: g.secret(), Optional: maybe(g, 30, g.bool)}
	}
	return e
}

// env returns an environment variable with any kind of source.
func (b *podBuilder) env() corev1.EnvVar {
	g := b.generator
	e := corev1.EnvVar{Name: pick(g, "HOME", "a.b", "WITH SPACE", g.name("V"))}
	if g.chance(30) {
		e.Value = g.text()
		return e
	}

	from := oneOf(g,
		func(f *corev1.EnvVarSource) {
			f.FieldRef = g.field("metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName",
				"spec.serviceAccountName", "status.hostIP",
				"status.hostIPs", "status.podIP", "status.podIPs", "metadata.labels['app']", "metadata.annotations['example.com/note']")
		},
		func(f *corev1.EnvVarSource) { f.ResourceFieldRef = g.resourceField() },
		func(f *corev1.EnvVarSource) {
			f.ConfigMapKeyRef = &corev1.ConfigMapKeySelector{LocalObjectReference: g.configMap(),
				Key: g.sharedName("key"), Optional: maybe(g, 30, g.bool)}
		},
		func(f *corev1.EnvVarSource) {
			f.SecretKeyRef = &corev1.SecretKeySelector{LocalObjectReference: g.secret(), Key: g.sharedName("key"),
				Optional: maybe(g, 30, g.bool)}
		},
		func(f *corev1.EnvVarSource) {
			for _, v := range b.volumes {
				if v.EmptyDir != nil {
					f.FileKeyRef = &corev1.FileKeySelector{VolumeName: v.Name, Path: g.path(), Key: "KEY", Optional: maybe(g, 30, g.bool)}
				}
			}
		},
	)
	if from != (corev1.EnvVarSource{}) {
		e.ValueFrom = &from
	}

	return e
}

func (g *generator) resourceField() *corev1.ResourceFieldSelector {
	if g.bool() {
		return &corev1.ResourceFieldSelector{Resource: pick(g, "limits.cpu", "requests.cpu"), Divisor: g.quantity(1, 1, pick(g, "", "m"))}
	}
	return &corev1.ResourceFieldSelector{Resource: pick(g, "limits.memory", "requests.memory",
		"limits.ephemeral-storage", "requests.hugepages-2Mi"), Divisor: g.quantity(1, 1, pick(g, "", "Mi", "k"))}
}

// addMounts adds some of the pod's volumes to c, as mounts or as block devices.
func (b *podBuilder) addMounts(c *corev1.Container) {
	for _, v := range b.volumes {
		isPVC := v.PersistentVolumeClaim != nil || v.Ephemeral != nil
		switch {
		case b.chance(40):
		case isPVC && !b.userNamespace && b.bool():
			c.VolumeDevices = append(c.VolumeDevices, corev1.VolumeDevice{Name: v.Name, DevicePath: "/dev/" + v.Name})
		default:
			c.VolumeMounts = append(c.VolumeMounts, b.mount(v.Name, c.SecurityContext))
		}
	}
}

func (b *podBuilder) mount(volume string, security *corev1.SecurityContext) corev1.VolumeMount {
	g := b.generator
	m := corev1.VolumeMount{Name: volume, MountPath: "/mnt/" + g.path(), ReadOnly: g.bool()}
	switch g.IntN(4) {
	case 0:
		m.SubPath = g.path()
	case 1:
		m.SubPathExpr = "$(HOME)/x"
	}

	if m.ReadOnly && g.chance(30) {
		mode := pick(g, corev1.RecursiveReadOnlyDisabled, corev1.RecursiveReadOnlyEnabled, corev1.RecursiveReadOnlyIfPossible)
		m.RecursiveReadOnly = &mode
	} else if g.chance(30) {
		mode := pick(g, corev1.MountPropagationNone, corev1.MountPropagationHostToContainer)
		if security != nil && security.Privileged != nil && *security.Privileged {
			mode = corev1.MountPropagationBidirectional
		}
		m.MountPropagation = &mode
	}

	return m
}
