package twindisks

import (
	"cmp"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Annotations in which a retained PersistentVolume records its twin. Only this package reads them. They have their own
// prefix, because the twin's keys have another meaning on a PersistentVolume.
const (
	recordPrefix     = v1alpha1.TwinRecordPrefix
	recordNamespace  = recordPrefix + "namespace"
	recordName       = recordPrefix + "name"
	recordUID        = recordPrefix + "uid"
	recordRequest    = recordPrefix + "request"
	recordSuperseded = recordPrefix + "superseded" // a PVC with another disk has had the twin's name since
)

// recordedAnnotations maps the annotations by which the consumer knows a twin to their keys in the record. The consumer
// restores all other metadata.
func recordedAnnotations() map[string]string {
	return map[string]string{
		v1alpha1.AnnotationOriginUID:       recordPrefix + "origin-uid",
		v1alpha1.AnnotationOriginNamespace: recordPrefix + "origin-namespace",
		v1alpha1.AnnotationOriginName:      recordPrefix + "origin-name",
		v1alpha1.AnnotationTransferredBy:   recordPrefix + "transferred-by",

		"volume.kubernetes.io/storage-provisioner": recordPrefix + "storage-provisioner", // says whether the disk can be cloned
	}
}

func recordedTwin(pv *corev1.PersistentVolume) cache.ObjectName {
	return cache.NewObjectName(pv.Annotations[recordNamespace], pv.Annotations[recordName])
}

// recordedRequest returns the storage that the twin of a retained volume counted towards the quota.
func recordedRequest(pv *corev1.PersistentVolume) resource.Quantity {
	request, err := resource.ParseQuantity(pv.Annotations[recordRequest])
	if err != nil {
		return *pv.Spec.Capacity.Storage()
	}
	return request
}

func isRetain(pv *corev1.PersistentVolume) bool {
	return pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain
}

// withRecord returns a copy of pv that has the policy Retain, and all that is needed to restore twin.
func withRecord(pv *corev1.PersistentVolume, twin *corev1.PersistentVolumeClaim, tenant string) *corev1.PersistentVolume {
	out := withoutRecord(pv)
	out.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	metav1.SetMetaDataLabel(&out.ObjectMeta, v1alpha1.LabelRetainedFor, tenant)
	metav1.SetMetaDataAnnotation(&out.ObjectMeta, v1alpha1.AnnotationPolicyAfterRestore, string(pv.Spec.PersistentVolumeReclaimPolicy))

	request := twin.Spec.Resources.Requests.Storage()
	if capacity := pv.Spec.Capacity.Storage(); request.Cmp(*capacity) > 0 {
		request = capacity // the consumer repeats the unfinished expansion
	}

	out.Annotations[recordNamespace] = twin.Namespace
	out.Annotations[recordName] = twin.Name
	out.Annotations[recordUID] = cmp.Or(twin.Annotations[v1alpha1.AnnotationRestoredFrom], string(twin.UID))
	out.Annotations[recordRequest] = request.String()
	for key, recordKey := range recordedAnnotations() {
		if value := twin.Annotations[key]; value != "" {
			out.Annotations[recordKey] = value
		}
	}
	return out
}

// withoutRecord returns a copy of pv that has no record, and the same reclaim policy.
func withoutRecord(pv *corev1.PersistentVolume) *corev1.PersistentVolume {
	out := pv.DeepCopy()
	delete(out.Labels, v1alpha1.LabelRetainedFor)
	delete(out.Annotations, v1alpha1.AnnotationPolicyAfterRestore)
	maps.DeleteFunc(out.Annotations, func(key, _ string) bool { return strings.HasPrefix(key, recordPrefix) })
	return out
}

// withOriginalPolicy undoes withRecord.
func withOriginalPolicy(pv *corev1.PersistentVolume) *corev1.PersistentVolume {
	out := withoutRecord(pv)
	if policy := pv.Annotations[v1alpha1.AnnotationPolicyAfterRestore]; policy != "" {
		out.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimPolicy(policy)
	}
	return out
}

// restoredTwin returns the twin that pv records. The twin names its volume, so no empty disk is provisioned for it.
func restoredTwin(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	name := recordedTwin(pv)
	twin := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:  name.Namespace,
			Name:       name.Name,
			Labels:     map[string]string{v1alpha1.LabelOrigin: pv.Labels[v1alpha1.LabelRetainedFor]},
			Finalizers: []string{v1alpha1.FinalizerRetainDisk},
			Annotations: map[string]string{
				v1alpha1.AnnotationRetainDisk:   "true",
				v1alpha1.AnnotationRestoredFrom: pv.Annotations[recordUID],
			},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			VolumeName:                pv.Name,
			StorageClassName:          &pv.Spec.StorageClassName,
			VolumeAttributesClassName: pv.Spec.VolumeAttributesClassName,
			AccessModes:               pv.Spec.AccessModes,
			VolumeMode:                pv.Spec.VolumeMode,
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: recordedRequest(pv)},
			},
		},
	}

	for key, recordKey := range recordedAnnotations() {
		if value := pv.Annotations[recordKey]; value != "" {
			twin.Annotations[key] = value
		}
	}
	return twin
}
