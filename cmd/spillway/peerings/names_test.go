package peerings

import (
	"strings"
	"testing"
)

func TestNameFromContext(t *testing.T) {
	for context, want := range map[string]string{
		"home":                           "home",
		"kubernetes-admin@Cluster.local": "kubernetes-admin-cluster-local",
		"arn:aws:eks:eu-west-1:123456789012:cluster/prod": "-1-123456789012-cluster-prod",
		"gke_project_europe-west1-b_shop":                 "gke-project-europe-west1-b-shop",
		"___":                                             "",
		"":                                                "",
	} {
		t.Run(context, func(t *testing.T) {
			got := NameFromContext(context)
			if len(got) > MaxNameLength || !strings.Contains(got, strings.Trim(want, "-")) || (len(context) < 40 && got != want) {
				t.Errorf("NameFromContext(%q) = %q, want %q", context, got, want)
			}
			if got != "" && CheckName("--name", got) != nil {
				t.Errorf("NameFromContext(%q) = %q, which is not a valid name", context, got)
			}
		})
	}

	long := strings.Repeat("x", 50)
	if NameFromContext(long+"a") == NameFromContext(long+"b") || NameFromContext("a"+long) == NameFromContext("b"+long) {
		t.Error("two long contexts got the same name")
	}
}
