package translate

import (
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// StatusPatch returns the smallest strategic merge patch for pods/status that changes the status of local to want, or
// nil if they are equal. The patch has no resourceVersion. It ignores the order of conditions, and an
// observedGeneration of 0 in want or its conditions, since the API server keeps the old value.
func StatusPatch(local *corev1.Pod, want corev1.PodStatus) ([]byte, error) {
	status, err := statusDrift(&local.Status, &want)
	if err == nil && status == nil {
		return nil, nil
	}

	var patch []byte
	if err == nil {
		patch, err = json.Marshal(patchMap{"status": status})
	}
	if err != nil {
		return nil, fmt.Errorf("encode status patch of pod %s/%s: %w", local.Namespace, local.Name, err)
	}
	return patch, nil
}

// statusDrift returns the status fields that differ, or nil. Lists are replaced as a whole, with a $patch directive if
// the API would otherwise merge them.
func statusDrift(have, want *corev1.PodStatus) (patchMap, error) {
	var p patchMap
	if want.ObservedGeneration != 0 && want.ObservedGeneration != have.ObservedGeneration {
		p = setKey(p, "observedGeneration", want.ObservedGeneration)
	}

	p = stringDrift(p, "phase", have.Phase, want.Phase)
	p = stringDrift(p, "message", have.Message, want.Message)
	p = stringDrift(p, "reason", have.Reason, want.Reason)
	p = stringDrift(p, "nominatedNodeName", have.NominatedNodeName, want.NominatedNodeName)
	p = stringDrift(p, "hostIP", have.HostIP, want.HostIP)
	p = stringDrift(p, "podIP", have.PodIP, want.PodIP)
	p = stringDrift(p, "qosClass", have.QOSClass, want.QOSClass)
	p = stringDrift(p, "resize", have.Resize, want.Resize)
	if !have.StartTime.Equal(want.StartTime) {
		p = setKey(p, "startTime", want.StartTime)
	}
	if conditions := conditionsDrift(have.Conditions, want.Conditions); conditions != nil {
		p = setKey(p, "conditions", conditions)
	}

	p = mergedListDrift(p, "hostIPs", have.HostIPs, want.HostIPs)
	p = mergedListDrift(p, "podIPs", have.PodIPs, want.PodIPs)
	p = mergedListDrift(p, "resourceClaimStatuses", have.ResourceClaimStatuses, want.ResourceClaimStatuses)
	p = listDrift(p, "initContainerStatuses", have.InitContainerStatuses, want.InitContainerStatuses)
	p = listDrift(p, "containerStatuses", have.ContainerStatuses, want.ContainerStatuses)
	p = listDrift(p, "ephemeralContainerStatuses", have.EphemeralContainerStatuses, want.EphemeralContainerStatuses)
	p = mergedListDrift(p, "nodeAllocatableResourceClaimStatuses",
		have.NodeAllocatableResourceClaimStatuses, want.NodeAllocatableResourceClaimStatuses)
	p = listDrift(p, "volumeHealth", have.VolumeHealth, want.VolumeHealth)

	p, err := structDrift(p, "extendedResourceClaimStatus", have.ExtendedResourceClaimStatus, want.ExtendedResourceClaimStatus)
	if err == nil {
		p, err = structDrift(p, "resources", have.Resources, want.Resources)
	}
	if err == nil && !equality.Semantic.DeepEqual(have.AllocatedResources, want.AllocatedResources) {
		p, err = structDrift(p, "allocatedResources", &have.AllocatedResources, &want.AllocatedResources)
	}
	return p, err
}

func stringDrift[S ~string](p patchMap, key string, have, want S) patchMap {
	switch want {
	case have:
		return p
	case "":
		return setKey(p, key, nil)
	}
	return setKey(p, key, want)
}

// listDrift handles lists without a merge strategy, which a patch replaces.
func listDrift[T any](p patchMap, key string, have, want []T) patchMap {
	switch {
	case (len(have) == 0 && len(want) == 0) || equality.Semantic.DeepEqual(have, want):
		return p
	case len(want) == 0:
		return setKey(p, key, nil)
	}
	return setKey(p, key, want)
}

// mergedListDrift handles lists with a merge strategy, which need the replace directive.
func mergedListDrift[T any](p patchMap, key string, have, want []T) patchMap {
	switch {
	case (len(have) == 0 && len(want) == 0) || equality.Semantic.DeepEqual(have, want):
		return p
	case len(want) == 0:
		return setKey(p, key, nil)
	case len(have) == 0:
		return setKey(p, key, want)
	}

	list := make([]any, 0, len(want)+1)
	list = append(list, patchMap{"$patch": "replace"})
	for i := range want {
		list = append(list, want[i])
	}
	return setKey(p, key, list)
}

// structDrift handles structs and maps, which need the replace directive.
func structDrift[T any](p patchMap, key string, have, want *T) (patchMap, error) {
	if equality.Semantic.DeepEqual(have, want) {
		return p, nil
	}

	old, err := toPatchMap(have)
	if err != nil {
		return nil, err
	}

	fields, err := toPatchMap(want)
	if err != nil {
		return nil, err
	}
	if fields == nil {
		return setKey(p, key, nil), nil
	}
	if len(old) > 0 { // with nothing to replace, the directive would act as a deletion
		fields["$patch"] = "replace"
	}

	return setKey(p, key, fields), nil
}

// toPatchMap converts a value to its JSON object form. It returns nil for null.
func toPatchMap(value any) (fields patchMap, err error) {
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &fields)
	}
	return fields, err
}

// conditionsDrift returns the patch for conditions, which are merged by type.
func conditionsDrift(have, want []corev1.PodCondition) []patchMap {
	var list []patchMap
	for i := range want {
		old := Condition(have, want[i].Type)
		if old == nil {
			old = &corev1.PodCondition{}
		}
		if c := conditionDrift(old, &want[i]); c != nil {
			list = append(list, setKey(c, "type", want[i].Type))
		}
	}

	for i := range have {
		if Condition(want, have[i].Type) == nil {
			list = append(list, patchMap{"$patch": "delete", "type": have[i].Type})
		}
	}
	return list
}

// conditionDrift returns the fields of a condition that differ, or nil.
func conditionDrift(have, want *corev1.PodCondition) patchMap {
	var p patchMap
	if have.Type == "" {
		p = patchMap{}
	}
	if want.ObservedGeneration != 0 && want.ObservedGeneration != have.ObservedGeneration {
		p = setKey(p, "observedGeneration", want.ObservedGeneration)
	}

	p = stringDrift(p, "status", have.Status, want.Status)
	p = timeDrift(p, "lastProbeTime", &have.LastProbeTime, &want.LastProbeTime)
	p = timeDrift(p, "lastTransitionTime", &have.LastTransitionTime, &want.LastTransitionTime)
	p = stringDrift(p, "reason", have.Reason, want.Reason)
	return stringDrift(p, "message", have.Message, want.Message)
}

// timeDrift writes null for the zero time, as the API does.
func timeDrift(p patchMap, key string, have, want *metav1.Time) patchMap {
	if have.Equal(want) {
		return p
	}
	return setKey(p, key, *want)
}
