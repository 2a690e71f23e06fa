package movers

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	podsecurity "k8s.io/pod-security-admission/api"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// identity is who both movers run as.
type identity struct {
	// UID is 0 unless a cluster forbids root.
	UID     int64   `json:"uid"`
	GID     *int64  `json:"gid,omitempty"`
	Groups  []int64 `json:"groups,omitempty"`
	FSGroup *int64  `json:"fsGroup,omitempty"`
	// The SELinux settings are the workload's, or mounting its volume would fail or relabel it.
	SELinux       *corev1.SELinuxOptions         `json:"seLinux,omitempty"`
	SELinuxPolicy *corev1.PodSELinuxChangePolicy `json:"seLinuxPolicy,omitempty"`
}

// identityFor returns root if the transfer and both clusters allow it, and otherwise the workload's user. nodes are the peer's virtual
// nodes.
func identityFor(spec Spec, namespace *corev1.Namespace, nodes []corev1.Node) (identity, error) {
	user := workloadIdentity(spec)
	why := whyNotRoot(namespace, nodes)
	if spec.Transfer.Spec.RunAsWorkloadUser || spec.Transfer.Status.Restricted {
		why = cmp.Or(why, "runAsWorkloadUser is set")
	}
	if why == "" {
		return identity{GID: new(int64(0)), SELinux: user.SELinux, SELinuxPolicy: user.SELinuxPolicy}, nil
	}
	if user.UID == 0 { // OpenShift gives pods the first ID of the range
		first, _, _ := strings.Cut(namespace.Annotations[translate.AnnotationSCCUsers], "/")
		user.UID, _ = strconv.ParseInt(first, 10, 64)
	}

	if user.UID == 0 {
		return identity{}, refusef("%s, so the movers must run as the workload's user, which is root or unknown: "+
			"set securityContext.runAsUser in %s %s", why, spec.Transfer.Spec.Workload.Kind, spec.Transfer.Spec.Workload.Name)
	}
	return user, nil
}

// whyNotRoot returns which cluster forbids pods that run as root, or "".
func whyNotRoot(namespace *corev1.Namespace, nodes []corev1.Node) string {
	const restricted = string(podsecurity.LevelRestricted)
	if namespace.Labels[podsecurity.EnforceLevelLabel] == restricted {
		return "namespace " + namespace.Name + " enforces the Pod Security Standard restricted"
	}
	if namespace.Annotations[translate.AnnotationSCCUsers] != "" {
		return "OpenShift restricts the users of namespace " + namespace.Name
	}

	for i := range nodes {
		if nodes[i].Annotations[v1alpha1.AnnotationPodSecurity] == restricted {
			return "peer " + nodes[i].Labels[v1alpha1.LabelPeer] + " enforces the Pod Security Standard restricted"
		}
	}
	return ""
}

// workloadIdentity returns the user of the container that mounts the PVCs. It prefers the pod to the template, because
// the pod has what admission added, and its status has the user of the image.
func workloadIdentity(spec Spec) identity {
	pod := cmp.Or(spec.Pod, &corev1.Pod{})
	podSpec := &pod.Spec
	if len(podSpec.Containers) == 0 {
		podSpec = &spec.Template.Spec
	}

	container := mountingContainer(podSpec, spec.Transfer)
	p := cmp.Or(podSpec.SecurityContext, &corev1.PodSecurityContext{})
	c := cmp.Or(container.SecurityContext, &corev1.SecurityContext{})
	out := identity{
		UID: ptr.Deref(cmp.Or(c.RunAsUser, p.RunAsUser), 0), GID: cmp.Or(c.RunAsGroup, p.RunAsGroup),
		Groups: slices.Clone(p.SupplementalGroups), FSGroup: p.FSGroup,
		SELinux: cmp.Or(c.SELinuxOptions, p.SELinuxOptions), SELinuxPolicy: p.SELinuxChangePolicy,
	}

	for _, status := range pod.Status.ContainerStatuses {
		if status.Name == container.Name && status.User != nil && status.User.Linux != nil {
			user := status.User.Linux
			out.UID = user.UID
			out.GID = &user.GID
			out.Groups = append(out.Groups, user.SupplementalGroups...)
		}
	}

	if p.FSGroup != nil {
		out.Groups = append(out.Groups, *p.FSGroup)
	}

	slices.Sort(out.Groups)
	out.Groups = slices.Compact(out.Groups)
	return out
}

// mountingContainer returns the first container that mounts a PVC of the transfer, or else the first container.
func mountingContainer(spec *corev1.PodSpec, transfer *v1alpha1.VolumeTransfer) corev1.Container {
	isTransferred := func(mount corev1.VolumeMount) bool {
		return slices.ContainsFunc(transfer.Spec.PVCs, func(pvc v1alpha1.TransferPVC) bool {
			// The template of a StatefulSet does not list the volumes of its volumeClaimTemplates.
			return strings.HasPrefix(pvc.Name, mount.Name+"-"+transfer.Spec.Workload.Name+"-") ||
				slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool {
					return v.Name == mount.Name && v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == pvc.Name
				})
		})
	}

	for _, c := range spec.Containers {
		if slices.ContainsFunc(c.VolumeMounts, isTransferred) {
			return c
		}
	}

	if len(spec.Containers) == 0 {
		return corev1.Container{}
	}
	return spec.Containers[0]
}

// podSecurityContext returns the security context of a mover's pod. Only the receiver has an fsGroup, which makes the
// kubelet change the volume.
func (id identity) podSecurityContext(e end) *corev1.PodSecurityContext {
	out := &corev1.PodSecurityContext{
		RunAsUser: &id.UID, RunAsGroup: id.GID, RunAsNonRoot: new(id.UID != 0), SupplementalGroups: id.Groups,
		SELinuxOptions: id.SELinux, SELinuxChangePolicy: id.SELinuxPolicy,
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}

	if id.UID != 0 && e.role == mover.Receiver {
		// A new file system belongs to root. After a restart, the kubelet must not change the modes of the copied files.
		out.FSGroup = cmp.Or(id.FSGroup, new(cmp.Or(ptr.Deref(id.GID, 0), id.UID)))
		out.FSGroupChangePolicy = new(corev1.FSGroupChangeOnRootMismatch)
	}
	return out
}

// securityContext returns the security context of a mover's container. The Pod Security Standard baseline allows these
// capabilities.
func (id identity) securityContext(e end) *corev1.SecurityContext {
	capabilities := &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}
	switch {
	case id.UID != 0 || e.role == mover.Holder:
	case e.atSource():
		capabilities.Add = []corev1.Capability{"DAC_OVERRIDE"}
	default:
		capabilities.Add = []corev1.Capability{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP"}
	}

	return &corev1.SecurityContext{
		Capabilities: capabilities, AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true),
	}
}

// fsGroupToCheck returns the fsGroup that must not change the modes of the files at the destination, or nil.
func fsGroupToCheck(spec Spec, id identity) *int64 {
	security := cmp.Or(spec.Template.Spec.SecurityContext, &corev1.PodSecurityContext{})
	if spec.Pod != nil && spec.Pod.Spec.SecurityContext != nil && security.FSGroup == nil {
		security = spec.Pod.Spec.SecurityContext // admission has added it
	}
	// A receiver that is not root has the fsGroup too, so the top directory of the target matches.
	unchanged := id.UID != 0 && ptr.Deref(security.FSGroupChangePolicy, "") == corev1.FSGroupChangeOnRootMismatch
	if t := &spec.Transfer.Spec; unchanged || t.IsWayBack() || t.Skips(v1alpha1.TransferCheckFSGroup) {
		return nil
	}
	return security.FSGroup
}
