package client

import (
	"encoding/json"
	"reflect"
	"strings"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// NetworkPatch returns a merge patch that replaces spec.tunnel.remote with network and spec.tunnel.acceptedRanges with
// accepted. A nil argument leaves its field unchanged. The patch applies only to p's resource version.
func NetworkPatch(p *v1alpha1.Peering, network *v1alpha1.ClusterNetwork, accepted []string) ([]byte, error) {
	tunnel := map[string]any{}
	if network != nil {
		data, err := json.Marshal(network)
		if err != nil {
			return nil, err
		}

		// Set omitted fields to null, or the merge patch would keep their old values.
		remote := map[string]any{}
		for field := range reflect.TypeFor[v1alpha1.ClusterNetwork]().Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			remote[name] = nil
		}

		if err := json.Unmarshal(data, &remote); err != nil {
			return nil, err
		}
		tunnel["remote"] = remote
	}

	if accepted != nil {
		tunnel["acceptedRanges"] = accepted
	}

	return json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": p.ResourceVersion}, "spec": map[string]any{"tunnel": tunnel},
	})
}
