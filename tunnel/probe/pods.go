//go:build linux

package probe

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

// Pods do not answer probes, and most drop unsolicited packets. So a pod's node answers for it: the node's packet
// filter rejects a connection to the pod's [tunnel.ProbePort] after the kernel has routed it to that pod. A node that
// receives the packet by mistake has no such route.

// Timing of pod probes. A pod that was reachable may have just terminated and can stay advertised for another minute,
// so it gets a grace period. A pod that was never reachable gets none.
const (
	podProbeInterval           = 5 * time.Second
	podProbeSilentNodeInterval = 15 * time.Second // the node may never get an agent
	podProbeInitialInterval    = 250 * time.Millisecond
	podProbeTimeout            = time.Second
	podFailureThreshold        = 2 // probes that only the node answered
	podGracePeriod             = 75 * time.Second
)

// Pod is a peer's pod to probe. Remote and Node are the addresses of the pod and its node as seen from this cluster.
// Local is the source address of the probes.
type Pod struct {
	Peer                string
	Local, Remote, Node netip.Addr
}

// podResult is the outcome of a pod probe.
type podResult uint8

const (
	podReachable   podResult = iota
	podUnreachable           // the node answers, but not for the pod
	nodeSilent               // the node may have no agent, so the pod does not count as unreachable
)

// PodProber checks whether pods of peers are reachable. Create it with NewPodProber. It is safe for concurrent use.
type PodProber struct {
	changed func()
	wake    chan struct{}
	probe   func(context.Context, Pod) podResult // replaced in tests

	mu   sync.Mutex
	pods map[Pod]*podState // guarded by mu
}

type podState struct {
	lastReached         time.Time // initially, when the pod was added
	everReached         bool
	lastProbe           time.Time
	inFlight            bool
	missed              int // consecutive probes that only the node answered
	nodeSilent          bool
	reportedUnreachable bool
}

// NewPodProber returns a PodProber without pods. It calls changed when the result of Unreached may have changed.
func NewPodProber(changed func()) *PodProber {
	return &PodProber{changed: changed, probe: probePod, wake: make(chan struct{}, 1), pods: map[Pod]*podState{}}
}

// Set replaces the pods to probe. Pods that were already set keep their state.
func (p *PodProber) Set(pods []Pod) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, pod := range pods {
		if p.pods[pod] == nil {
			p.pods[pod] = &podState{lastReached: time.Now()}
			signal(p.wake)
		}
	}

	for pod := range p.pods {
		if !slices.Contains(pods, pod) {
			delete(p.pods, pod)
		}
	}
}

// Unreached returns the sorted addresses of a peer's unreachable pods. undecided is true if a pod has no result yet.
func (p *PodProber) Unreached(peer string) (unreachable []netip.Addr, undecided bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	for pod, s := range p.pods {
		if pod.Peer != peer {
			continue
		}
		undecided = undecided || (!s.everReached && !s.nodeSilent && !s.isUnreachable(now))
		if s.isUnreachable(now) {
			unreachable = append(unreachable, pod.Remote)
		}
	}

	slices.SortFunc(unreachable, netip.Addr.Compare)
	return unreachable, undecided
}

func (s *podState) isUnreachable(now time.Time) bool {
	if s.everReached {
		return s.missed > 0 && now.Sub(s.lastReached) >= podGracePeriod
	}
	return s.missed >= podFailureThreshold
}

// Run probes the pods until ctx is cancelled.
func (p *PodProber) Run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()

	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-timer.C:
		}

		due, next := p.duePods(time.Now())
		for _, pod := range due {
			probes.Go(func() { p.record(pod, p.probe(ctx, pod)) })
		}
		timer.Reset(next)
	}
}

// duePods returns the pods to probe now and the time until the next is due. It includes pods that are due soon, so that
// an idle node wakes less often.
func (p *PodProber) duePods(now time.Time) (out []Pod, next time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	next = podProbeInterval
	for pod, s := range p.pods {
		interval := podProbeInterval
		slack := podProbeInterval / 2
		switch {
		case s.nodeSilent && now.Sub(s.lastReached) >= podGracePeriod: // the agent is not merely starting
			interval = podProbeSilentNodeInterval
		case !s.everReached && !s.isUnreachable(now):
			interval = podProbeInitialInterval
			slack = 0
		}

		switch {
		case s.inFlight: // record wakes Run if a quick retry is needed
		case now.Sub(s.lastProbe) >= interval-slack:
			s.lastProbe = now
			s.inFlight = true
			out = append(out, pod)
		default:
			next = min(next, interval-now.Sub(s.lastProbe))
		}
	}

	return out, next
}

func (p *PodProber) record(pod Pod, result podResult) {
	p.mu.Lock()
	s := p.pods[pod]
	now := time.Now()
	if s == nil {
		p.mu.Unlock()
		return
	}

	statusChanged := (result == podReachable && !s.everReached) || s.nodeSilent != (result == nodeSilent)
	s.inFlight = false
	s.nodeSilent = result == nodeSilent
	switch result {
	case podReachable:
		s.lastReached = now
		s.everReached = true
		s.missed = 0
	case podUnreachable:
		s.missed++
	default:
		s.missed = 0
	}

	changed := statusChanged || s.isUnreachable(now) != s.reportedUnreachable
	s.reportedUnreachable = s.isUnreachable(now)
	p.mu.Unlock()

	if result != podReachable {
		signal(p.wake)
	}
	if changed {
		p.changed()
	}
}

// probePod probes a pod and, if that is silent, its node.
func probePod(ctx context.Context, pod Pod) podResult {
	switch {
	case kernelAnswers(ctx, &net.TCPAddr{IP: pod.Local.AsSlice()}, pod.Remote):
		return podReachable
	case nodeAnswers(ctx, pod):
		return podUnreachable
	}

	return nodeSilent
}

// nodeAnswers reports whether the agent on the pod's node replies to a probe and answers for its pods.
func nodeAnswers(ctx context.Context, pod Pod) bool {
	dialer := net.Dialer{LocalAddr: &net.UDPAddr{IP: pod.Local.AsSlice()}}
	conn, err := dialer.DialContext(ctx, "udp", netip.AddrPortFrom(pod.Node, tunnel.ProbePort).String())
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()

	overhead := overheadIP4
	if pod.Node.Is6() {
		overhead = overheadIP6
	}

	packet := make([]byte, headerSize)
	message{kind: kindRequest, size: headerSize + overhead, nonce: 1}.encode(packet)
	_ = conn.SetDeadline(time.Now().Add(podProbeTimeout))
	if _, err := conn.Write(packet); err != nil {
		return false
	}

	n, err := conn.Read(packet)
	if err != nil {
		return false
	}

	reply, err := parse(packet[:n], overhead)
	return err == nil && reply.answersForPods()
}
