package handover

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// copied is the value of v1alpha1.LabelHandover.
const copied = "copy"

// configKinds returns the kinds that are copied before the workloads.
func configKinds() []Object {
	return []Object{&corev1.Secret{}, &corev1.ConfigMap{}, &corev1.ServiceAccount{}, &rbacv1.Role{}, &rbacv1.RoleBinding{},
		&networkingv1.NetworkPolicy{}, &policyv1.PodDisruptionBudget{}, &corev1.LimitRange{}, &corev1.ResourceQuota{}}
}

// autoscalerKind returns an empty HPA. HPAs are copied after the workloads, so that they do not scale a workload while
// it moves.
func autoscalerKind() Object { return &autoscalingv2.HorizontalPodAutoscaler{} }

// CopiedKinds returns an empty object of each kind that a handover creates in the cloud.
func CopiedKinds() []Object {
	return slices.Concat(workloadKinds(), configKinds(), []Object{autoscalerKind(), &corev1.Service{}, &corev1.PersistentVolumeClaim{}})
}

func isCopy(o Object) bool { return o != nil && o.GetLabels()[v1alpha1.LabelHandover] == copied }

// isGenerated reports whether Kubernetes or Spillway has created an object for one cluster only.
func isGenerated(o Object) bool {
	switch o := o.(type) {
	case *corev1.Secret:
		if o.Type == corev1.SecretTypeServiceAccountToken {
			return true
		}
	case *corev1.ConfigMap:
		return slices.Contains([]string{"kube-root-ca.crt", "openshift-service-ca.crt", "istio-ca-root-cert"}, o.Name)
	case *corev1.Service:
		if o.Namespace == metav1.NamespaceDefault && o.Name == "kubernetes" {
			return true
		}
	}

	return slices.ContainsFunc([]string{v1alpha1.LabelExchange, v1alpha1.LabelOrigin, v1alpha1.LabelVolumeTransfer, v1alpha1.LabelGuard},
		func(key string) bool { return o.GetLabels()[key] != "" })
}

func (p *planner) leaves(o Object) bool { return slices.Contains(p.record.Leave, NameOf(o)) }

// originals returns the objects of some kinds that are copied: those at home, and those that only the manifests have.
func (p *planner) originals(kinds ...Object) (out []Object) {
	for _, kind := range kinds {
		out = append(out, p.Home.list(p.Namespace, kind)...)
		if p.Manifests != nil {
			out = append(out, slices.DeleteFunc(p.Manifests.list(p.Namespace, kind), func(o Object) bool { return p.Home.Find(o) != nil })...)
		}
	}

	return slices.DeleteFunc(out, func(o Object) bool {
		if a, ok := o.(*autoscalingv2.HorizontalPodAutoscaler); ok &&
			slices.Contains(p.record.Leave, strings.ToLower(a.Spec.ScaleTargetRef.Kind)+"/"+a.Spec.ScaleTargetRef.Name) {
			return true
		}
		return isGenerated(o) || p.leaves(o) || o.GetDeletionTimestamp() != nil
	})
}

// argoTrackingID is the annotation by which Argo CD recognizes the objects of an application.
const argoTrackingID = "argocd.argoproj.io/tracking-id"

// dropTracking removes the annotations by which the cloud's Argo CD would take a copy for part of an application of the
// same name, and prune it. Adoption does not need them.
func dropTracking(annotations map[string]string) {
	delete(annotations, argoTrackingID)
	delete(annotations, "argocd.argoproj.io/installation-id")
}

func isManagedByArgoCD(o Object) bool {
	return slices.ContainsFunc(o.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return strings.HasPrefix(e.Manager, "argocd-") })
}

// unmarkCopy makes a copy an ordinary object of the cloud.
func unmarkCopy(o Object) {
	delete(o.GetLabels(), v1alpha1.LabelHandover)
	delete(o.GetAnnotations(), v1alpha1.AnnotationHandoverHold)
	delete(o.GetAnnotations(), v1alpha1.AnnotationHandoverSource)
	if !isManagedByArgoCD(o) {
		dropTracking(o.GetAnnotations()) // version 0.4 copied Argo CD's tracking annotations
	}
}

// copiedMetadata returns the metadata of a copy, with the labels and annotations of base and then those of overlay.
func (p *planner) copiedMetadata(base, overlay Object) metav1.ObjectMeta {
	meta := named(base.GetNamespace(), base.GetName())
	meta.Labels = map[string]string{}
	meta.Annotations = map[string]string{}
	for _, o := range []Object{base, overlay} {
		maps.Copy(meta.Labels, o.GetLabels())
		maps.Copy(meta.Annotations, o.GetAnnotations())
	}

	meta.Labels[v1alpha1.LabelHandover] = copied
	delete(meta.Annotations, "deployment.kubernetes.io/revision")
	dropTracking(meta.Annotations)
	if home := p.Home.Find(base); home != nil {
		meta.Annotations[v1alpha1.AnnotationHandoverSource] = p.sourceAnnotation(home)
	}
	return meta
}

// copyOf returns the native copy of an object. It keeps the labels and annotations by which Helm and kubectl adopt it.
func (p *planner) copyOf(original Object) Object {
	manifest := p.manifestOf(original)
	source := cmp.Or(manifest, original)
	o := withMetadata(source, p.copiedMetadata(original, source))

	switch o := o.(type) {
	case *corev1.ServiceAccount:
		o.Secrets = nil // these Secrets are tokens that are valid only at home
	case *corev1.Service:
		o.Spec = internalSpec(&o.Spec)
	case *appsv1.StatefulSet:
		o.Spec.PersistentVolumeClaimRetentionPolicy = retainPVCs()
		for i := range o.Spec.VolumeClaimTemplates {
			if manifest == nil {
				p.adaptClass(o, &o.Spec.VolumeClaimTemplates[i])
			}
		}
	}
	if TemplateOf(o) != nil {
		p.hold(Cloud, o, 0)
	}
	return o
}

// adaptClass gives a volumeClaimTemplate the StorageClass of its disks, if the class that the template names is
// missing in the cloud or has Spillway's provisioner. Otherwise the class is kept: the field is immutable, so the
// user's manifests could not be applied after a change.
func (p *planner) adaptClass(set *appsv1.StatefulSet, template *corev1.PersistentVolumeClaim) {
	name := volumes.ClassOf(template)
	if class := Get[storagev1.StorageClass](p.Cloud.Objects, "", name); name == "" || (class != nil && class.Provisioner != v1alpha1.VolumeProvisioner) {
		return
	}

	template.Spec.StorageClassName = nil
	delete(template.Annotations, corev1.BetaStorageClassAnnotation)
	for _, d := range p.record.Disks {
		if pv := p.volume(d); pv != nil && strings.HasPrefix(d.PVC, template.Name+"-"+set.Name+"-") {
			template.Spec.StorageClassName = &pv.Spec.StorageClassName
		}
	}
}

// userKeys returns the labels or annotations that no controller has set for one cluster.
func userKeys(m map[string]string) map[string]string {
	m = maps.Clone(m)
	dropTracking(m)
	maps.DeleteFunc(m, func(key, _ string) bool {
		return key == corev1.LabelMetadataName || slices.ContainsFunc([]string{v1alpha1.KeyPrefix, "pv.kubernetes.io/", "volume.kubernetes.io/",
			"volume.beta.kubernetes.io/", "openshift.io/sa.scc."}, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})
	return m
}

// createNamespace creates the native namespace. One that an earlier handover has created for mirror Services gets its labels now.
func (p *planner) createNamespace() *Step {
	want := &corev1.Namespace{ObjectMeta: named("", p.Namespace)}
	if home := Get[corev1.Namespace](p.Home.Objects, "", p.Namespace); home != nil {
		want.Labels = userKeys(home.Labels)
		want.Annotations = userKeys(home.Annotations)
	}

	switch have := Get[corev1.Namespace](p.Cloud.Objects, "", p.Namespace); {
	case have == nil:
		return create(Cloud, want)
	case have.Labels[v1alpha1.LabelHandoverLink] != "":
		return patch(Cloud, have, func(o *corev1.Namespace) {
			delete(o.Labels, v1alpha1.LabelHandoverLink)
			maps.Copy(o.Labels, want.Labels)
			for key, value := range want.Annotations {
				set(&o.Annotations, key, value)
			}
		})
	}

	return nil
}

// copyAll copies the objects of some kinds. Those that exist in the cloud stay unchanged, unless they can be refreshed.
func (p *planner) copyAll(kinds ...Object) func() *Step {
	return func() *Step {
		return each(p.originals(kinds...), func(o Object) *Step {
			have := p.Cloud.Find(o)
			if have == nil {
				return create(Cloud, p.copyOf(o))
			}

			if account, ok := have.(*corev1.ServiceAccount); ok && isPristine(account) {
				want := p.copyOf(o).(*corev1.ServiceAccount)
				return patch(Cloud, account, func(o *corev1.ServiceAccount) {
					o.Labels = want.Labels
					o.Annotations = want.Annotations
					o.ImagePullSecrets = want.ImagePullSecrets
					o.AutomountServiceAccountToken = want.AutomountServiceAccountToken
				})
			}

			return p.refresh(have)
		})
	}
}

// isPristine reports whether an object is the default ServiceAccount, as Kubernetes creates it.
func isPristine(object Object) bool {
	o, ok := object.(*corev1.ServiceAccount)
	return ok && o.Name == "default" && len(o.Labels)+len(o.Annotations)+len(o.ImagePullSecrets) == 0 && o.AutomountServiceAccountToken == nil
}

// copyWorkloads creates the native workloads, stopped.
func (p *planner) copyWorkloads() *Step {
	for _, w := range p.record.Workloads {
		if p.workload(Cloud, w) == nil {
			return create(Cloud, p.nativeOf(w))
		}
	}
	return nil
}

// Copies returns the objects that a handover with this Record creates in the native namespace.
func Copies(f Facts, r *Record) (out []Object) {
	p := &planner{Facts: f, record: r}
	for _, o := range p.originals(append(configKinds(), autoscalerKind(), &corev1.Service{})...) {
		if have := p.Cloud.Find(o); have == nil || isMirror(have) {
			out = append(out, p.copyOf(o))
		}
	}

	for _, w := range r.Workloads {
		out = append(out, p.copyOf(p.workload(Home, w)))
	}

	for _, d := range r.Disks {
		out = append(out, p.nativePVC(d))
	}
	return out
}
