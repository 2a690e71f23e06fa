//go:build linux

package framework

import (
	"strings"
	"testing"
)

func TestNamespaceGuard(t *testing.T) {
	for request, want := range map[string]bool{
		"GET /api/v1/nodes":                               true,
		"POST /api/v1/namespaces":                         true,
		"DELETE /api/v1/namespaces/run-a":                 true,
		"POST /apis/apps/v1/namespaces/run-a/deployments": true,
		"PATCH /api/v1/nodes/run-a":                       false,
		"DELETE /api/v1/namespaces/shop":                  false,
		"DELETE /api/v1/namespaces/shop/pods/run-a":       false,
	} {
		t.Run(request, func(t *testing.T) {
			method, path, _ := strings.Cut(request, " ")
			if got := (namespaceGuard{prefix: "run-"}).allows(method, path); got != want {
				t.Errorf("allowed: %t, want %t", got, want)
			}
		})
	}
}
