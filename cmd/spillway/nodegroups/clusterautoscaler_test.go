package nodegroups

import (
	"maps"
	"testing"
)

func TestParseMaxSizes(t *testing.T) {
	for name, status := range map[string]string{
		"sorted keys, since 1.35": "autoscalerStatus: Running\nnodeGroups:\n- health: {maxSize: 4, minSize: 0}\n  name: a\n" +
			"- health:\n    maxSize: 9\n  name: b\ntime: 2026-12-30 05:25:26.750577315 +0000 UTC\n",
		"the name first": "nodeGroups:\n- name: a\n  health:\n    maxSize: 4\n- name: b\n  health:\n    maxSize: 9\n",
		"text, before 1.30": "NodeGroups:\n  Name: a\n  Health: Healthy (ready=1 (minSize=1, maxSize=4))\n\n" +
			"  Name: b\n  Health: Healthy (ready=0 (minSize=0, maxSize=9))\n",
	} {
		t.Run(name, func(t *testing.T) {
			if got := parseMaxSizes(status); !maps.Equal(got, map[string]int64{"a": 4, "b": 9}) {
				t.Errorf("%s: got %v", name, got)
			}
		})
	}
}
