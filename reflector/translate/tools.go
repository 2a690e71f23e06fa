package translate

import "strings"

// isToolAnnotation reports whether an annotation configures a cluster tool. These are meant for the tools at home and
// are not reflected. Otherwise the provider's Argo CD would adopt a twin into an application of the same name, its
// external-dns would publish home's names, and Secret replicators would copy the twin.
func isToolAnnotation(key string) bool {
	prefix, _, _ := strings.Cut(key, "/")
	switch prefix {
	case "argocd.argoproj.io", "kustomize.toolkit.fluxcd.io", "helm.toolkit.fluxcd.io", "meta.helm.sh",
		"external-dns.kubernetes.io", "external-dns.alpha.kubernetes.io",
		"service.beta.openshift.io", "service.alpha.openshift.io", // the provider's service CA would overwrite home's certificates
		"reflector.v1.k8s.emberstack.com", "replicator.v1.mittwald.de", "kubed.appscode.com":
		return true
	}
	return false
}

// Annotations that setArgoIgnore sets.
const (
	argoCompareOptions = "argocd.argoproj.io/compare-options"
	argoSyncOptions    = "argocd.argoproj.io/sync-options"
)

// Values of argoSyncOptions.
const (
	argoKeep    = "Prune=false,Delete=false"
	argoNoPrune = "Prune=false" // written up to version 0.4
)

// setArgoIgnore keeps Argo CD from pruning a twin that has the label of one of its applications, from deleting it with
// that application, and from reporting the application as out of sync.
func setArgoIgnore(annotations map[string]string) {
	annotations[argoCompareOptions] = "IgnoreExtraneous"
	annotations[argoSyncOptions] = argoKeep
}
