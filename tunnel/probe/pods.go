//go:build linux

package probe

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/tunnel"
)

// Pods answer no probes, and most drop what they did not ask for. So the node of a pod answers for it: its packet filter refuses a connection to port
// [tunnel.ProbePort] of a pod aloud, once the kernel has found that it would go out to that pod. A node to which the packet was led by mistake has no such way.

// The times of asking for pods. One that was reached may just have ended, and be announced for a minute more; one that never was is cut off.
const (
	podEvery  = 5 * time.Second
	podSilent = 15 * time.Second // where no agent answers: there may never be one
	podFirst  = 250 * time.Millisecond
	podAnswer = time.Second
	podNever  = 2 // answers of its node, and none for it
	podGone   = 75 * time.Second
)

// A node without an agent answers for nobody, and is no reason to call its pods cut off.

// Pod is a pod of a peer, by the address under which it is seen here, as its Node is. Local is where the question comes from.
type Pod struct {
	Peer                string
	Local, Remote, Node netip.Addr
}

// found is what became of a question for a pod.
type found uint8

const (
	podReached found = iota
	podCut           // its node answers, and not for it
	nodeSilent
)

// PodProber asks whether packets get to pods of peers. Make it with NewPodProber. Safe for concurrent use.
type PodProber struct {
	changed func()
	wake    chan struct{}
	ask     func(context.Context, Pod) found // for tests another

	mu   sync.Mutex
	pods map[Pod]*podState // guarded by mu
}

type podState struct {
	since  time.Time // when it was answered last, or asked for the first time
	ever   bool
	asked  time.Time
	asking bool
	missed int  // questions in a row that only its node answered
	silent bool // its node does not answer
	told   bool // that it is cut off
}

// NewPodProber returns a PodProber that asks for none. changed is called when something else is not reached.
func NewPodProber(changed func()) *PodProber {
	return &PodProber{changed: changed, ask: ask, wake: make(chan struct{}, 1), pods: map[Pod]*podState{}}
}

// Set hands over all pods. What is known of one stays.
func (p *PodProber) Set(pods []Pod) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pod := range pods {
		if p.pods[pod] == nil {
			p.pods[pod] = &podState{since: time.Now()}
			signal(p.wake)
		}
	}
	for pod := range p.pods {
		if !slices.Contains(pods, pod) {
			delete(p.pods, pod)
		}
	}
}

// Unreached are the pods of a peer that are cut off, sorted. Undecided says that one was asked for that may still answer for the first time.
func (p *PodProber) Unreached(peer string) (cut []netip.Addr, undecided bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for pod, s := range p.pods {
		if pod.Peer != peer {
			continue
		}
		undecided = undecided || !s.ever && !s.silent && !s.cut(now)
		if s.cut(now) {
			cut = append(cut, pod.Remote)
		}
	}
	slices.SortFunc(cut, netip.Addr.Compare)
	return cut, undecided
}

func (s *podState) cut(now time.Time) bool {
	if s.ever {
		return s.missed > 0 && now.Sub(s.since) >= podGone
	}
	return s.missed >= podNever
}

// Run asks until ctx ends.
func (p *PodProber) Run(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-timer.C:
		}
		due, next := p.due(time.Now())
		for _, pod := range due {
			asking.Go(func() { p.note(pod, p.ask(ctx, pod)) })
		}
		timer.Reset(next)
	}
}

// due are the pods to ask for now, and how long there are no others. Those that are to be asked for soon are asked for with them: a node at rest
// wakes up less often.
func (p *PodProber) due(now time.Time) (out []Pod, next time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	next = podEvery
	for pod, s := range p.pods {
		every, early := podEvery, podEvery/2
		switch {
		case s.silent && now.Sub(s.since) >= podGone: // it does not just start
			every = podSilent
		case !s.ever && !s.cut(now):
			every, early = podFirst, 0
		}
		switch {
		case s.asking: // which wakes Run if it has to ask again soon
		case now.Sub(s.asked) >= every-early:
			s.asked, s.asking = now, true
			out = append(out, pod)
		default:
			next = min(next, every-now.Sub(s.asked))
		}
	}
	return out, next
}

func (p *PodProber) note(pod Pod, got found) {
	p.mu.Lock()
	s, now := p.pods[pod], time.Now()
	if s == nil {
		p.mu.Unlock()
		return
	}
	first := got == podReached && !s.ever || s.silent != (got == nodeSilent)
	s.asking, s.silent = false, got == nodeSilent
	switch got {
	case podReached:
		s.since, s.ever, s.missed = now, true, 0
	case podCut:
		s.missed++
	default:
		s.missed = 0
	}
	news := first || s.cut(now) != s.told
	s.told = s.cut(now)
	p.mu.Unlock()
	if got != podReached {
		signal(p.wake)
	}
	if news {
		p.changed()
	}
}

// ask begins a connection to a pod: anything that comes back will do, as a rule that nobody listens there.
func ask(ctx context.Context, pod Pod) found {
	dialer := net.Dialer{Timeout: podAnswer, LocalAddr: &net.TCPAddr{IP: pod.Local.AsSlice()}}
	conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(pod.Remote, tunnel.ProbePort).String())
	switch {
	case err == nil:
		_ = conn.Close() // nothing was written that could be lost
		return podReached
	case errors.Is(err, unix.ECONNREFUSED):
		return podReached
	case nodeAnswers(ctx, pod):
		return podCut
	}
	return nodeSilent
}

// nodeAnswers asks the agent of the pod's node. One that does not answer for pods says nothing about them.
func nodeAnswers(ctx context.Context, pod Pod) bool {
	dialer := net.Dialer{LocalAddr: &net.UDPAddr{IP: pod.Local.AsSlice()}}
	conn, err := dialer.DialContext(ctx, "udp", netip.AddrPortFrom(pod.Node, tunnel.ProbePort).String())
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // nothing was written that could be lost
	overhead := overheadIP4
	if pod.Node.Is6() {
		overhead = overheadIP6
	}
	packet := make([]byte, headerSize)
	message{kind: question, size: headerSize + overhead, nonce: 1}.put(packet)
	_ = conn.SetDeadline(time.Now().Add(podAnswer))
	if _, err := conn.Write(packet); err != nil {
		return false
	}
	n, err := conn.Read(packet)
	if err != nil {
		return false
	}
	got, err := parse(packet[:n], overhead)
	return err == nil && got.answersForPods()
}
