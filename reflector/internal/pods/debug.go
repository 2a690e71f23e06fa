package pods

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// reasonDebugRestricted is the Event reason for a pod whose debug container runs without the capabilities that it
// requested.
const reasonDebugRestricted = "DebugWithLess"

// addEphemeralContainer sends a patch that adds an ephemeral container to the twin, and adapts it if the peer's
// admission rejects it.
func (c *Controller) addEphemeralContainer(ctx context.Context, local, twin *corev1.Pod, patch []byte) error {
	var added corev1.Pod
	if err := json.Unmarshal(patch, &added); err != nil {
		return fmt.Errorf("decode ephemeral container: %w", err)
	}

	return c.writeWithSCCFallback(local.Namespace, &added, func(pod *corev1.Pod) error {
		body, err := json.Marshal(map[string]any{"spec": map[string]any{"ephemeralContainers": pod.Spec.EphemeralContainers}})
		if err != nil {
			return fmt.Errorf("encode ephemeral container: %w", err)
		}
		if _, err := c.sendPatch(ctx, twin, body, translate.SubresourceEphemeralContainers); err != nil {
			return c.retryWithoutCapabilities(ctx, local, twin, body, err)
		}
		return nil
	})
}

// retryWithoutCapabilities resends a debug container that Pod Security admission has rejected. By default, `kubectl
// debug` requests a capability that a tenant's usual level forbids, and that most debugging does not need.
func (c *Controller) retryWithoutCapabilities(ctx context.Context, local, twin *corev1.Pod, patch []byte, rejection error) error {
	if !apierrors.IsForbidden(rejection) || !strings.Contains(rejection.Error(), "PodSecurity") {
		return rejection
	}

	restricted, dropped, err := translate.DropDebugCapabilities(patch)
	if err != nil {
		return err
	}

	if len(dropped) > 0 {
		if _, err := c.sendPatch(ctx, twin, restricted, translate.SubresourceEphemeralContainers); err == nil {
			c.home.Config.Events.Event(local, corev1.EventTypeWarning, reasonDebugRestricted, fmt.Sprintf(
				"%s does not allow %s: the debug container runs without it, and cannot trace other processes or change the network",
				local.Spec.NodeName, strings.Join(dropped, ", ")))
			return nil
		}
	}

	return fmt.Errorf("%w: try kubectl debug --profile=restricted", rejection)
}
