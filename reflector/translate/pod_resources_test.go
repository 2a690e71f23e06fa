package translate

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
)

func TestTwin_PodLevelRequests(t *testing.T) {
	for name, tc := range map[string]struct{ spec, want string }{
		"no pod-level resources": {`containers: [{name: a}]`, `containers: [{name: a}]`},
		"containers without requests": {
			`resources: {requests: {cpu: 20m, memory: 32Mi}}, initContainers: [{name: i}], containers: [{name: a}]`,
			`initContainers: [{name: i, resources: {requests: {cpu: 0, memory: 0}}}], containers: [{name: a, resources: {requests: {cpu: 0, memory: 0}}}]`,
		},
		"a container's own request stays": {
			`resources: {requests: {cpu: 20m, memory: 32Mi}}, containers: [{name: a, resources: {requests: {cpu: 5m}}}]`,
			`containers: [{name: a, resources: {requests: {cpu: 5m, memory: 0}}}]`,
		},
		"other resources get the provider's defaults": {
			`resources: {requests: {memory: 32Mi}}, containers: [{name: a}]`, `containers: [{name: a, resources: {requests: {memory: 0}}}]`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			local := webPod()
			want := parseSpec(t, tc.want)
			local.Spec = *parseSpec(t, tc.spec)
			twin := Twin(local, testEnv())
			if diff := gocmp.Diff(append(want.InitContainers, want.Containers...),
				append(twin.Spec.InitContainers, twin.Spec.Containers...)); diff != "" {
				t.Errorf("containers (-want +got):\n%s", diff)
			}
			if patch, _, err := Drift(local, twin, testEnv()); patch != nil || err != nil {
				t.Errorf("a new twin drifts: %s, %v", patch, err)
			}
		})
	}
}
