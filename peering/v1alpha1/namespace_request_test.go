package v1alpha1

import "testing"

func TestRequestedNamespace(t *testing.T) {
	for name, row := range map[string]struct {
		remote *RemoteNamespace
		want   string
	}{
		"no preference": {nil, "shop"},
		"suffixed":      {&RemoteNamespace{Naming: RemoteNamingSuffixed}, ""},
		"same if free":  {&RemoteNamespace{Naming: RemoteNamingSameIfFree}, "shop"},
		"chosen":        {&RemoteNamespace{Naming: RemoteNamingChosen, Name: "acme-shop"}, "acme-shop"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := RequestedNamespace("shop", NamespaceRequest(row.remote)); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
