package movers

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxEvents limits how many Events of one object are read.
const maxEvents = 100

// pass is the state of one call of Sync.
type pass struct {
	*Manager
	spec         Spec
	setup        *setup
	home, remote end
	pods         []corev1.Pod
}

// newPass reads what every call needs.
func (m *Manager) newPass(ctx context.Context, spec Spec) (p *pass, err error) {
	p = &pass{Manager: m, spec: spec}
	p.home, p.remote = endsOf(spec.Transfer)
	if p.setup, err = m.ensureSetup(ctx, spec); err != nil {
		return p, err
	}
	p.spec.Reserve = spec.Reserve && p.setup.Reserves
	p.pods, err = m.listPods(ctx, spec.Transfer)
	return p, err
}

// sync returns the movers' status, if any, and an obstacle unless they are connected or only wait for Spec.Connect.
// While they are connected, it does not look at their other objects.
func (p *pass) sync(ctx context.Context) (*mover.Status, error) {
	if err := p.reconcileHolder(ctx); err != nil {
		return nil, err
	}

	status, callErr := p.configure(ctx)
	if status != nil && status.Connected && p.isInPlace(p.home) && p.isInPlace(p.remote) {
		return status, nil
	}

	if err := p.reconcile(ctx); err != nil {
		if status != nil {
			status.Connected = false // the mover at home may not have noticed yet
		}
		return status, err
	}

	if status == nil {
		return nil, waitf("%s does not respond; if this lasts, allow the controller to reach pods on TCP port %d: %v",
			p.home, mover.ControlPort, callErr)
	}
	if !p.spec.Connect {
		return status, nil
	}
	return status, diagnoseRoute(p.remote, p.running(p.remote), status.Error)
}

func (p *pass) running(e end) *corev1.Pod { return runningPod(e.pods(p.pods)) }

// isInPlace reports whether a mover has a running pod that need not be replaced.
func (p *pass) isInPlace(e end) bool {
	pod := p.running(e)
	return pod != nil && !isMisplaced(e, pod, p.spec) && (e.role != mover.Sender || !p.spec.NoSender)
}

func (p *pass) isReceiverReady() bool {
	receiver := end{p.spec.Transfer, mover.Receiver}
	return p.isInPlace(receiver) && isServing(p.running(receiver))
}

// remoteIP returns the address of the mover in the peer as home sees it. It is invalid while there is none.
func (p *pass) remoteIP() (ip netip.Addr) {
	if pod := p.running(p.remote); pod != nil {
		ip, _ = netip.ParseAddr(pod.Status.PodIP)
	}
	return ip
}

// configure sends the settings to the mover at home. It returns nil, nil if that mover is not serving.
func (p *pass) configure(ctx context.Context) (*mover.Status, error) {
	pod := p.running(p.home)
	if !isServing(pod) {
		return nil, nil
	}

	t := &p.spec.Transfer.Spec
	settings := mover.Settings{
		BandwidthLimit: rate(t.BandwidthLimit), ReadLimit: rate(t.ReadLimit), Paused: t.Paused,
		SkipUnchanged: t.FinalCopy == v1alpha1.FinalCopyChanged, FSGroup: fsGroupToCheck(p.spec, p.setup.Identity),
	}
	if ip := p.remoteIP(); ip.IsValid() && p.spec.Connect {
		settings.PeerAddress = netip.AddrPortFrom(ip, mover.DataPort).String()
	}

	client, err := p.controlClient(pod, p.setup)
	if err != nil {
		return nil, err
	}
	return client.Configure(ctx, settings)
}

// reconcile creates or replaces the objects of both movers. It returns nil only if both are serving, and otherwise the
// more severe obstacle.
func (p *pass) reconcile(ctx context.Context) error {
	if err := p.reconcilePolicies(ctx); err != nil {
		return err
	}

	var worst *obstacle
	for _, e := range []end{p.remote, p.home} {
		err := p.reconcileEnd(ctx, e)
		o, ok := errors.AsType[*obstacle](err)
		if !ok && err != nil {
			return err
		}
		if ok && (worst == nil || o.severity > worst.severity) {
			worst = o
		}
	}

	if worst == nil {
		return nil
	}
	return worst
}

func (p *pass) reconcilePolicies(ctx context.Context) error {
	if err := p.applyPolicy(ctx, homePolicy(p.cfg, p.home, p.remoteIP())); err != nil {
		return err
	}

	namespace := p.spec.Transfer.Spec.Namespace
	all, err := p.cfg.Client.NetworkingV1().NetworkPolicies(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list NetworkPolicies of namespace %s: %w", namespace, err)
	}
	if !isIsolated(p.remote, all.Items) {
		return nil
	}
	return p.applyPolicy(ctx, remotePolicy(p.remote))
}

func (p *pass) applyPolicy(ctx context.Context, want *networkingv1.NetworkPolicy) error {
	policies := p.policies(p.spec.Transfer)
	have, err := policies.get(ctx, want.Name)
	switch {
	case err != nil:
		return err
	case have == nil:
		_, err = policies.create(ctx, want)
		return err
	case apiequality.Semantic.DeepEqual(have.Spec, want.Spec):
		return nil
	}

	patch, _ := json.Marshal([]map[string]any{ // never fails
		{"op": "test", "path": "/metadata/uid", "value": have.UID}, {"op": "replace", "path": "/spec", "value": want.Spec},
	})
	_, err = p.cfg.Client.NetworkingV1().NetworkPolicies(want.Namespace).Patch(ctx, want.Name, types.JSONPatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil {
		return fmt.Errorf("patch NetworkPolicy %s/%s: %w", want.Namespace, want.Name, err)
	}
	return nil
}

// reconcileEnd returns nil if a mover is serving, and otherwise takes the next step towards that.
func (p *pass) reconcileEnd(ctx context.Context, e end) error {
	if e.role == mover.Sender && p.spec.NoSender {
		if err := p.restart(ctx, e); !errors.As(err, new(*obstacle)) || len(e.pods(p.pods)) > 0 {
			return err
		}
		return progressf("the sender starts when the pod has stopped")
	}

	if err := p.reconcileSecret(ctx, e); err != nil {
		return err
	}

	job, err := p.reconcileJob(ctx, e, p.spec)
	if err != nil || isServing(p.running(e)) {
		return err
	}
	return p.diagnose(ctx, e, job)
}

// reconcileJob returns the Job of a mover, or an obstacle while it creates or replaces it.
func (p *pass) reconcileJob(ctx context.Context, e end, spec Spec) (*batchv1.Job, error) {
	jobs := p.jobs(e.transfer)
	pods := e.pods(p.pods)
	want := newJob(p.cfg, e, spec, p.setup)
	have, err := jobs.get(ctx, want.Name)
	switch {
	case err != nil:
		return nil, err
	case have == nil && len(pods) == 0:
		if _, err := jobs.create(ctx, want); err != nil {
			return nil, err
		}
		return nil, progressf("starting %s", e)
	case have == nil || isMisplaced(e, p.running(e), spec) || isOutdated(have, want, pods, time.Now()):
		return nil, p.restart(ctx, e)
	}

	return have, nil
}

func (p *pass) diagnose(ctx context.Context, e end, job *batchv1.Job) error {
	in, err := p.gather(ctx, e, job)
	if err != nil {
		return err
	}
	return diagnose(e, in)
}

// restart deletes the Job and the pods of a mover. A later pass creates the next Job, once those pods are gone.
func (p *pass) restart(ctx context.Context, e end) error {
	if _, err := p.jobs(e.transfer).remove(ctx, e.name()); err != nil {
		return err
	}

	pods := e.pods(p.pods)
	if err := p.deletePods(ctx, pods); err != nil {
		return err
	}
	if len(pods) > 0 {
		return waitf("replacing %s once pod %s has terminated", e, pods[0].Name)
	}
	return progressf("replacing %s", e)
}

// reconcileSecret creates the Secret of a mover. If that has other keys, it restarts the mover, which reads them once.
func (p *pass) reconcileSecret(ctx context.Context, e end) error {
	secrets := p.secrets(e.transfer, e.transfer.Spec.Namespace)
	want := p.setup.secretFor(e)
	have, err := secrets.get(ctx, want.Name)
	switch {
	case err != nil:
		return err
	case have == nil:
		_, err = secrets.create(ctx, want)
		return err
	case maps.EqualFunc(have.Data, want.Data, bytes.Equal):
		return nil
	}

	restarting := p.restart(ctx, e)
	if _, ok := errors.AsType[*obstacle](restarting); !ok {
		return restarting
	}
	if err := deleteObject(ctx, secrets.client, secrets.kind, have); err != nil {
		return err
	}
	return restarting
}

// gather reads the Events that can explain why a mover is not serving.
func (p *pass) gather(ctx context.Context, e end, job *batchv1.Job) (in evidence, err error) {
	in = evidence{job: job, pod: newestPod(e.pods(p.pods))}
	switch {
	case in.pod == nil:
		in.events, err = p.events(ctx, job.UID)
	case !lacksNode(in.pod):
		in.events, err = p.events(ctx, in.pod.UID)
	case e.role == mover.Receiver:
		for _, name := range p.spec.TargetPVCs {
			events, err := p.pvcEvents(ctx, name)
			if err != nil {
				return in, err
			}
			in.pvcEvents = append(in.pvcEvents, events)
		}
	}

	return in, err
}

// pvcEvents goes by the UID, because the Events of an earlier PVC of that name must not refuse this transfer.
func (p *pass) pvcEvents(ctx context.Context, name string) ([]corev1.Event, error) {
	namespace := p.spec.Transfer.Spec.Namespace
	pvc, err := p.cfg.Client.CoreV1().PersistentVolumeClaims(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil // the scheduler says so
	}
	if err != nil {
		return nil, fmt.Errorf("get PVC %s/%s: %w", namespace, name, err)
	}
	return p.events(ctx, pvc.UID)
}

func (p *pass) events(ctx context.Context, about types.UID) ([]corev1.Event, error) {
	namespace := p.spec.Transfer.Spec.Namespace
	list, err := p.cfg.Client.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{
		FieldSelector: fields.OneTermEqualSelector("involvedObject.uid", string(about)).String(), Limit: maxEvents,
	})
	if err != nil {
		return nil, fmt.Errorf("list Events of namespace %s: %w", namespace, err)
	}
	return list.Items, nil
}
