package handover

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Days can pass between start and finish. Each copy therefore records the UID of its original, and a digest of the
// content that the original had. Comparing each side with that digest shows which of them has changed.

// contentOf returns what users configure in an object, without the fields that a handover or one cluster sets.
func contentOf(o Object) any {
	switch o := o.(type) {
	case *appsv1.Deployment, *appsv1.StatefulSet:
		return TemplateOf(o).Spec
	case *batchv1.CronJob:
		return []any{o.Spec.Schedule, o.Spec.TimeZone, TemplateOf(o).Spec}
	case *corev1.Service:
		return internalSpec(&o.Spec)
	case *corev1.ServiceAccount:
		return corev1.ServiceAccount{ImagePullSecrets: o.ImagePullSecrets, AutomountServiceAccountToken: o.AutomountServiceAccountToken}
	case *corev1.Secret:
		return corev1.Secret{Data: o.Data}
	case *corev1.ConfigMap:
		return corev1.ConfigMap{Data: o.Data, BinaryData: o.BinaryData}
	}

	return withMetadata(o, metav1.ObjectMeta{})
}

// withMetadata returns a deep copy of an object that has other metadata, and no status.
func withMetadata(o Object, meta metav1.ObjectMeta) Object {
	o = o.DeepCopyObject().(Object)
	fields := reflect.ValueOf(o).Elem()
	fields.FieldByName("TypeMeta").SetZero()
	fields.FieldByName("ObjectMeta").Set(reflect.ValueOf(meta))
	if status := fields.FieldByName("Status"); status.IsValid() {
		status.SetZero()
	}
	return o
}

// digest returns a digest of an object's content. Its key is the UID of the Record's ConfigMap, which stays at home, so
// that a reader of a Secret's metadata in the cloud cannot guess a password with it.
func (p *planner) digest(o Object) string {
	var key []byte
	if stored := p.storedRecord(); stored != nil {
		key = []byte(stored.UID)
	}

	mac := hmac.New(sha256.New, key)
	_ = json.NewEncoder(mac).Encode(contentOf(o)) // API objects can be encoded
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// sourceAnnotation returns the value of v1alpha1.AnnotationHandoverSource for a copy of an object at home.
func (p *planner) sourceAnnotation(home Object) string {
	return string(home.GetUID()) + "/" + p.digest(home)
}

func sourceOf(native Object) (uid, digest string, found bool) {
	return strings.Cut(native.GetAnnotations()[v1alpha1.AnnotationHandoverSource], "/")
}

// hasChangedAtHome reports whether an object has changed at home since it was copied, in a way that the cloud lacks.
func (p *planner) hasChangedAtHome(home, native Object) bool {
	current := p.digest(home)
	if current == p.digest(native) {
		return false
	}
	if _, copied, found := sourceOf(native); found {
		return current != copied
	}

	// The object existed in the cloud before, or version 0.4 has copied it. The ID is the time when the handover began.
	return home.GetCreationTimestamp().Unix() > p.record.ID || slices.ContainsFunc(home.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool {
		return e.Manager != FieldManager && e.Subresource == "" && e.Time != nil && e.Time.Unix() > p.record.ID
	})
}

// hasLostOriginal reports whether the original of a copy was deleted, or replaced by a new installation of its Helm
// release. Such a copy may have the only password or key that fits the data on the disks.
func (p *planner) hasLostOriginal(native Object) bool {
	uid, _, found := sourceOf(native)
	if !found {
		return false
	}

	home := p.Home.Find(native)
	if home == nil {
		return true
	}
	return string(home.GetUID()) != uid && home.GetAnnotations()["meta.helm.sh/release-name"] != ""
}

// refresh gives a Secret or ConfigMap in the cloud the new data from home, if it still has exactly the data that was
// copied. Field managers would not prove that, because the removal of a key leaves no entry.
func (p *planner) refresh(native Object) *Step {
	if !isCopy(native) || !p.hasOtherData(native) || p.hasLostOriginal(native) {
		return nil
	}
	if _, copied, _ := sourceOf(native); copied != p.digest(native) {
		return nil
	}

	home := p.Home.Find(native)
	return patch(Cloud, native, func(o Object) {
		switch o := o.(type) {
		case *corev1.Secret:
			from := home.(*corev1.Secret)
			if ptr.Deref(o.Immutable, false) || o.Type != from.Type {
				return
			}
			o.Data = from.Data
		case *corev1.ConfigMap:
			from := home.(*corev1.ConfigMap)
			if ptr.Deref(o.Immutable, false) {
				return
			}
			o.Data = from.Data
			o.BinaryData = from.BinaryData
		}

		meta := p.copiedMetadata(native, home) // Helm keeps the state of a revision in the labels of its Secret
		o.SetLabels(meta.Labels)
		o.SetAnnotations(meta.Annotations)
	})
}

// checkChanges stops finish if home has a workload or configuration that the cloud would never get.
func (p *planner) checkChanges() *Step {
	var copyable, manual []string
	for _, home := range p.originals(slices.Concat(workloadKinds(), configKinds(), []Object{autoscalerKind(), &corev1.Service{}, &appsv1.DaemonSet{}})...) {
		_, isDaemonSet := home.(*appsv1.DaemonSet)
		native := p.Cloud.Find(home)
		switch {
		case native == nil && (isDaemonSet || TemplateOf(home) != nil):
			manual = append(manual, NameOf(home)+" was added at home")
		case native == nil:
			copyable = append(copyable, NameOf(home)+" exists only at home")
		case !p.hasChangedAtHome(home, native):
		case p.refresh(native) != nil:
			copyable = append(copyable, NameOf(home)+" has changed at home")
		default:
			manual = append(manual, NameOf(home)+" has changed at home")
		}
	}

	changes := strings.Join(slices.Concat(copyable, manual), ", ") // all that the override would give up
	switch {
	case len(copyable) > 0:
		return p.unlessSkipped(Changes, redirect(Start, "%s", changes))
	case len(manual) > 0:
		return p.unlessSkipped(Changes, stop("If the application needs these changes, make them in the cloud too.", "%s", changes))
	}
	return nil
}
