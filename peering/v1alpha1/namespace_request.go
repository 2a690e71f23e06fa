package v1alpha1

import "strings"

// chosenPrefix precedes the name in a namespace request with RemoteNamingChosen.
const chosenPrefix = string(RemoteNamingChosen) + "/"

// NamespaceRequest encodes remote as a value of RequestsConfigMap. An empty value leaves the naming to the provider.
func NamespaceRequest(remote *RemoteNamespace) string {
	switch {
	case remote == nil:
		return ""
	case remote.Naming == RemoteNamingChosen:
		return chosenPrefix + remote.Name
	}
	return string(remote.Naming)
}

// RequestedNamespace decodes a value of RequestsConfigMap. It returns the name that the consumer requests for its
// namespace local, or "" for a suffixed name.
func RequestedNamespace(local, request string) string {
	if name, ok := strings.CutPrefix(request, chosenPrefix); ok {
		return name
	}
	if request == string(RemoteNamingSuffixed) {
		return ""
	}
	return local
}
