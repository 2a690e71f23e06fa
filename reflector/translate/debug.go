package translate

import (
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// DropDebugCapabilities removes the added capabilities from a patch that adds ephemeral containers. It returns the new
// patch and the removed capabilities.
func DropDebugCapabilities(patch []byte) (reduced []byte, dropped []string, err error) {
	var wanted struct {
		Spec struct {
			EphemeralContainers []corev1.EphemeralContainer `json:"ephemeralContainers"`
		} `json:"spec"`
	}

	if err := json.Unmarshal(patch, &wanted); err != nil {
		return nil, nil, fmt.Errorf("decode ephemeral container patch: %w", err)
	}

	for _, c := range wanted.Spec.EphemeralContainers {
		if c.SecurityContext == nil || c.SecurityContext.Capabilities == nil {
			continue
		}
		for _, capability := range c.SecurityContext.Capabilities.Add {
			dropped = append(dropped, string(capability))
		}
		c.SecurityContext.Capabilities.Add = nil
	}

	reduced, err = json.Marshal(wanted)
	return reduced, dropped, err
}
