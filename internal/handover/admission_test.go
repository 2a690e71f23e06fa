package handover

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/ext"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// programs caches the compiled CEL expressions of all worlds.
var programs sync.Map

// create stores a new object unless admission refuses it.
func (w *world) create(side Side, o Object) bool {
	if w.fenceAction(side, o) == admissionv1.Deny {
		return false
	}
	if _, isPod := o.(*corev1.Pod); isPod {
		for _, quota := range List[corev1.ResourceQuota](w.objects(side), o.GetNamespace()) {
			limit, limited := quota.Spec.Hard[corev1.ResourcePods]
			if limited && len(List[corev1.Pod](w.objects(side), o.GetNamespace())) >= int(limit.Value()) {
				return false
			}
		}
	}

	w.put(side, o)
	return true
}

// fenceAction returns what the admission policies of a cluster do with a new object, or "" if they accept it.
func (w *world) fenceAction(side Side, o Object) admissionv1.ValidationAction {
	kind := reflect.TypeOf(o).Elem().Name()
	matches := func(match *admissionv1.MatchResources) bool {
		return slices.ContainsFunc(match.ResourceRules, func(rule admissionv1.NamedRuleWithOperations) bool {
			return slices.Contains(rule.Resources, strings.ToLower(kind)+"s")
		})
	}

	for _, binding := range List[admissionv1.ValidatingAdmissionPolicyBinding](w.objects(side), "") {
		policy := Get[admissionv1.ValidatingAdmissionPolicy](w.objects(side), "", binding.Spec.PolicyName)
		if policy == nil || !matches(binding.Spec.MatchResources) || !matches(policy.Spec.MatchConstraints) {
			continue
		}
		namespace := policy.Spec.MatchConstraints.NamespaceSelector.MatchLabels[corev1.LabelMetadataName]
		if namespace == o.GetNamespace() && !w.evaluate(policy.Spec.Validations[0].Expression, kind, o) {
			return binding.Spec.ValidationActions[0]
		}
	}
	return ""
}

func (w *world) evaluate(expression, kind string, o Object) bool {
	check := func(err error) {
		if err != nil {
			w.Fatalf("%s: %v", expression, err)
		}
	}

	program, found := programs.Load(expression)
	if !found {
		env, err := cel.NewEnv(ext.Strings(), cel.Variable("object", cel.DynType), cel.Variable("request", cel.DynType))
		check(err)
		ast, issues := env.Compile(expression)
		check(issues.Err())
		program, err = env.Program(ast)
		check(err)
		programs.Store(expression, program)
	}

	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	check(err)
	result, _, err := program.(cel.Program).Eval(map[string]any{"object": object, "request": map[string]any{"kind": map[string]any{"kind": kind}}})
	check(err)
	return result.Value().(bool)
}

// defaultService treats the IP families of a headless Service as the API server of a single-stack cluster does.
func (w *world) defaultService(s *corev1.Service) {
	if s.Spec.ClusterIP != corev1.ClusterIPNone {
		return
	}

	if s.Spec.IPFamilyPolicy == nil && len(s.Spec.Selector) == 0 {
		s.Spec.IPFamilyPolicy = new(corev1.IPFamilyPolicyRequireDualStack)
		s.Spec.IPFamilies = []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}
	}
	if len(s.Spec.Selector) > 0 && len(s.Spec.IPFamilies) > 1 {
		w.Fatalf("service/%s is invalid: this cluster is not configured for dual-stack services", s.Name)
	}
}
