package translate

import (
	"maps"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/validation"
)

// annotationIngressClass is the predecessor of spec.ingressClassName.
const annotationIngressClass = "kubernetes.io/ingress.class"

// Ingress returns the twin of an Ingress, or nil if the provider serves no Ingresses or nothing is left to serve. The
// result shares no memory with local. It keeps the rules, TLS settings and default backend, and uses the class that the
// provider allows. Resource backends and forbidden ExternalName backends are dropped with their whole rule; otherwise
// their requests would match another path.
//
// The twin's status is not reflected back, because the ingress controller at home owns the status of local. The
// provider and the owner of the DNS name decide how requests reach the twin.
func Ingress(local *networkingv1.Ingress, env Env) *networkingv1.Ingress {
	if env.IngressClass == "" {
		return nil
	}

	spec := *local.Spec.DeepCopy()
	spec.IngressClassName = &env.IngressClass
	if spec.DefaultBackend != nil && !isSupportedBackend(spec.DefaultBackend, env) {
		spec.DefaultBackend = nil
	}

	spec.Rules = nil
	for _, rule := range local.Spec.Rules {
		if isSupportedRule(&rule, env) {
			spec.Rules = append(spec.Rules, *rule.DeepCopy())
		}
	}

	if len(spec.Rules) == 0 && spec.DefaultBackend == nil {
		return nil
	}

	secretName := func(secret string) string { return secret }
	if env.OtherName != nil {
		secretName = func(secret string) string { return env.OtherName(true, secret) }
	}

	for i := range spec.TLS {
		spec.TLS[i].SecretName = secretName(spec.TLS[i].SecretName)
	}

	twin := &networkingv1.Ingress{ObjectMeta: twinMeta(&local.ObjectMeta, env), Spec: spec}
	for key, value := range twin.Annotations {
		if key == annotationIngressClass || isCertManagerAnnotation(key) {
			delete(twin.Annotations, key)
		} else if name, ok := annotatedSecret(key, value, local.Namespace); ok {
			twin.Annotations[key] = secretName(name)
			if name != value {
				twin.Annotations[key] = env.RemoteNamespace + "/" + secretName(name)
			}
		}
	}

	return twin
}

// isCertManagerAnnotation reports whether an annotation is for cert-manager. Certificates are issued at home and their
// Secrets are reflected; the provider's cert-manager would overwrite those Secrets.
func isCertManagerAnnotation(annotation string) bool {
	prefix, _, _ := strings.Cut(annotation, "/")
	return prefix == "cert-manager.io" || strings.HasSuffix(prefix, ".cert-manager.io")
}

// isSupportedRule reports whether the provider can serve every path of a rule.
func isSupportedRule(rule *networkingv1.IngressRule, env Env) bool {
	if rule.HTTP == nil {
		return true
	}
	for i := range rule.HTTP.Paths {
		if !isSupportedBackend(&rule.HTTP.Paths[i].Backend, env) {
			return false
		}
	}
	return true
}

// isSupportedBackend reports whether the provider can route to a backend.
func isSupportedBackend(backend *networkingv1.IngressBackend, env Env) bool {
	return backend.Resource == nil && (backend.Service == nil || env.OnlyName == nil || !env.OnlyName(backend.Service.Name))
}

// IngressServices returns the names of the backend Services of an Ingress, without duplicates.
func IngressServices(ingress *networkingv1.Ingress) []string {
	var names []string
	add := func(backend *networkingv1.IngressBackend) {
		if backend != nil && backend.Service != nil && !slices.Contains(names, backend.Service.Name) {
			names = append(names, backend.Service.Name)
		}
	}

	add(ingress.Spec.DefaultBackend)
	for _, rule := range ingress.Spec.Rules {
		if rule.HTTP != nil {
			for i := range rule.HTTP.Paths {
				add(&rule.HTTP.Paths[i].Backend)
			}
		}
	}
	return names
}

// IngressEqual reports whether have already matches want, a result of Ingress.
func IngressEqual(want, have *networkingv1.Ingress) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && apiequality.Semantic.DeepEqual(want.Spec, have.Spec)
}

// IngressReplace always returns false, because an Ingress has no immutable fields.
func IngressReplace(_, _ *networkingv1.Ingress) bool { return false }

// IngressSecrets returns the names of the Secrets that an Ingress refers to in spec.tls or in annotations, without
// duplicates.
func IngressSecrets(ingress *networkingv1.Ingress) []string {
	var names []string
	seen := map[string]bool{"": true}
	add := func(name string) {
		if !seen[name] {
			names = append(names, name)
			seen[name] = true
		}
	}

	for _, tls := range ingress.Spec.TLS {
		add(tls.SecretName)
	}

	for _, key := range slices.Sorted(maps.Keys(ingress.Annotations)) {
		if name, ok := annotatedSecret(key, ingress.Annotations[key], ingress.Namespace); ok {
			add(name)
		}
	}
	return names
}

// annotatedSecret returns the Secret named by an Ingress annotation such as
// nginx.ingress.kubernetes.io/auth-tls-secret: [NAMESPACE/]NAME. ok is false if the annotation names no Secret, or one
// in another namespace.
func annotatedSecret(key, value, namespace string) (name string, ok bool) {
	if !strings.HasSuffix(key, "-secret") {
		return "", false
	}
	secretNamespace, name, found := strings.Cut(value, "/")
	if !found {
		secretNamespace = namespace
		name = value
	}
	return name, secretNamespace == namespace && len(validation.IsDNS1123Subdomain(name)) == 0
}
