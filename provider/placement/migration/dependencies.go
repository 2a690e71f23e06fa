package migration

import (
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// dependencies returns the objects that a workload's pods reference, and the Services that select them.
func (c *checker) dependencies(s *workloadInfo) []string {
	found := map[string]bool{}
	add := func(kind, name string) {
		if name != "" {
			found[kind+"/"+name] = true
		}
	}

	spec := &s.template.Spec
	add("serviceaccount", spec.ServiceAccountName)
	configMaps, secrets := translate.References(spec)
	for _, name := range configMaps {
		add("configmap", name)
	}

	for _, name := range secrets {
		add("secret", name)
	}

	for i := range c.in.Services {
		selector := c.in.Services[i].Spec.Selector
		if len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(s.template.Labels)) {
			add("service", c.in.Services[i].Name)
		}
	}

	out := make([]string, 0, len(found))
	for name := range found {
		out = append(out, name)
	}

	slices.Sort(out)
	return out
}
