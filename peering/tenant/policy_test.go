package tenant

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	celtypes "github.com/google/cel-go/cel"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/admission/plugin/cel"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// chartPolicies returns the chart's admission policies for tenants, and checks that each has a binding that denies.
func chartPolicies(t *testing.T) []*admissionregistrationv1.ValidatingAdmissionPolicy {
	t.Helper()
	return policiesIn(t, "tenant.yaml")
}

func policiesIn(t *testing.T, file string) []*admissionregistrationv1.ValidatingAdmissionPolicy {
	t.Helper()
	text, err := os.ReadFile("../../charts/spillway/files/admission/" + file)
	if err != nil {
		t.Fatal(err)
	}

	var out []*admissionregistrationv1.ValidatingAdmissionPolicy
	bound := map[string]bool{}
	for part := range strings.SplitSeq(string(text), "\n---\n") {
		policy := &admissionregistrationv1.ValidatingAdmissionPolicy{}
		binding := &admissionregistrationv1.ValidatingAdmissionPolicyBinding{}
		switch {
		case strings.Contains(part, "kind: ValidatingAdmissionPolicyBinding\n"):
			err = yaml.UnmarshalStrict([]byte(part), binding)
			bound[binding.Spec.PolicyName] = slices.Contains(binding.Spec.ValidationActions, admissionregistrationv1.Deny)
		case strings.Contains(part, "kind: ValidatingAdmissionPolicy\n"):
			err = yaml.UnmarshalStrict([]byte(part), policy)
			out = append(out, policy)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, p := range out {
		if !bound[p.Name] || p.Spec.FailurePolicy == nil || *p.Spec.FailurePolicy != admissionregistrationv1.Fail {
			t.Errorf("policy %s has no Deny binding, or its failurePolicy is not Fail", p.Name)
		}
	}
	return out
}

// celExpression is a CEL expression of a policy.
type celExpression struct {
	name, text string
	results    []*celtypes.Type
}

func (s celExpression) GetName() string               { return s.name }
func (s celExpression) GetExpression() string         { return s.text }
func (s celExpression) ReturnTypes() []*celtypes.Type { return s.results }

// policyRequest is a request for the admission policies. It is a delete if object is nil, a create if old is nil, and
// an update otherwise.
type policyRequest struct {
	username    string
	object, old metav1.Object
	namespace   *corev1.Namespace
	user        user.DefaultInfo // groups and extra fields of the user
	subresource string
	existing    []runtime.Object // other objects in the namespace, for policies with parameters
}

// attributes returns the request as the API server sees it.
func (a policyRequest) attributes(t *testing.T) (admission.Attributes, schema.GroupVersionKind) {
	t.Helper()
	object := a.object
	operation := admission.Create
	switch {
	case a.object == nil:
		object = a.old
		operation = admission.Delete
	case a.old != nil:
		operation = admission.Update
	}

	kinds, _, err := scheme.Scheme.ObjectKinds(object.(runtime.Object))
	if err != nil {
		t.Fatal(err)
	}

	resource, _ := meta.UnsafeGuessKindToResource(kinds[0])
	subresource := a.subresource
	if _, token := object.(*authenticationv1.TokenRequest); token {
		resource = corev1.SchemeGroupVersion.WithResource("serviceaccounts")
		subresource = "token"
	}

	plain := func(o metav1.Object) runtime.Object {
		if o == nil {
			return nil
		}
		return o.(runtime.Object)
	}

	userInfo := a.user
	userInfo.Name = a.username
	return admission.NewAttributesRecord(plain(a.object), plain(a.old), kinds[0], object.GetNamespace(),
		object.GetName(), resource, subresource, operation,
		nil, false, &userInfo), kinds[0]
}

// matches reports whether a policy's matchConstraints select the request.
func matches(t *testing.T, p *admissionregistrationv1.ValidatingAdmissionPolicy, attr admission.Attributes,
	namespace *corev1.Namespace) bool {
	t.Helper()
	rule := p.Spec.MatchConstraints.ResourceRules[0]
	resource := attr.GetResource()
	name := attr.GetResource().Resource
	if sub := attr.GetSubresource(); sub != "" {
		name += "/" + sub
	}

	selector := labels.Everything()
	if s := p.Spec.MatchConstraints.NamespaceSelector; s != nil {
		var err error
		if selector, err = metav1.LabelSelectorAsSelector(s); err != nil {
			t.Fatal(err)
		}
	}

	if s := p.Spec.MatchConstraints.ObjectSelector; s != nil {
		selector, err := metav1.LabelSelectorAsSelector(s)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc([]runtime.Object{attr.GetObject(), attr.GetOldObject()}, func(o runtime.Object) bool {
			return o != nil && selector.Matches(labels.Set(o.(metav1.Object).GetLabels()))
		}) {
			return false
		}
	}

	return slices.Contains(rule.APIGroups, resource.Group) && slices.Contains(rule.Resources, name) &&
		(namespace == nil || selector.Matches(labels.Set(namespace.Labels))) &&
		slices.Contains(rule.Operations, admissionregistrationv1.OperationType(attr.GetOperation()))
}

// validate evaluates the policies as the API server does, and returns the first denial message, or "". It fails the
// test if an expression has an error.
func validate(t *testing.T, policies []*admissionregistrationv1.ValidatingAdmissionPolicy, a policyRequest) (refusal string) {
	t.Helper()
	attr, kind := a.attributes(t)
	versioned := &admission.VersionedAttributes{Attributes: attr, VersionedObject: admission.NewLazyObject(attr.GetObject()),
		VersionedOldObject: admission.NewLazyObject(attr.GetOldObject()), VersionedKind: kind}
	request := cel.CreateAdmissionRequest(attr, metav1.GroupVersionResource(attr.GetResource()), metav1.GroupVersionKind(kind))

	// the chart needs 1.31, and an API server compiles new policies with the previous version's CEL environment
	oldest := version.MajorMinor(1, 30)
	for _, p := range policies {
		if !matches(t, p, attr, a.namespace) {
			continue
		}

		compiler, err := cel.NewCompositedCompiler(environment.MustBaseEnvSet(oldest))
		if err != nil {
			t.Fatal(err)
		}

		declarations := cel.OptionalVariableDeclarations{HasAuthorizer: true, HasParams: p.Spec.ParamKind != nil}
		var param runtime.Object
		eval := func(result *celtypes.Type, text string, namespace *corev1.Namespace) any {
			evaluator := compiler.CompileCondition([]cel.ExpressionAccessor{celExpression{"", text, []*celtypes.Type{result}}},
				declarations, environment.NewExpressions)
			got, _, err := evaluator.ForInput(t.Context(), versioned, request,
				cel.OptionalVariableBindings{VersionedParams: param}, cel.CreateNamespaceObject(namespace),
				celconfig.RuntimeCELCostBudget)
			if err != nil || got[0].Error != nil {
				t.Fatalf("%s: %v", text, errors.Join(err, got[0].Error))
			}
			return got[0].EvalResult.Value()
		}
		// Match conditions have no access to variables or the namespace.
		if slices.ContainsFunc(p.Spec.MatchConditions, func(c admissionregistrationv1.MatchCondition) bool {
			return eval(celtypes.BoolType, c.Expression, nil) != true
		}) {
			continue
		}

		for _, v := range p.Spec.Variables {
			compiler.CompileAndStoreVariable(celExpression{v.Name, v.Expression,
				[]*celtypes.Type{celtypes.AnyType, celtypes.DynType}}, declarations, environment.NewExpressions)
		}

		for _, param = range a.params(t, p) {
			for _, v := range p.Spec.Validations {
				if eval(celtypes.BoolType, v.Expression, a.namespace) == true {
					continue
				}
				if v.MessageExpression != "" {
					return eval(celtypes.StringType, v.MessageExpression, a.namespace).(string)
				}
				return v.Message
			}
		}
	}

	return ""
}

// params returns the parameter objects with which a policy is evaluated. For most policies that is a single nil.
func (a policyRequest) params(t *testing.T, p *admissionregistrationv1.ValidatingAdmissionPolicy) (out []runtime.Object) {
	t.Helper()
	if p.Spec.ParamKind == nil {
		return []runtime.Object{nil}
	}

	for _, o := range a.existing {
		kinds, _, err := scheme.Scheme.ObjectKinds(o)
		if err != nil {
			t.Fatal(err)
		}
		if version, kind := kinds[0].ToAPIVersionAndKind(); version == p.Spec.ParamKind.APIVersion && kind == p.Spec.ParamKind.Kind {
			out = append(out, o)
		}
	}

	return out
}

// The users in test requests.
const (
	userTenant    = "system:serviceaccount:spillway-tenant-home:consumer"
	userSpillwayd = "system:serviceaccount:spillway-system:spillwayd"
	userEphemeral = "system:serviceaccount:kube-system:ephemeral-volume-controller"
	userBinder    = "system:serviceaccount:kube-system:persistent-volume-binder"
)

// tenantNamespace returns a namespace as the controller would create it.
func tenantNamespace(name string, change func(*Tenant)) *corev1.Namespace {
	want := Tenant{Peering: "home", consumer: "id-1"}
	change(&want)
	applied := want.namespaceObjects("shop").namespace
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: applied.Labels, Annotations: applied.Annotations}}
}

func TestPolicies(t *testing.T) {
	namespace := func(name, class string) *corev1.Namespace {
		return tenantNamespace(name, func(want *Tenant) { want.share.IngressClassName = class })
	}
	namespaces := map[string]*corev1.Namespace{
		"served": namespace("served", "nginx"), "unserved": namespace("unserved", ""),
		"bare": {ObjectMeta: metav1.ObjectMeta{Name: "bare"}},
	}
	policies := chartPolicies(t)

	ingress := func(namespace, class string, annotations map[string]string) metav1.Object {
		in := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: namespace, Annotations: annotations}}
		if class != "" {
			in.Spec.IngressClassName = &class
		}
		return in
	}
	service := func(namespace string, kind corev1.ServiceType, external ...string) metav1.Object {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: namespace},
			Spec: corev1.ServiceSpec{Type: kind, ExternalIPs: external}}
	}
	old := map[string]string{"kubernetes.io/ingress.class": "internal"}
	for name, row := range map[string]struct {
		object metav1.Object
		want   string // part of the denial message, or empty if allowed
	}{
		"an Ingress of the class":                  {ingress("served", "nginx", nil), ""},
		"an Ingress of another class":              {ingress("served", "internal", nil), "must use the class nginx"},
		"an Ingress of no class":                   {ingress("served", "", nil), "must use the class nginx"},
		"an Ingress with the old annotation":       {ingress("served", "nginx", old), "must not have the annotation kubernetes.io/ingress.class"},
		"an Ingress with another annotation":       {ingress("served", "nginx", map[string]string{"a": "b"}), ""},
		"an Ingress where none is served":          {ingress("unserved", "nginx", nil), "does not allow Ingresses for this tenant"},
		"a classless Ingress where none is served": {ingress("unserved", "", nil), "does not allow Ingresses for this tenant"},
		"an Ingress in a namespace of no tenant":   {ingress("bare", "nginx", nil), ""},
		"a Service":                                {service("served", corev1.ServiceTypeClusterIP), ""},
		"an ExternalName Service":                  {service("served", corev1.ServiceTypeExternalName), ""},
		"a NodePort Service":                       {service("served", corev1.ServiceTypeNodePort), "of type ClusterIP or ExternalName"},
		"a Service with a load balancer": {service("served", corev1.ServiceTypeLoadBalancer),
			"of type ClusterIP or ExternalName"},
		"a Service with an external address":          {service("served", corev1.ServiceTypeClusterIP, "192.0.2.1"), "must not have externalIPs"},
		"a load balancer in a namespace of no tenant": {service("bare", corev1.ServiceTypeLoadBalancer), ""},
	} {
		t.Run(name, func(t *testing.T) {
			for user, want := range map[string]string{userTenant: row.want, "alice": row.want, userSpillwayd: ""} {
				got := validate(t, policies,
					policyRequest{username: user, object: row.object, namespace: namespaces[row.object.GetNamespace()]})
				if (want == "" && got != "") || !strings.Contains(got, want) {
					t.Errorf("%s got %q, want %q", user, got, want)
				}
			}
			if got := validate(t, policies, policyRequest{username: "alice", object: row.object, old: row.object,
				namespace: namespaces[row.object.GetNamespace()]}); got != "" {
				t.Errorf("an update by a user who is not a tenant got %q", got)
			}
		})
	}
}

// The rules also apply to the PVCs that Kubernetes creates for a tenant's pod, but do not keep Kubernetes from binding
// them.
func TestPolicies_PVCs(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", func(*Tenant) {})
	none := ""
	pvc := func(spec corev1.PersistentVolumeClaimSpec) metav1.Object {
		return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data", Namespace: "shop"}, Spec: spec}
	}
	plain := pvc(corev1.PersistentVolumeClaimSpec{})
	bound := pvc(corev1.PersistentVolumeClaimSpec{VolumeName: "backups"})
	for name, row := range map[string]struct {
		request policyRequest
		want    string
	}{
		"a tenant's":               {policyRequest{username: userTenant, object: plain}, ""},
		"a tenant's with a volume": {policyRequest{username: userTenant, object: bound}, "must not set volumeName"},
		"a pod's":                  {policyRequest{username: userEphemeral, object: plain}, ""},
		"a pod's with a volume":    {policyRequest{username: userEphemeral, object: bound}, "must not set volumeName"},
		"a pod's that selects": {policyRequest{username: userEphemeral,
			object: pvc(corev1.PersistentVolumeClaimSpec{Selector: &metav1.LabelSelector{}})}, "must not have a selector"},
		"a pod's without class": {policyRequest{username: userEphemeral,
			object: pvc(corev1.PersistentVolumeClaimSpec{StorageClassName: &none})},
			"must not have an empty storageClassName"},
		"one that Kubernetes binds":          {policyRequest{username: userBinder, object: bound, old: plain}, ""},
		"one that its tenant binds":          {policyRequest{username: userTenant, object: bound, old: plain}, "must not set volumeName"},
		"a bound one that its tenant writes": {policyRequest{username: userTenant, object: bound, old: bound}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			row.request.namespace = namespace
			if got := validate(t, policies, row.request); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// The provider's NetworkPolicies are protected from the tenant only.
func TestPolicies_NetworkPolicies(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("shop", func(*Tenant) {})
	networkPolicy := func(labels map[string]string) metav1.Object {
		return &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "spillway", Namespace: "shop", Labels: labels}}
	}

	provider := networkPolicy(map[string]string{v1alpha1.LabelTenant: "id-1"})
	own := networkPolicy(nil)
	for name, row := range map[string]struct {
		request policyRequest
		want    string
	}{
		"a tenant creates one":                     {policyRequest{username: userTenant, object: own}, ""},
		"a tenant deletes its own":                 {policyRequest{username: userTenant, old: own}, ""},
		"a tenant creates one like the provider's": {policyRequest{username: userTenant, object: provider}, "must not have the label"},
		"a tenant deletes the provider's":          {policyRequest{username: userTenant, old: provider}, "is the provider's"},
		"a tenant takes over the provider's":       {policyRequest{username: userTenant, object: own, old: provider}, "is the provider's"},
		"spillwayd creates one":                    {policyRequest{username: userSpillwayd, object: provider}, ""},
		"Kubernetes deletes it with its namespace": {policyRequest{username: "system:serviceaccount:kube-system:namespace-controller",
			old: provider}, ""},
		"Kubernetes' garbage collector writes to it": {policyRequest{username: "system:serviceaccount:kube-system:generic-garbage-collector", object: provider,
			old: provider}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			row.request.namespace = namespace
			if got := validate(t, policies, row.request); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// A tenant's tokens are short-lived, whatever it requests. Kubernetes' own requests are not restricted.
func TestPolicies_Tokens(t *testing.T) {
	policies := chartPolicies(t)
	namespace := tenantNamespace("spillway-tenant-home", func(*Tenant) {})
	applied := Tenant{Peering: "home", consumer: "id-1", audiences: "https://kubernetes.default.svc other"}.identity().namespace
	namespace.Labels = applied.Labels
	namespace.Annotations = applied.Annotations

	for name, row := range map[string]struct {
		user      string
		seconds   int64 // 0 leaves it unset
		want      string
		audiences []string
	}{
		"for another audience":    {userTenant, 0, "must be for this cluster's API server", []string{"vault"}},
		"for this cluster":        {userTenant, 0, "", []string{"https://kubernetes.default.svc", "other"}},
		"an hour":                 {userTenant, 3600, "", nil},
		"the default":             {userTenant, 0, "", nil},
		"two hours":               {userTenant, 7200, "must expire within an hour", nil},
		"a kubelet, for a pod":    {"system:node:worker-1", 3607, "", nil},
		"with the long-lived one": {"system:serviceaccount:spillway-tenant-home:renewal", 1 << 31, "must expire within an hour", nil},
	} {
		t.Run(name, func(t *testing.T) {
			request := &authenticationv1.TokenRequest{ObjectMeta: metav1.ObjectMeta{Name: "consumer", Namespace: namespace.Name}}
			request.Spec.Audiences = row.audiences
			if row.seconds > 0 {
				request.Spec.ExpirationSeconds = &row.seconds
			}
			if got := validate(t, policies, policyRequest{username: row.user, object: request,
				namespace: namespace}); (row.want == "" && got != "") || !strings.Contains(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// A tenant's Ingress may use only the allowed hosts.
func TestPolicies_IngressHosts(t *testing.T) {
	policies := chartPolicies(t)
	class := "public"
	namespace := tenantNamespace("shop", func(want *Tenant) {
		want.share.IngressClassName = class
		want.share.IngressHosts = []string{"*.shop.example.com", "shop.example.com"}
	})
	for name, row := range map[string]struct {
		hosts []string
		want  bool
	}{
		"its own":              {[]string{"shop.example.com"}, true},
		"below its own":        {[]string{"a.shop.example.com", "b.a.shop.example.com"}, true},
		"all below its own":    {[]string{"*.shop.example.com"}, true},
		"one of another":       {[]string{"shop.example.com", "bank.example.com"}, false},
		"one that looks alike": {[]string{"myshop.example.com"}, false},
		"any":                  {[]string{""}, false},
		"none":                 {nil, false}, // only a default backend, which would catch all hosts
	} {
		t.Run(name, func(t *testing.T) {
			ingress := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop"},
				Spec: networkingv1.IngressSpec{IngressClassName: &class}}
			for _, host := range row.hosts {
				ingress.Spec.Rules = append(ingress.Spec.Rules, networkingv1.IngressRule{Host: host})
			}

			if row.hosts == nil {
				ingress.Spec.DefaultBackend = &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}}
			}

			got := validate(t, policies, policyRequest{username: userTenant, object: ingress, namespace: namespace})
			if (got == "") != row.want || (got != "" && !strings.Contains(got, "only use the hosts *.shop.example.com, shop.example.com")) {
				t.Errorf("got %q", got)
			}
		})
	}
}
