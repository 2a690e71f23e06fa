// Package volumes decides where the PVCs of a pod let it run, and which PVCs no transfer can move. It is pure, and
// knows neither policies nor nodes. The webhook, the placer, the Migration check and spillway explain all use it.
//
//	if v := volumes.Check(lister, pod); v.HomeOnly() {
//		fmt.Println(v.Message)
//	}
package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const (
	// AnnotationSelectedNode on a PVC names the node for which its volume is provisioned.
	AnnotationSelectedNode = "volume.kubernetes.io/selected-node"
	// AnnotationProvisionedBy on a PersistentVolume names the provisioner that deletes it.
	AnnotationProvisionedBy = "pv.kubernetes.io/provisioned-by"
	// AnnotationDefaultClass marks a default StorageClass.
	AnnotationDefaultClass = "storageclass.kubernetes.io/is-default-class"
)

// Lister provides the storage objects of the home cluster. They are shared and must not be modified.
type Lister interface {
	PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool)
	PV(name string) (metav1.Object, bool)
	StorageClasses() []*storagev1.StorageClass
	// Transfers returns the VolumeTransfers of a namespace's PVCs. It may omit those that are not in progress.
	Transfers(namespace string) []*v1alpha1.VolumeTransfer
}

// Cache is a Lister that can also list the PVCs of all namespaces.
type Cache interface {
	Lister
	AllPVCs() []*corev1.PersistentVolumeClaim
}

// Constraint is what a PVC requires of its pod's location. If a pod has several PVCs, the greatest value wins.
type Constraint int

// The constraints, in ascending order of precedence.
const (
	// None: the volume is provisioned wherever the pod is scheduled.
	None Constraint = iota
	// OrdinaryEphemeral: a generic ephemeral volume of another provisioner. It works in a peer only if home can bind
	// its PVC for a virtual node and the peer has the same class. It ranks below BoundInPeer because a pod with a
	// volume in a peer cannot run anywhere else.
	OrdinaryEphemeral
	// BoundInPeer: the volume is in a peer. Its node affinity tells the scheduler so.
	BoundInPeer
	// CloneInPeer: the volume can be provisioned only in the peer that has its source. The scheduler does not know that.
	CloneInPeer
	// Unknown: the PVC, its volume or its source does not exist yet.
	Unknown
	// BoundAtHome: the volume is at home. Its node affinity tells the scheduler so.
	BoundAtHome
	// CannotFollow: the PVC cannot be used in a peer, and the scheduler may not know that.
	CannotFollow
	// Held: a VolumeTransfer is switching the volume, which may end up at either end. The pod must stay gated.
	Held
)

// Verdict describes where the PVCs of a pod allow it to run. The zero value means anywhere.
type Verdict struct {
	Constraint Constraint
	// PVC is the name of the PVC that causes the constraint; empty for an ephemeral volume that has no PVC yet.
	PVC string
	// Peer is set with BoundInPeer and CloneInPeer.
	Peer string
	// Migrated is true if a VolumeTransfer or a Migration has placed a volume of the pod. The pod then follows it,
	// whatever its policy says. Since is when that PersistentVolume was created.
	Migrated bool
	Since    time.Time
	// Transfer names the VolumeTransfer that holds the PVC, or that has placed the volume. It may be empty.
	Transfer string
	// Message names the PVC and gives the cause, and Advice says what to do. Neither ends with a period.
	Message, Advice string
	// Unbound lists the pod's PVCs that have no volume yet. The PVC of an ephemeral volume has no UID until it is
	// created.
	Unbound []*corev1.PersistentVolumeClaim
	// Topologies holds the non-empty allowedTopologies of the StorageClasses of Unbound.
	Topologies [][]corev1.TopologySelectorTerm
}

// AllowsNode reports whether the StorageClasses of the unbound PVCs allow provisioning for a node with these labels.
func (v Verdict) AllowsNode(labels map[string]string) bool {
	matches := func(term corev1.TopologySelectorTerm) bool {
		for _, r := range term.MatchLabelExpressions {
			if value, found := labels[r.Key]; !found || !slices.Contains(r.Values, value) {
				return false
			}
		}
		return len(term.MatchLabelExpressions) > 0
	}

	for _, terms := range v.Topologies {
		if !slices.ContainsFunc(terms, matches) {
			return false
		}
	}
	return true
}

// HomeOnly reports whether the pod should not be sent to any peer.
func (v Verdict) HomeOnly() bool { return v.Constraint == OrdinaryEphemeral || v.ExcludesPeers() }

// ExcludesPeers reports whether the pod is certain not to start in any peer.
func (v Verdict) ExcludesPeers() bool {
	return v.Constraint == BoundAtHome || v.Constraint == CannotFollow
}

// Place returns the peer in which the pod must run, or "" for home. known is false if the PVCs leave the choice, or if
// the pod must wait for one of them.
func (v Verdict) Place() (peer string, known bool) { return v.Peer, v.Peer != "" || v.ExcludesPeers() }

// String returns the cause and the advice.
func (v Verdict) String() string {
	if v.Advice == "" {
		return v.Message
	}
	return v.Message + ": " + v.Advice
}

// HasPVC reports whether a pod mounts a PVC, directly or through an ephemeral volume.
func HasPVC(spec *corev1.PodSpec) bool {
	return slices.ContainsFunc(spec.Volumes, func(v corev1.Volume) bool { return v.PersistentVolumeClaim != nil || v.Ephemeral != nil })
}

// Check returns where the PVCs of a pod allow it to run. The pod's namespace must be set; its name and UID are
// optional.
func Check(l Lister, pod *corev1.Pod) Verdict {
	var out, migrated Verdict
	var unbound []*corev1.PersistentVolumeClaim
	for i := range pod.Spec.Volumes {
		v, pvc := checkVolume(l, pod, &pod.Spec.Volumes[i])
		if pvc != nil && pvc.Spec.VolumeName == "" {
			unbound = append(unbound, pvc)
		}
		if v.Peer != "" && out.Peer != "" && v.Peer != out.Peer {
			v = Verdict{Constraint: CannotFollow, PVC: v.PVC, Message: out.Message + ", but " + v.Message,
				Advice: "a pod can mount the volumes of one cluster only"}
		}
		if v.Constraint > out.Constraint {
			out = v
		}
		if v.Migrated {
			migrated = v
		}
	}

	if peer, known := out.Place(); migrated.Migrated && known && peer == migrated.Peer {
		out.Migrated = true
		out.Since = migrated.Since
		out.Transfer = migrated.Transfer
	}

	out.Unbound = unbound
	for _, pvc := range unbound {
		if _, class := storageClass(l, pvc); class != nil && len(class.AllowedTopologies) > 0 {
			out.Topologies = append(out.Topologies, class.AllowedTopologies)
		}
	}
	return out
}

// checkVolume returns the verdict on one volume of a pod, and its PVC if it has one.
func checkVolume(l Lister, pod *corev1.Pod, volume *corev1.Volume) (Verdict, *corev1.PersistentVolumeClaim) {
	if source := volume.PersistentVolumeClaim; source != nil {
		pvc, found := l.PVC(pod.Namespace, source.ClaimName)
		if !found || (pvc.DeletionTimestamp != nil && pod.Spec.NodeName == "") {
			return Verdict{Constraint: Unknown, PVC: source.ClaimName, Advice: "create it",
				Message: fmt.Sprintf("PVC %s does not exist or is being deleted", source.ClaimName)}, nil
		}
		v := checker{l, pod, "PVC " + pvc.Name}.check(pvc)
		v.PVC = pvc.Name
		return v, pvc
	}

	if volume.Ephemeral == nil || volume.Ephemeral.VolumeClaimTemplate == nil {
		return Verdict{}, nil
	}

	pvc, found := l.PVC(pod.Namespace, pod.Name+"-"+volume.Name)
	if !found || !metav1.IsControlledBy(pvc, pod) {
		template := volume.Ephemeral.VolumeClaimTemplate
		pvc = &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Annotations: template.Annotations}, Spec: template.Spec}
	}

	c := checker{l, pod, "the PVC of ephemeral volume " + volume.Name}
	v := c.check(pvc)
	if c.notProvisionedReason(pvc) != "" && v.Constraint == CannotFollow {
		v.Constraint = OrdinaryEphemeral
	}

	v.PVC = pvc.Name
	return v, pvc
}

// checker checks one PVC of a pod. subject is the PVC's name in messages.
type checker struct {
	lister  Lister
	pod     *corev1.Pod
	subject string
}

func (c checker) verdict(constraint Constraint, cause, advice string) Verdict {
	return Verdict{Constraint: constraint, Message: c.subject + " " + cause, Advice: advice}
}

func (c checker) cannotFollow(cause string) Verdict {
	return c.verdict(CannotFollow, "cannot follow the pod to a peer, because "+cause,
		"run the pod at home, or use a new PVC with storageClassName: spillway")
}

func (c checker) check(pvc *corev1.PersistentVolumeClaim) Verdict {
	pv, bound := c.lister.PV(pvc.Spec.VolumeName)
	if !bound {
		pv = nil // a Lister may return a typed nil
	}
	if v, transferred := c.checkTransferred(pvc, pv); transferred {
		return v
	}

	if bound {
		switch peer, managed := pv.GetLabels()[v1alpha1.LabelPeer]; {
		case managed && peer == "":
			return c.verdict(BoundAtHome, "has its volume at home", "run the pod at home, or use a new PVC")
		case managed:
			v := c.verdict(BoundInPeer, "has its volume in peer "+peer, "run the pod there")
			v.Peer = peer
			return v
		}
	}

	switch cause := c.notProvisionedReason(pvc); {
	case cause != "":
		return c.cannotFollow(cause)
	case bound:
		return c.cannotFollow("Spillway did not provision its volume " + pv.GetName())
	case pvc.Spec.VolumeName != "":
		return c.verdict(Unknown, "waits for PersistentVolume "+pvc.Spec.VolumeName, "create it, or correct spec.volumeName")
	}

	return c.checkSource(pvc)
}

// notProvisionedReason returns why Spillway does not provision a PVC, or "" if it does.
func (c checker) notProvisionedReason(pvc *corev1.PersistentVolumeClaim) string {
	switch name, class := storageClass(c.lister, pvc); {
	case name == "":
		return "it has no StorageClass"
	case class == nil:
		return fmt.Sprintf("its StorageClass %s does not exist", name)
	case class.Provisioner != v1alpha1.VolumeProvisioner:
		return fmt.Sprintf("its StorageClass %s does not have the provisioner %s", name, v1alpha1.VolumeProvisioner)
	}
	return ""
}

// ClassOf returns the name of the StorageClass that a PVC names, or "".
func ClassOf(pvc *corev1.PersistentVolumeClaim) string {
	if name, found := pvc.Annotations[corev1.BetaStorageClassAnnotation]; found || pvc.Spec.StorageClassName == nil {
		return name
	}
	return *pvc.Spec.StorageClassName
}

// storageClass returns the name of a PVC's StorageClass, and the class if it exists.
func storageClass(l Lister, pvc *corev1.PersistentVolumeClaim) (string, *storagev1.StorageClass) {
	classes := l.StorageClasses()
	name, named := pvc.Annotations[corev1.BetaStorageClassAnnotation]
	switch {
	case named:
	case pvc.Spec.StorageClassName != nil:
		name = *pvc.Spec.StorageClassName
	case pvc.Spec.VolumeName == "":
		name = defaultClass(classes)
	}

	if i := slices.IndexFunc(classes, func(class *storagev1.StorageClass) bool { return class.Name == name }); i >= 0 {
		return name, classes[i]
	}
	return name, nil
}

// defaultClass returns the class that Kubernetes assigns to a PVC without one: the newest default, then the first by
// name.
func defaultClass(classes []*storagev1.StorageClass) string {
	defaults := slices.DeleteFunc(slices.Clone(classes), func(c *storagev1.StorageClass) bool {
		return c.Annotations[AnnotationDefaultClass] != "true"
	})
	if len(defaults) == 0 {
		return ""
	}
	return slices.MinFunc(defaults, func(a, b *storagev1.StorageClass) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	}).Name
}

// checkSource checks an unbound PVC that Spillway provisions. A clone is provisioned where its source is.
func (c checker) checkSource(pvc *corev1.PersistentVolumeClaim) Verdict {
	ref := pvc.Spec.DataSourceRef
	if s := pvc.Spec.DataSource; ref == nil && s != nil {
		ref = &corev1.TypedObjectReference{APIGroup: s.APIGroup, Kind: s.Kind, Name: s.Name}
	}
	if ref == nil {
		return Verdict{}
	}

	unsupported := c.verdict(CannotFollow,
		fmt.Sprintf("has the data source %s %s, from which Spillway cannot provision", ref.Kind, ref.Name),
		"clone a PVC of class spillway in the same namespace, or use another StorageClass and run the pod at home")
	isPVC := ref.Kind == "PersistentVolumeClaim" && (ref.APIGroup == nil || *ref.APIGroup == "")
	inOtherNamespace := ref.Namespace != nil && *ref.Namespace != "" && *ref.Namespace != c.pod.Namespace
	if !isPVC || inOtherNamespace {
		return unsupported
	}

	clone := "is a clone of PVC " + ref.Name
	source, found := c.lister.PVC(c.pod.Namespace, ref.Name)
	if !found {
		return c.verdict(Unknown, clone+", which does not exist", "create the source")
	}

	pv, bound := c.lister.PV(source.Spec.VolumeName)
	switch {
	case bound:
	case c.notProvisionedReason(source) != "":
		return unsupported
	case slices.Contains(translate.Claims(&c.pod.Spec), source.Name):
		return Verdict{} // this pod decides where both are provisioned
	default:
		return c.verdict(Unknown, clone+", which has no volume yet", "start a pod that mounts the source")
	}

	peer, managed := pv.GetLabels()[v1alpha1.LabelPeer]
	switch {
	case !managed:
		return unsupported
	case peer == "":
		return c.verdict(CannotFollow, clone+", whose volume is at home", "run the pod at home")
	}

	v := c.verdict(CloneInPeer, clone+", whose volume is in peer "+peer, "run the pod there")
	v.Peer = peer
	return v
}
