package translate

import (
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// webPod returns a small local pod.
func webPod() *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: "web", UID: "1111", Generation: 1,
			Labels:      map[string]string{"app": "web"},
			Annotations: map[string]string{"note": "hello"},
		},
		Spec: corev1.PodSpec{
			NodeName:       "spillway-peer",
			RestartPolicy:  corev1.RestartPolicyAlways,
			InitContainers: []corev1.Container{{Name: "setup", Image: "setup:1"}},
			Containers: []corev1.Container{
				{Name: "web", Image: "web:1", Resources: resources("100m", "64Mi")},
				{Name: "log", Image: "log:1"},
			},
			Tolerations: []corev1.Toleration{{Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists}},
		},
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}
}

func resources(cpu, memory string) corev1.ResourceRequirements {
	return corev1.ResourceRequirements{Requests: corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory),
	}}
}

// admittedTwin returns the twin of local after extensive mutation by the provider's admission.
func admittedTwin(local *corev1.Pod) *corev1.Pod {
	twin := Twin(local, testEnv())
	twin.ManagedFields = managedFieldsFor(local)
	grace := int64(30)
	seconds := int64(300)
	twin.Labels["provider/team"] = "blue"
	twin.Annotations["cni/ip"] = "10.0.0.7"
	twin.Spec.ServiceAccountName = "default"
	twin.Spec.SchedulerName = "default-scheduler"
	twin.Spec.NodeName = "worker-1"
	twin.Spec.TerminationGracePeriodSeconds = &grace
	twin.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "mirror"}}
	twin.Spec.Tolerations = append(twin.Spec.Tolerations, corev1.Toleration{
		Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute,
		TolerationSeconds: &seconds,
	})

	twin.Spec.Containers = append([]corev1.Container{{Name: "mesh", Image: "mesh:9"}}, twin.Spec.Containers...)
	for i := range twin.Spec.Containers {
		c := &twin.Spec.Containers[i]
		c.Image = "mirror.example/" + c.Image
		c.ImagePullPolicy = corev1.PullAlways
		if c.Resources.Requests == nil {
			c.Resources = resources("0", "0")
		}
		c.Resources.Limits = resources("2", "1Gi").Requests
	}

	return twin
}

// managedFieldsFor returns the managedFields that record Spillway as the writer of local's labels and annotations.
func managedFieldsFor(local *corev1.Pod) []metav1.ManagedFieldsEntry {
	fields := `{"f:metadata":{"f:labels":{".":{}`
	for key := range local.Labels {
		fields += `,"f:` + key + `":{}`
	}

	fields += `},"f:annotations":{".":{}`
	for key := range local.Annotations {
		fields += `,"f:` + key + `":{}`
	}

	fields += `}}}`
	return []metav1.ManagedFieldsEntry{
		{Manager: "kubelet", Subresource: "status", FieldsV1: &metav1.FieldsV1{}},
		{Manager: v1alpha1.FieldManager, Operation: metav1.ManagedFieldsOperationUpdate, FieldsV1: metav1.NewFieldsV1(fields)},
	}
}

func TestDrift(t *testing.T) {
	type pods struct{ local, twin *corev1.Pod }
	for name, row := range map[string]struct {
		change      func(p pods)
		patch       string
		subresource string
	}{
		"additions by the provider are ignored": {},
		"status is ignored": {
			change: func(p pods) { p.twin.Status.Phase = corev1.PodRunning },
		},
		"changed image": {
			change: func(p pods) { p.local.Spec.Containers[0].Image = "web:2" },
			patch: `{"metadata":{"annotations":{"spillway.dev/origin-images":"HASHES"}},` +
				`"spec":{"containers":[{"image":"web:2","name":"web"}]}}`,
		},
		"changed init container image": {
			change: func(p pods) { p.local.Spec.InitContainers[0].Image = "setup:2" },
			patch: `{"metadata":{"annotations":{"spillway.dev/origin-images":"HASHES"}},` +
				`"spec":{"initContainers":[{"image":"setup:2","name":"setup"}]}}`,
		},
		"changed image without recorded hashes": {
			change: func(p pods) {
				p.local.Spec.Containers[0].Image = "web:2"
				delete(p.twin.Annotations, v1alpha1.AnnotationImages)
			},
			patch: `{"metadata":{"annotations":{"spillway.dev/origin-images":"HASHES"}},` +
				`"spec":{"containers":[{"image":"web:2","name":"web"},{"image":"log:1","name":"log"}]}}`,
		},
		"a label and an annotation are added or changed": {
			change: func(p pods) {
				p.local.Labels["tier"] = "front"
				p.local.Annotations["note"] = "bye"
			},
			patch: `{"metadata":{"annotations":{"note":"bye"},"labels":{"tier":"front"}}}`,
		},
		"a label and an annotation are removed": {
			change: func(p pods) {
				p.local.Labels = nil
				p.local.Annotations = nil
			},
			patch: `{"metadata":{"annotations":{"note":null},"labels":{"app":null}}}`,
		},
		"nothing is removed without managedFields": {
			change: func(p pods) {
				p.local.Labels = nil
				p.local.Annotations = nil
				p.twin.ManagedFields = nil
			},
		},
		"nothing is removed with malformed managedFields": {
			change: func(p pods) {
				p.local.Labels = nil
				p.twin.ManagedFields[1].FieldsV1 = metav1.NewFieldsV1(`{"f:metadata":[`)
			},
		},
		"reserved keys on the local pod are not reflected": {
			change: func(p pods) {
				p.local.Labels[v1alpha1.LabelOrigin] = "another consumer"
				p.local.Annotations[v1alpha1.AnnotationOriginUID] = "2222"
				p.local.Annotations[corev1.LastAppliedConfigAnnotation] = "{}"
				p.local.Labels[corev1.LabelTopologyZone] = "home-1a"
			},
		},
		"the virtual node label was removed": {
			change: func(p pods) { delete(p.twin.Labels, v1alpha1.LabelNode) },
			patch:  `{"metadata":{"labels":{"spillway.dev/virtual-node":"spillway-peer"}}}`,
		},
		"a deadline is set": {
			change: func(p pods) { p.local.Spec.ActiveDeadlineSeconds = ptr.To[int64](60) },
			patch:  `{"spec":{"activeDeadlineSeconds":60}}`,
		},
		"a longer deadline is refused by the API": {
			change: func(p pods) {
				p.local.Spec.ActiveDeadlineSeconds = ptr.To[int64](60)
				p.twin.Spec.ActiveDeadlineSeconds = ptr.To[int64](30)
			},
		},
		"a negative grace period becomes 1": {
			change: func(p pods) {
				p.local.Spec.TerminationGracePeriodSeconds = ptr.To[int64](1)
				p.twin.Spec.TerminationGracePeriodSeconds = ptr.To[int64](-1)
			},
			patch: `{"spec":{"terminationGracePeriodSeconds":1}}`,
		},
		"a toleration is added": {
			change: func(p pods) {
				p.local.Spec.Tolerations = append(p.local.Spec.Tolerations,
					corev1.Toleration{Key: corev1.TaintNodeUnreachable, Operator: corev1.TolerationOpExists})
			},
			patch: `{"spec":{"tolerations":[{"key":"node.kubernetes.io/not-ready","operator":"Exists","effect":"NoExecute",` +
				`"tolerationSeconds":300},{"key":"node.kubernetes.io/unreachable","operator":"Exists"}]}}`,
		},
		"a toleration of a taint of home is added": {
			change: func(p pods) {
				p.local.Spec.Tolerations = append(p.local.Spec.Tolerations,
					corev1.Toleration{Key: "gpu", Operator: corev1.TolerationOpExists})
			},
		},
		"a twin from an older version has all local tolerations": {
			change: func(p pods) {
				all := corev1.Toleration{Operator: corev1.TolerationOpExists}
				p.local.Spec.Tolerations = []corev1.Toleration{all}
				p.twin.Spec.Tolerations = []corev1.Toleration{all}
			},
		},
		"a twin from an older version has autoscaler annotations": {
			change: func(p pods) {
				annotations := map[string]string{autoscaler.AnnotationSafeToEvict: "false", "karpenter.sh/do-not-disrupt": "true", "note": "hello"}
				p.local.Annotations = annotations
				p.twin.Annotations = map[string]string{v1alpha1.AnnotationImages: imageHashes(&p.local.Spec)}
				for key, value := range annotations {
					p.twin.Annotations[key] = value
				}
				p.twin.ManagedFields = managedFieldsFor(p.local)
			},
		},
		"autoscaler annotations are added or removed at home": {
			change: func(p pods) {
				p.local.Annotations["karpenter.sh/do-not-disrupt"] = "true"
				p.twin.Annotations["karpenter.sh/do-not-evict"] = "true"
			},
		},
		"tolerationSeconds changes": {
			change: func(p pods) {
				p.local.Spec.Tolerations = append(p.local.Spec.Tolerations, corev1.Toleration{
					Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists,
					Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](10),
				})
			},
			patch: `{"spec":{"tolerations":[{"key":"node.kubernetes.io/not-ready","operator":"Exists","effect":"NoExecute","tolerationSeconds":10}]}}`,
		},
		"the pod is held during an outage": {
			change: func(p pods) {
				toleration := corev1.Toleration{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists,
					Effect: corev1.TaintEffectNoExecute, TolerationSeconds: ptr.To[int64](10)}
				p.twin.Spec.Tolerations = append(p.twin.Spec.Tolerations, toleration)
				toleration.TolerationSeconds = ptr.To[int64](HeldTolerationSeconds(10))
				p.local.Spec.Tolerations = append(p.local.Spec.Tolerations, toleration)
			},
		},
		"resources change": {
			change:      func(p pods) { p.local.Spec.Containers[0].Resources = resources("200m", "64Mi") },
			patch:       `{"spec":{"containers":[{"name":"web","resources":{"requests":{"cpu":"200m"}}}]}}`,
			subresource: SubresourceResize,
		},
		"pod-level resources change": {
			change: func(p pods) {
				r := resources("1", "1Gi")
				p.local.Spec.Resources = &r
			},
			patch:       `{"spec":{"resources":{"requests":{"cpu":"1","memory":"1Gi"}}}}`,
			subresource: SubresourceResize,
		},
		"an ephemeral container loses the mounts of dropped volumes": {
			change: func(p pods) {
				p.local.Spec.EphemeralContainers = []corev1.EphemeralContainer{{
					TargetContainerName: "web",
					EphemeralContainerCommon: corev1.EphemeralContainerCommon{
						Name: "debug", Image: "box", VolumeMounts: []corev1.VolumeMount{{Name: "kube-api-access-x", MountPath: "/var/run"}},
					},
				}}
			},
			patch:       `{"spec":{"ephemeralContainers":[{"name":"debug","image":"box","resources":{},"targetContainerName":"web"}]}}`,
			subresource: SubresourceEphemeralContainers,
		},
		"the pod itself comes first": {
			change: func(p pods) {
				p.local.Labels["tier"] = "front"
				p.local.Spec.Containers[0].Resources = resources("200m", "64Mi")
			},
			patch: `{"metadata":{"labels":{"tier":"front"}}}`,
		},
		"a terminating twin is not patched": {
			change: func(p pods) {
				p.local.Labels["tier"] = "front"
				p.twin.DeletionTimestamp = &metav1.Time{}
			},
		},
		"a terminal twin is not patched": {
			change: func(p pods) {
				p.local.Labels["tier"] = "front"
				p.twin.Status.Phase = corev1.PodSucceeded
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := pods{local: webPod()}
			p.twin = admittedTwin(p.local)
			if row.change != nil {
				row.change(p)
			}

			checkStripped(t, p.local, p.twin, testEnv())
			patch, subresource, err := Drift(p.local, p.twin, testEnv())
			if err != nil {
				t.Fatal(err)
			}

			want := strings.Replace(row.patch, "HASHES", imageHashes(&p.local.Spec), 1)
			if diff := gocmp.Diff(want, string(patch)); diff != "" || subresource != row.subresource {
				t.Errorf("subresource %q, want %q; patch (-want +got):\n%s", subresource, row.subresource, diff)
			}
			if patch != nil {
				checkConverged(t, p.local, applyPatch(t, p.twin, patch), subresource)
			}
		})
	}
}

// checkConverged checks that the subresource needs no further patch.
func checkConverged(t *testing.T, local, twin *corev1.Pod, subresource string) {
	t.Helper()
	if patch, next, _ := Drift(local, twin, testEnv()); patch != nil && next == subresource {
		t.Errorf("after the patch there is still %s", patch)
	}
}

// TestDrift_LastEphemeralContainerFirst checks that an earlier container, which the provider may always reject, does
// not block later ones.
func TestDrift_LastEphemeralContainerFirst(t *testing.T) {
	local := webPod()
	twin := admittedTwin(local)
	for _, name := range []string{"privileged", "debug"} {
		local.Spec.EphemeralContainers = append(local.Spec.EphemeralContainers, corev1.EphemeralContainer{
			EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: name, Image: "box"},
		})
	}

	for _, want := range []string{"debug", "privileged"} {
		patch, subresource, err := Drift(local, twin, testEnv())
		if err != nil {
			t.Fatal(err)
		}
		if text := `{"spec":{"ephemeralContainers":[{"name":"` + want +
			`","image":"box","resources":{}}]}}`; string(patch) != text || subresource != SubresourceEphemeralContainers {
			t.Errorf("patch %s of %q, want %s", patch, subresource, text)
		}
		twin = applyPatch(t, twin, patch)
	}

	if patch, _, err := Drift(local, twin, testEnv()); patch != nil || err != nil {
		t.Errorf("still drifts by %s (%v)", patch, err)
	}
}

// TestDrift_RandomPodsConverge checks that a new twin has no drift, and that random changes converge within two
// patches.
func TestDrift_RandomPodsConverge(t *testing.T) {
	fill := validFiller(3)
	for range randomPods / 4 {
		var local, other corev1.Pod
		fill.Fill(&local)
		fill.Fill(&other)
		local.Status = corev1.PodStatus{}
		local.DeletionTimestamp = nil
		local.Spec.EphemeralContainers = nil

		twin := Twin(&local, testEnv())
		if patch, _, err := Drift(&local, twin, testEnv()); patch != nil || err != nil {
			t.Fatalf("a new twin drifts by %s (%v)", patch, err)
		}

		nameContainers(&local)
		twin = Twin(&local, testEnv())
		local.Labels = other.Labels
		local.Annotations = other.Annotations
		local.Spec.Tolerations = other.Spec.Tolerations
		local.Spec.ActiveDeadlineSeconds = other.Spec.ActiveDeadlineSeconds

		for i := range local.Spec.Containers {
			local.Spec.Containers[i].Image = "other"
			local.Spec.Containers[i].Resources = resources("1", "1Gi")
		}

		for round := 0; ; round++ {
			patch, _, err := Drift(&local, twin, testEnv())
			if err != nil {
				t.Fatal(err)
			}
			if patch == nil {
				break
			}
			if round == 2 {
				t.Fatalf("still drifts by %s", patch)
			}
			twin = applyPatch(t, twin, patch)
		}
	}
}

func nameContainers(pod *corev1.Pod) {
	for i := range pod.Spec.Containers {
		pod.Spec.Containers[i].Name = string(rune('a' + i))
	}
	for i := range pod.Spec.InitContainers {
		pod.Spec.InitContainers[i].Name = string(rune('m' + i))
	}
}

func TestTrimTwin_KeepsSpillwayEntry(t *testing.T) {
	local := webPod()
	twin := admittedTwin(local)
	TrimTwin(twin)
	if len(twin.ManagedFields) != 1 {
		t.Errorf("%d entries are left, want only Spillway's", len(twin.ManagedFields))
	}

	local.Labels = nil
	patch, _, _ := Drift(local, twin, testEnv())
	if want := `{"metadata":{"labels":{"app":null}}}`; string(patch) != want {
		t.Errorf("drift %s, want %s", patch, want)
	}
}
