//go:build linux

package fuzz

import (
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// notSettable returns the fields that a user cannot set when creating a pod, each with the reason. TestCoverage does
// not descend into them.
func notSettable() map[string]string {
	const byServer = "the API server writes it"
	const alpha = "an API server drops it unless an alpha feature gate is enabled (1.37)"
	return map[string]string{
		"ObjectMeta.selfLink":                   "it is deprecated and never populated",
		"ObjectMeta.uid":                        byServer,
		"ObjectMeta.resourceVersion":            "the API server rejects it",
		"ObjectMeta.generation":                 byServer,
		"ObjectMeta.creationTimestamp":          byServer,
		"ObjectMeta.deletionTimestamp":          byServer,
		"ObjectMeta.deletionGracePeriodSeconds": byServer,
		"ObjectMeta.managedFields":              byServer,
		"OwnerReference.controller":             "it requires a controller of that kind",
		"PodSpec.ephemeralContainers":           "the API server accepts them only through the subresource",

		"EmptyDirVolumeSource.mode":           alpha,
		"KeyToPath.user":                      alpha,
		"SecretVolumeSource.defaultUser":      alpha,
		"DownwardAPIVolumeFile.user":          alpha,
		"DownwardAPIVolumeSource.defaultUser": alpha,
		"ConfigMapVolumeSource.defaultUser":   alpha,
		"ServiceAccountTokenProjection.user":  alpha,
		"ClusterTrustBundleProjection.user":   alpha,
		"PodCertificateProjection.user":       alpha,
		"ProjectedVolumeSource.defaultUser":   alpha,
		"VolumeMount.bindMountOptions":        alpha,
		"HTTPGetAction.protocol":              alpha,
		"GRPCAction.mode":                     alpha,
		"PodSpec.evictionResponders":          alpha,
	}
}

// TestCoverage fails if the API has a user-settable field that no generated pod sets.
func TestCoverage(t *testing.T) {
	const pods = 4000
	except := notSettable()
	set := map[string]bool{}
	for i := range uint64(pods) {
		pod := newPod(1, i)
		note := func(key string, _ reflect.Value) bool {
			set[key] = true
			return true
		}
		walkValue(reflect.ValueOf(pod.ObjectMeta), note)
		walkValue(reflect.ValueOf(pod.Spec), note)
	}

	seen := map[reflect.Type]bool{}
	missing := func(key string, _ reflect.Value) bool {
		_, exempt := except[key]
		switch {
		case exempt && set[key]:
			t.Errorf("%s is set, although %s", key, except[key])
		case !exempt && !set[key]:
			t.Errorf("none of %d pods sets %s: set it in newPod, or add it to notSettable with a reason", pods, key)
		}
		return !exempt
	}

	walkType(reflect.TypeFor[corev1.Pod]().Field(1).Type, seen, missing) // metadata
	walkType(reflect.TypeFor[corev1.PodSpec](), seen, missing)
}

func TestNewPod_SameSeedSamePod(t *testing.T) {
	for i := range uint64(200) {
		a := newPod(7, i)
		b := newPod(7, i)
		if !reflect.DeepEqual(a, b) {
			t.Fatalf("pod %d differs between two calls with the same seed", i)
		}
	}
}
