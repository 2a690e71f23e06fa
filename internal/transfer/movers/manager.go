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
	var state State
	p, err := m.newPass(ctx, spec)
	if err == nil {
		state.Status, err = p.sync(ctx)
		state.ReceiverReady = p.isReceiverReady()
	}

	switch o, ok := errors.AsType[*obstacle](err); {
	case !ok:
		state.Started = err == nil && !spec.Connect
		return state, err
	case o.severity == refusal:
		state.Refused = o.message
	default:
		state.Waiting = o.message
	}

	return state, nil
}

// Audit implements Interface.
func (m *Manager) Audit(ctx context.Context, spec Spec) (state AuditState, _ error) {
	p, err := m.newPass(ctx, spec)
	if err == nil {
		state.Digest, err = p.audit(ctx)
	}
	if o, ok := errors.AsType[*obstacle](err); ok {
		return AuditState{Waiting: o.message}, nil
	}
	return state, err
}

// audit returns the auditor's termination message once it has succeeded.
func (p *pass) audit(ctx context.Context) (digest string, _ error) {
	e := end{p.spec.Transfer, mover.Auditor}
	for _, pod := range e.pods(p.pods) {
		if exit := containerStatus(pod).State.Terminated; exit != nil && exit.ExitCode == 0 && exit.Message != "" {
			return exit.Message, nil
		}
	}

	job, err := p.reconcileJob(ctx, e, p.spec)
	if pod := p.running(e); err != nil || (pod != nil && containerStatus(pod).State.Running != nil) {
		return "", err
	}
	return "", p.diagnose(ctx, e, job)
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
// be creating one. Without the receiver, a holder that is not running is not kept: it could take the only mount.
func (m *Manager) Stop(ctx context.Context, transfer *v1alpha1.VolumeTransfer, keep ...mover.Role) (gone bool, err error) {
	all, err := m.listPods(ctx, transfer)
	if err != nil {
		return false, err
	}

	keepsReceiver := slices.Contains(keep, mover.Receiver)
	var stopped []end
	gone = true
	for _, role := range []mover.Role{mover.Sender, mover.Receiver, mover.Holder, mover.Auditor} {
		e := end{transfer, role}
		if slices.Contains(keep, role) && (keepsReceiver || runningPod(e.pods(all)) != nil) {
			continue
		}

		existed, err := m.jobs(transfer).remove(ctx, e.name())
		if err != nil {
			return false, err
		}

		stopped = append(stopped, e)
		gone = gone && !existed
	}

	if all, err = m.listPods(ctx, transfer); err != nil {
		return false, err
	}

	for _, e := range stopped {
		if err := m.deletePods(ctx, e.pods(all)); err != nil {
			return false, err
		}
		gone = gone && len(e.pods(all)) == 0
	}

	if keepsReceiver {
		return false, nil
	}
	if err := m.removeSetup(ctx, transfer); err != nil {
		return false, err
	}
	return gone, nil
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
