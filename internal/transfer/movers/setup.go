package movers

import (
	"context"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// setupKey is the item of the Secret that holds a setup.
const setupKey = "setup.json"

// setup is what is decided once for the movers of a transfer, while the workload's pod still exists and the movers do
// not count towards quotas. It is stored in a Secret in Spillway's namespace, out of the reach of namespace users.
type setup struct {
	HomeKeys       mover.Keys                  `json:"homeKeys"`
	RemoteKeys     mover.Keys                  `json:"remoteKeys"`
	ControllerKeys mover.Keys                  `json:"controllerKeys"`
	Identity       identity                    `json:"identity"`
	Resources      corev1.ResourceRequirements `json:"resources"`
	// Reserves is false in a setup from before reservations, whose target may be where the pod's requests do not fit.
	Reserves bool `json:"reserves,omitempty"`
}

func setupName(transfer *v1alpha1.VolumeTransfer) string {
	return volumes.MoverName(transfer, "transfer")
}

// secretFor returns the Secret with the keys of one mover.
func (s *setup) secretFor(e end) *corev1.Secret {
	if e.peer() != "" {
		return &corev1.Secret{ObjectMeta: e.meta(), Immutable: new(true), Data: s.RemoteKeys}
	}
	return secretAtHome(e.meta(), s.HomeKeys)
}

// secretAtHome returns a Secret that no peer gets, even if a policy copies all Secrets of its namespace.
func secretAtHome(meta metav1.ObjectMeta, data map[string][]byte) *corev1.Secret {
	meta.Labels[v1alpha1.LabelOffload] = v1alpha1.OffloadDisabled
	return &corev1.Secret{ObjectMeta: meta, Immutable: new(true), Data: data}
}

// readSetup returns the stored setup of a transfer, or nil.
func (m *Manager) readSetup(ctx context.Context, transfer *v1alpha1.VolumeTransfer) (*setup, error) {
	secret, err := m.secrets(transfer, v1alpha1.SystemNamespace).get(ctx, setupName(transfer))
	if secret == nil {
		return nil, err
	}
	s := &setup{}
	if err := json.Unmarshal(secret.Data[setupKey], s); err != nil {
		return nil, fmt.Errorf("decode Secret %s/%s: %w", secret.Namespace, secret.Name, err)
	}
	return s, nil
}

// ensureSetup returns the setup of a transfer, and stores a new one if there is none.
func (m *Manager) ensureSetup(ctx context.Context, spec Spec) (*setup, error) {
	s, err := m.readSetup(ctx, spec.Transfer)
	if s != nil || err != nil {
		return s, err
	}
	if s, err = m.newSetup(ctx, spec); err != nil {
		return nil, err
	}

	data, _ := json.Marshal(s) // never fails
	meta := objectMeta(spec.Transfer, v1alpha1.SystemNamespace, setupName(spec.Transfer))
	_, err = m.secrets(spec.Transfer, meta.Namespace).create(ctx, secretAtHome(meta, map[string][]byte{setupKey: data}))
	return s, err
}

func (m *Manager) newSetup(ctx context.Context, spec Spec) (*setup, error) {
	core := m.cfg.Client.CoreV1()
	name := spec.Transfer.Spec.Namespace
	_, remote := endsOf(spec.Transfer)
	namespace, err := core.Namespaces().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("get namespace %s: %w", name, err)
	}

	nodes, err := core.Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + remote.peer()})
	if err != nil {
		return nil, fmt.Errorf("list nodes of peer %s: %w", remote.peer(), err)
	}
	if len(nodes.Items) == 0 && !spec.Transfer.Status.Phase.IsCommitted() {
		return nil, waitf("peer %s has no virtual node: see spillway status", remote.peer())
	}

	ranges, err := core.LimitRanges(name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list LimitRanges of namespace %s: %w", name, err)
	}

	quotas, err := core.ResourceQuotas(name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list ResourceQuotas of namespace %s: %w", name, err)
	}

	s := &setup{Reserves: true, Resources: resourcesFor(spec.Transfer.Status.Volumes, ranges.Items, quotas.Items)}
	if s.Identity, err = identityFor(spec, namespace, nodes.Items); err != nil {
		return nil, err
	}

	s.HomeKeys, s.RemoteKeys, s.ControllerKeys = mover.NewKeys()
	return s, nil
}
