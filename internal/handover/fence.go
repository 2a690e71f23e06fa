package handover

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A fence is a ValidatingAdmissionPolicy with its bindings. It keeps a deployment tool from starting an empty copy of the
// application behind the joined Services, and needs no controller.
//
// During a handover, both clusters refuse an empty PVC in place of a disk. From finish on, the cloud has no fence, and
// home also refuses the workloads and their pods.

func fenceKinds() []Object {
	return []Object{&admissionv1.ValidatingAdmissionPolicyBinding{}, &admissionv1.ValidatingAdmissionPolicy{}}
}

// LiftFenceArgs returns the arguments of kubectl that remove the fence of a namespace.
func LiftFenceArgs(namespace string) string {
	return "delete validatingadmissionpolicybindings,validatingadmissionpolicies -l " + v1alpha1.LabelHandoverFence + "=" + namespace
}

// MissingFence returns the objects that home lacks of the fence of a finished handover, in the order of their creation.
func MissingFence(home *Objects, r *Record) []Object {
	return slices.DeleteFunc(r.finalFence(), func(o Object) bool { return home.Find(o) != nil })
}

// Recreated returns the workloads of a finished handover that exist at home again.
func Recreated(home *Objects, r *Record) []Workload {
	p := &planner{Facts: Facts{Namespace: r.Namespace, Home: Cluster{Objects: home}}}

	var recreated []Workload
	for _, w := range r.Workloads {
		if o := p.workload(Home, w); o != nil && o.GetDeletionTimestamp() == nil {
			w.Replicas = replicasOf(o)
			recreated = append(recreated, w)
		}
	}
	return recreated
}

// fencePVCs creates the fences that both clusters have during a handover.
func (p *planner) fencePVCs() *Step {
	if len(p.record.Disks) == 0 {
		return nil
	}
	if s := p.createMissing(Home, p.record.initialFence()); s != nil {
		return s
	}
	return p.createMissing(Cloud, p.cloudFence())
}

// fenceWorkloads completes the fence at home, and waits until the API servers have loaded it.
func (p *planner) fenceWorkloads() *Step {
	fence := p.record.finalFence()
	if s := p.createMissing(Home, fence); s != nil {
		return s
	}

	for _, o := range fence {
		if p.Home.Now.Sub(p.Home.Find(o).GetCreationTimestamp().Time) < propagationDelay {
			return wait("the API servers at home to load %s", NameOf(o))
		}
	}
	return nil
}

func (p *planner) createMissing(side Side, objects []Object) *Step {
	for _, o := range objects {
		if p.cluster(side).Find(o) == nil {
			return create(side, o)
		}
	}
	return nil
}

// liftFence removes what fencePVCs has created in one cluster. The objects have the same names in both.
func (p *planner) liftFence(side Side) func() *Step {
	return func() *Step {
		return each(p.record.initialFence(), func(o Object) *Step { return remove(side, p.cluster(side).Find(o)) })
	}
}

// initialFence returns home's policy, and the binding that applies it to PVCs.
func (r *Record) initialFence() []Object {
	message := fmt.Sprintf("this object was handed over to the cluster %s, and would start here without its data. "+
		"Deploy it there once the handover is finished. While the clusters are peered, a copy here would get a share of the requests. "+
		"If that is intended, a cluster administrator can lift the fence: kubectl %s", r.Peering, LiftFenceArgs(r.Namespace))
	policy := r.fencePolicy(r.handedOverExpression(), message, pvcRule(), podRule(), workloadRule())
	return []Object{policy, r.fenceBinding("pvcs", admissionv1.Deny, pvcRule())}
}

// finalFence returns the fence that stays at home.
func (r *Record) finalFence() []Object {
	// Helm stops at the first object that is refused. What was left at home may be part of the same release, and has to
	// remain upgradable, so the workloads then get a warning instead. Their pods are refused either way.
	onWorkloads := admissionv1.Deny
	if len(r.Leave) > 0 {
		onWorkloads = admissionv1.Warn
	}
	return append(r.initialFence(), r.fenceBinding("pods", admissionv1.Deny, podRule()), r.fenceBinding("workloads", onWorkloads, workloadRule()))
}

// cloudFence returns a fence that refuses the PVC of a disk unless it names a PersistentVolume.
func (p *planner) cloudFence() []Object {
	r := p.record
	refused := fmt.Sprintf("object.metadata.name in %s && !has(object.spec.volumeName)", celList(r.pvcNames()))
	message := fmt.Sprintf("namespace %s is being handed over from the cluster %s, and this PVC would be empty. "+
		"The handover creates it with its data: deploy here when the handover is finished", r.Namespace, p.Cloud.Peering.Name)

	fence := []Object{r.fencePolicy(refused, message, pvcRule()), r.fenceBinding("pvcs", admissionv1.Deny, pvcRule())}
	for _, o := range fence {
		o.GetLabels()[v1alpha1.LabelHandoverLink] = p.Cloud.Peering.Name // so that Unlink finds it
	}
	return fence
}

// handedOverExpression returns a CEL expression that is true for the workloads of r, their pods and their PVCs.
func (r *Record) handedOverExpression() string {
	var workloads []string
	for _, w := range r.Workloads {
		workloads = append(workloads, string(w.Kind)+"/"+w.Name)
	}

	// A ReplicaSet is named after its Deployment and the hash of its template, and a Job after its CronJob and the minute.
	const expression = `request.kind.kind == 'PersistentVolumeClaim' ?
  object.metadata.name in %[1]s ||
  (object.metadata.name.matches('-[0-9]+$') && object.metadata.name.substring(0, object.metadata.name.lastIndexOf('-')) in %[2]s) :
request.kind.kind == 'Pod' ?
  has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, (
    o.kind == 'ReplicaSet' && has(object.metadata.labels) && '%[4]s' in object.metadata.labels && o.name.contains('-') ?
      'Deployment/' + o.name.substring(0, o.name.lastIndexOf('-')) :
    o.kind == 'Job' && o.name.matches('-[0-9]{8,}$') ?
      'CronJob/' + o.name.substring(0, o.name.lastIndexOf('-')) :
    o.kind + '/' + o.name) in %[3]s) :
request.kind.kind + '/' + object.metadata.name in %[3]s`
	return fmt.Sprintf(expression, celList(r.pvcNames()), celList(r.claimPrefixes()), celList(workloads), appsv1.DefaultDeploymentUniqueLabelKey)
}

func (r *Record) pvcNames() []string {
	var names []string
	for _, d := range r.Disks {
		names = append(names, d.PVC)
	}
	return names
}

// claimPrefixes returns the names of the StatefulSets' PVCs without the ordinal, to match the PVCs of new ordinals too.
func (r *Record) claimPrefixes() []string {
	var prefixes []string
	for _, w := range r.Workloads {
		if w.Kind != v1alpha1.WorkloadStatefulSet {
			continue
		}
		pattern := regexp.MustCompile(`^(.+-` + regexp.QuoteMeta(w.Name) + `)-\d+$`)
		for _, d := range r.Disks {
			if match := pattern.FindStringSubmatch(d.PVC); match != nil {
				prefixes = append(prefixes, match[1])
			}
		}
	}

	slices.Sort(prefixes)
	return slices.Compact(prefixes)
}

func celList(values []string) string {
	var quoted []string
	for _, value := range values {
		quoted = append(quoted, strconv.Quote(value))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// fenceMeta returns the metadata of the policy. Its name has the ID, because a fence outlasts the Record and the Peering,
// and a later handover of the namespace must not replace or remove it.
func (r *Record) fenceMeta() metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name:   fmt.Sprintf("%s-%d", RecordName(r.Namespace), r.ID),
		Labels: map[string]string{v1alpha1.LabelHandoverFence: r.Namespace},
	}
}

func (r *Record) fencePolicy(refused, message string, rules ...admissionv1.NamedRuleWithOperations) Object {
	return &admissionv1.ValidatingAdmissionPolicy{
		ObjectMeta: r.fenceMeta(),
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{
				NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: r.Namespace}},
				ResourceRules:     rules,
			},
			Validations: []admissionv1.Validation{{
				Expression: "!(" + refused + ")",
				Message:    message,
				Reason:     new(metav1.StatusReasonForbidden),
			}},
		},
	}
}

func (r *Record) fenceBinding(suffix string, action admissionv1.ValidationAction, rule admissionv1.NamedRuleWithOperations) Object {
	binding := &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: r.fenceMeta()}
	binding.Spec = admissionv1.ValidatingAdmissionPolicyBindingSpec{
		PolicyName:        binding.Name,
		ValidationActions: []admissionv1.ValidationAction{action},
		MatchResources:    &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{rule}},
	}
	binding.Name += "-" + suffix
	return binding
}

func pvcRule() admissionv1.NamedRuleWithOperations {
	return onCreate([]string{""}, "persistentvolumeclaims")
}

func podRule() admissionv1.NamedRuleWithOperations {
	return onCreate([]string{""}, "pods")
}

func workloadRule() admissionv1.NamedRuleWithOperations {
	return onCreate([]string{"apps", "batch"}, "deployments", "statefulsets", "cronjobs")
}

func onCreate(groups []string, resources ...string) admissionv1.NamedRuleWithOperations {
	return admissionv1.NamedRuleWithOperations{RuleWithOperations: admissionv1.RuleWithOperations{
		Operations: []admissionv1.OperationType{admissionv1.Create},
		Rule:       admissionv1.Rule{APIGroups: groups, APIVersions: []string{"v1"}, Resources: resources},
	}}
}
