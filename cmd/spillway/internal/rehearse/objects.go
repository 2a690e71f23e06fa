package rehearse

import (
	"cmp"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	labelInstance = "app.kubernetes.io/instance"
	dataDir       = "/data"
	nonRootUser   = 65532
)

// objects builds the objects of one rehearsal. Their names are random, so the cleanup can delete by name, even an
// object whose creation was interrupted.
type objects struct {
	name, namespace string
	opts            options
	controller      *corev1.PodSpec // of spillwayd, for its image
	openShift       bool
}

func newObjects(opts options, controller *corev1.PodSpec, openShift bool) objects {
	name := "spillway-rehearsal-" + rand.String(10)
	return objects{name: name, namespace: cmp.Or(opts.namespace, name), opts: opts, controller: controller, openShift: openShift}
}

func (o objects) readerName() string { return o.name + "-reader" }

// transferName returns the name of the transfer to the peer, or of the one back.
func (o objects) transferName(back bool) string {
	if back {
		return o.name + "-back"
	}
	return o.name + "-out"
}

func (o objects) meta(name, namespace string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name: name, Namespace: namespace, Labels: map[string]string{cluster.LabelManagedBy: cluster.ManagedBy, labelInstance: name},
	}
}

func (o objects) pvc() *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{ObjectMeta: o.meta(o.name, o.namespace), Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: &o.opts.class, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
		Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: o.opts.size.Quantity}},
	}}
}

// deployment returns the workload. Each of its pods adds a file and verifies all of them in an init container, whose
// termination message is available even if the peer's logs are not.
func (o objects) deployment() *appsv1.Deployment {
	meta := o.meta(o.name, o.namespace)
	spec := o.podSpec(o.name, false)
	spec.InitContainers = []corev1.Container{o.container("verify", "--add", dataDir)}
	spec.Containers = []corev1.Container{o.container("wait")}
	return &appsv1.Deployment{ObjectMeta: meta, Spec: appsv1.DeploymentSpec{
		Replicas: new(int32(1)), Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType},
		Selector: &metav1.LabelSelector{MatchLabels: meta.Labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: meta.Labels}, Spec: spec},
	}}
}

// reader returns a pod that verifies the files of a PVC without changing them.
func (o objects) reader(pvc string) *corev1.Pod {
	spec := o.podSpec(pvc, true)
	spec.Containers = []corev1.Container{o.container("verify", dataDir)}
	spec.RestartPolicy = corev1.RestartPolicyNever
	return &corev1.Pod{ObjectMeta: o.meta(o.readerName(), o.namespace), Spec: spec}
}

// podSpec returns a spec, without containers, that satisfies the Pod Security Standard restricted.
func (o objects) podSpec(pvc string, readOnly bool) corev1.PodSpec {
	security := &corev1.PodSecurityContext{
		RunAsNonRoot: new(true), SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	if !o.openShift { // which assigns its own IDs
		id := new(int64(nonRootUser))
		security.RunAsUser = id
		security.RunAsGroup = id
		security.FSGroup = id
	}

	return corev1.PodSpec{
		SecurityContext: security, ImagePullSecrets: o.controller.ImagePullSecrets,
		AutomountServiceAccountToken: new(false), EnableServiceLinks: new(false), TerminationGracePeriodSeconds: new(int64(2)),
		Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc, ReadOnly: readOnly},
		}}},
	}
}

// container returns a container that runs a subcommand of spillwayd rehearse, and has its name.
func (o objects) container(args ...string) corev1.Container {
	controller := o.controller.Containers[0]
	resources := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m"), corev1.ResourceMemory: resource.MustParse("128Mi")}
	return corev1.Container{
		Name: args[0], Image: controller.Image, ImagePullPolicy: controller.ImagePullPolicy, Args: append([]string{"rehearse"}, args...),
		VolumeMounts:             []corev1.VolumeMount{{Name: "data", MountPath: dataDir}},
		Resources:                corev1.ResourceRequirements{Requests: resources, Limits: resources},
		TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		SecurityContext: &corev1.SecurityContext{
			AllowPrivilegeEscalation: new(false), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		},
	}
}

func (o objects) transfer(back bool, pvc types.UID) *v1alpha1.VolumeTransfer {
	spec := v1alpha1.VolumeTransferSpec{
		Namespace: o.namespace, Workload: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: o.name}, To: o.opts.peer,
		PVCs: []v1alpha1.TransferPVC{{Name: o.name, UID: pvc, StorageClassName: o.opts.remoteClass}},
	}
	spec.TransferOptions = o.opts.transfer
	spec.SkipChecks = []v1alpha1.TransferCheck{v1alpha1.TransferCheckFSGroup} // the scratch data has no strict modes

	// The scratch volume is nearly empty, but an offline copy counts it as full. The rehearsal has its own timeout.
	spec.MaxDowntime = &metav1.Duration{Duration: 24 * time.Hour}

	if back {
		spec.From = o.opts.peer
		spec.To = ""
		spec.PVCs[0].StorageClassName = o.opts.class
	}
	return &v1alpha1.VolumeTransfer{ObjectMeta: o.meta(o.transferName(back), ""), Spec: spec}
}
