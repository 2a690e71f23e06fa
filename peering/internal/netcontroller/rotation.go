package netcontroller

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// request returns the latest request to rotate the keys, or "" if there is none.
func (k *keyManager) request() (request string, force bool) {
	namespace, ok := k.namespace.Get("", v1alpha1.AgentNamespace)
	if !ok {
		return "", false
	}
	request = namespace.Annotations[v1alpha1.AnnotationRotateKeys]
	return request, request != "" && namespace.Annotations[v1alpha1.AnnotationForceKeys] == request
}

// rotate takes the next step of a requested rotation, and returns the state before that step. The watch of the Secret
// then triggers another reconcile. ensure must have returned keys.
func (k *keyManager) rotate(ctx context.Context, slots int) (network.Rotation, error) {
	r := network.Rotation{Rotated: k.slotSecret.Annotations[v1alpha1.AnnotationRotatedKeys], Keys: k.public, Slots: slots}
	r.Request, r.Force = k.request()
	step := r.NextStep(k.cfg.Peerings())
	if step == network.RotationNone {
		return r, nil
	}

	annotations := map[string]string{}
	if step == network.RotationSwitch {
		annotations[v1alpha1.AnnotationRotatedKeys] = r.Request
	}

	data := network.Secrets{k.slotSecret.Name: k.slotSecret.Data}.RotationData(step)
	patched, err := k.patchSecret(ctx, k.slotSecret, data, annotations)
	if patched {
		k.cfg.Log.Info("rotating the tunnel keys", zap.String("step", string(step)), zap.Bool("force", r.Force))
	}
	return r, err
}

// updateKeyStatus records the peer's keys and acknowledges them, advances a rotation of the local keys, and reports its
// progress. local is the network that status is about to announce.
func (c *Controller) updateKeyStatus(ctx context.Context, p *v1alpha1.Peering, result *Result, status *v1alpha1.TunnelStatus,
	local *v1alpha1.ClusterNetwork) {
	if announced := result.announced; announced != nil && result.RemoteErr == nil {
		status.RemoteKeys = nil
		if announced.KeyVersion > 0 {
			status.RemoteKeys = &v1alpha1.RemoteKeys{KeyVersion: announced.KeyVersion, Gateways: slices.Clone(announced.Gateways)}
		}
	}

	updated := *p
	updated.Status.Tunnel = status
	local.SeenKeys = network.PublicKeys(network.RemoteGateways(&updated))
	rotation, err := c.discovery.keys.rotate(ctx, len(local.Gateways))
	if err != nil {
		c.cfg.Log.Warn("failed to rotate the tunnel keys", zap.Error(err))
	}

	status.KeyRotation = rotation.Status(&updated)
	result.rotating = rotation.InProgress() || err != nil
}
