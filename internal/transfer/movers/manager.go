package movers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Config configures a Manager.
type Config struct {
	Client kubernetes.Interface
	// Image is the image of spillwayd.
	Image           string
	ImagePullPolicy corev1.PullPolicy
	// ImagePullSecrets names Secrets that the movers use if the workload's namespace has them.
	ImagePullSecrets []string
	// HostNetwork is true if the controller runs on the host network.
	HostNetwork bool
}

// Manager implements Interface. It reads from the API server and has no caches.
type Manager struct {
	cfg     Config
	connect func(address string, keys mover.Keys) (controlClient, error)
}

// controlClient is the part of mover.Client that a Manager needs.
type controlClient interface {
	Configure(ctx context.Context, settings mover.Settings) (*mover.Status, error)
	StartFinalRound(ctx context.Context, nonce string) error
}

// New returns a Manager.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, connect: func(address string, keys mover.Keys) (controlClient, error) {
		return mover.NewClient(address, keys)
	}}
}

// Sync implements Interface.
func (m *Manager) Sync(ctx context.Context, spec Spec) (State, error) {
	status, err := m.sync(ctx, spec)
	o, ok := errors.AsType[*obstacle](err)
	switch {
	case !ok:
		return State{Status: status, Started: err == nil && !spec.Connect}, err
	case o.severity == refusal:
		return State{Status: status, Refused: o.message}, nil
	}
	return State{Status: status, Waiting: o.message}, nil
}

// StartFinalRound implements Interface.
func (m *Manager) StartFinalRound(ctx context.Context, transfer *v1alpha1.VolumeTransfer, nonce string) error {
	s, err := m.readSetup(ctx, transfer)
	if err != nil {
		return err
	}
	pods, err := m.listPods(ctx, transfer)
	if err != nil {
		return err
	}
	home, _ := endsOf(transfer)
	pod := runningPod(home.pods(pods))
	if s == nil || !isServing(pod) {
		return fmt.Errorf("start the final round of transfer %s: %s is not running", transfer.Name, home)
	}
	client, err := m.controlClient(pod, s)
	if err == nil {
		err = client.StartFinalRound(ctx, nonce)
	}
	if err != nil {
		return fmt.Errorf("start the final round of transfer %s: %w", transfer.Name, err)
	}
	return nil
}

func (m *Manager) controlClient(pod *corev1.Pod, s *setup) (controlClient, error) {
	return m.connect(net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(mover.ControlPort)), s.ControllerKeys)
}

// Stop implements Interface. The call that deletes a Job never reports its pods as gone, because the Job controller may
// be creating one.
func (m *Manager) Stop(ctx context.Context, transfer *v1alpha1.VolumeTransfer) (gone bool, err error) {
	home, remote := endsOf(transfer)
	hadJobs := false
	for _, e := range []end{remote, home} {
		existed, err := m.jobs(transfer).remove(ctx, e.name())
		if err != nil {
			return false, err
		}
		hadJobs = hadJobs || existed
	}
	all, err := m.listPods(ctx, transfer)
	if err != nil {
		return false, err
	}
	pods := slices.Concat(remote.pods(all), home.pods(all))
	if err := m.deletePods(ctx, pods); err != nil {
		return false, err
	}
	if err := m.removeSetup(ctx, transfer); err != nil {
		return false, err
	}
	return !hadJobs && len(pods) == 0, nil
}

// removeSetup deletes the Secrets and NetworkPolicies of a transfer. The setup was created first and goes last, so one
// read shows that all are gone.
func (m *Manager) removeSetup(ctx context.Context, transfer *v1alpha1.VolumeTransfer) error {
	system := m.secrets(transfer, v1alpha1.SystemNamespace)
	secret, err := system.get(ctx, setupName(transfer))
	if _, foreign := errors.AsType[*obstacle](err); foreign {
		return nil
	}
	if secret == nil {
		return err
	}
	home, remote := endsOf(transfer)
	for _, e := range []end{remote, home} {
		if _, err := m.secrets(transfer, transfer.Spec.Namespace).remove(ctx, e.name()); err != nil {
			return err
		}
		if _, err := m.policies(transfer).remove(ctx, e.name()); err != nil {
			return err
		}
	}
	return deleteObject(ctx, system.client, system.kind, secret)
}
