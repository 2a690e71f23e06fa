//go:build linux

package fuzz

import corev1 "k8s.io/api/core/v1"

func (g *generator) id() int64 { return int64(g.between(0, 70000)) }

func (g *generator) seccomp() corev1.SeccompProfile {
	if g.chance(30) {
		file := g.path()
		return corev1.SeccompProfile{Type: corev1.SeccompProfileTypeLocalhost, LocalhostProfile: &file}
	}
	return corev1.SeccompProfile{Type: pick(g, corev1.SeccompProfileTypeRuntimeDefault, corev1.SeccompProfileTypeUnconfined)}
}

func (g *generator) appArmor() corev1.AppArmorProfile {
	if g.chance(30) {
		name := "profile"
		return corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeLocalhost, LocalhostProfile: &name}
	}
	return corev1.AppArmorProfile{Type: pick(g, corev1.AppArmorProfileTypeRuntimeDefault, corev1.AppArmorProfileTypeUnconfined)}
}

func (g *generator) seLinux() corev1.SELinuxOptions {
	return corev1.SELinuxOptions{User: "system_u", Role: "object_r", Type: "svirt_t", Level: "s0:c1,c2"}
}

// windowsOptions returns Windows options. hostProcess must be the same in all containers of a pod.
func (b *podBuilder) windowsOptions() corev1.WindowsSecurityContextOptions {
	o := corev1.WindowsSecurityContextOptions{
		GMSACredentialSpecName: maybe(b.generator, 40, func() string { return "web" }),
		GMSACredentialSpec:     maybe(b.generator, 40, func() string { return "{}" }),
		RunAsUserName:          maybe(b.generator, 40, func() string { return pick(b.generator, `NT AUTHORITY\SYSTEM`, "ContainerUser") }),
	}
	if b.hostProcess || b.chance(30) {
		o.HostProcess = &b.hostProcess
	}
	return o
}

// podSecurity returns a pod's security context.
func (b *podBuilder) podSecurity() corev1.PodSecurityContext {
	g := b.generator
	if b.windows {
		o := b.windowsOptions()
		return corev1.PodSecurityContext{WindowsOptions: &o, RunAsNonRoot: maybe(g, 30, g.bool)}
	}

	c := corev1.PodSecurityContext{
		SELinuxOptions: maybe(g, 30, g.seLinux), RunAsUser: maybe(g, 40, g.id), RunAsGroup: maybe(g, 40, g.id),
		RunAsNonRoot:       maybe(g, 40, g.bool),
		SupplementalGroups: some(g, 3, g.id), FSGroup: maybe(g, 40, g.id), SeccompProfile: maybe(g, 40, g.seccomp),
		SupplementalGroupsPolicy: maybe(g, 30, func() corev1.SupplementalGroupsPolicy {
			return pick(g, corev1.SupplementalGroupsPolicyMerge, corev1.SupplementalGroupsPolicyStrict)
		}),
		FSGroupChangePolicy: maybe(g, 30, func() corev1.PodFSGroupChangePolicy {
			return pick(g, corev1.FSGroupChangeAlways, corev1.FSGroupChangeOnRootMismatch)
		}),
		SELinuxChangePolicy: maybe(g, 30, func() corev1.PodSELinuxChangePolicy {
			return corev1.SELinuxChangePolicyRecursive // MountOption needs a feature gate
		}),
	}

	if !b.appArmorAnnotation {
		c.AppArmorProfile = maybe(g, 40, g.appArmor)
	}
	if !b.hostNetwork && g.chance(30) {
		c.Sysctls = []corev1.Sysctl{{Name: "net.core.somaxconn", Value: "1024"}, {Name: "net/ipv4/ip_unprivileged_port_start", Value: "0"}}
	}
	return c
}

// containerSecurity returns a container's security context.
func (b *podBuilder) containerSecurity() corev1.SecurityContext {
	g := b.generator
	if b.windows {
		o := b.windowsOptions()
		return corev1.SecurityContext{WindowsOptions: &o, RunAsNonRoot: maybe(g, 30, g.bool)}
	}

	c := corev1.SecurityContext{
		Privileged: maybe(g, 40, g.bool), SELinuxOptions: maybe(g, 30, g.seLinux), RunAsUser: maybe(g, 40, g.id),
		RunAsGroup:   maybe(g, 40, g.id),
		RunAsNonRoot: maybe(g, 40, g.bool), ReadOnlyRootFilesystem: maybe(g, 40, g.bool), SeccompProfile: maybe(g, 40, g.seccomp),
		Capabilities: maybe(g, 40, func() corev1.Capabilities {
			return corev1.Capabilities{Add: some(g, 2, func() corev1.Capability { return "NET_ADMIN" }), Drop: []corev1.Capability{"ALL"}}
		}),
		ProcMount: maybe(g, 20, func() corev1.ProcMountType {
			if b.userNamespace {
				return corev1.UnmaskedProcMount
			}
			return corev1.DefaultProcMount
		}),
	}

	if !b.appArmorAnnotation {
		c.AppArmorProfile = maybe(g, 40, g.appArmor)
	}
	if c.Privileged == nil || !*c.Privileged {
		c.AllowPrivilegeEscalation = maybe(g, 40, g.bool)
	}
	return c
}
