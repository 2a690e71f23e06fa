package leader

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcoordination "k8s.io/client-go/kubernetes/typed/coordination/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

const (
	// Path is the URL path at which standby replicas wait for the leader's term to end.
	Path = "/term"
	// maxWaiters limits the open requests to Path, so that unauthenticated clients cannot exhaust memory.
	maxWaiters = 16
	// dialTimeout bounds connecting to the leader, which is in the same cluster.
	dialTimeout = time.Second
	// minRedialDelay and maxRedialDelay bound the backoff between connections to the leader.
	minRedialDelay = 100 * time.Millisecond
	maxRedialDelay = time.Second
)

// ServeHTTP holds the response open until this replica's term ends. It responds with 409 if this replica is not the
// leader.
func (c *Candidate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	termDone, ok := c.addWaiter()
	if !ok {
		http.Error(w, "this replica is not the leader, or too many requests are waiting for its term to end", http.StatusConflict)
		return
	}
	defer c.removeWaiter()

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a term can last indefinitely
	w.WriteHeader(http.StatusOK)
	if err := http.NewResponseController(w).Flush(); err != nil {
		return // the client disconnected
	}

	select {
	case <-termDone:
	case <-r.Context().Done():
	}
}

func (c *Candidate) addWaiter() (termDone <-chan struct{}, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.termDone == nil || c.waiters >= maxWaiters {
		return nil, false
	}
	c.waiters++
	return c.termDone, true
}

func (c *Candidate) removeWaiter() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiters--
}

// leaderInfo is what a standby replica knows about the leader's pod.
type leaderInfo struct {
	name      string
	uid       types.UID
	ip        string
	confirmed bool // the pod has confirmed at Path that it leads
}

// follow watches the current leader. It returns true once the Lease has no holder, and false when ctx is done or this
// replica has acquired the Lease.
func (c *Candidate) follow(ctx context.Context, acquired func() bool) bool {
	var info leaderInfo
	delay := minRedialDelay
	for c.cfg.Port != 0 {
		lease, err := c.cfg.Client.CoordinationV1().Leases(c.cfg.Namespace).Get(ctx, c.cfg.Lease, metav1.GetOptions{})
		if acquired() {
			return false
		}
		if err == nil {
			if holder(lease) == "" {
				return true
			}
			if info.name != holder(lease) {
				info = leaderInfo{name: holder(lease)}
				delay = minRedialDelay
			}
			if info.name != c.cfg.Identity {
				err = c.watchLeader(ctx, &info, lease)
			}
		}
		switch {
		case errors.Is(err, errLeaseReleased):
			return true
		case errors.Is(err, errStreamEnded):
			delay = minRedialDelay
		default:
			delay = min(2*delay, maxRedialDelay)
		}

		select {
		case <-ctx.Done():
			return false
		case <-time.After(delay):
		}
	}

	return false
}

var (
	errLeaseReleased = errors.New("released the Lease of a terminated leader")
	errStreamEnded   = errors.New("the stream from the leader has ended")
)

// watchLeader waits for the leader's term to end. lease must have been read before the call. If the leader has
// terminated without releasing the Lease, watchLeader releases it and returns errLeaseReleased.
func (c *Candidate) watchLeader(ctx context.Context, info *leaderInfo, lease *coordinationv1.Lease) error {
	pod, err := c.cfg.Client.CoreV1().Pods(c.cfg.Namespace).Get(ctx, info.name, metav1.GetOptions{})
	podDeleted := apierrors.IsNotFound(err)
	switch {
	case podDeleted && info.uid == "":
		return fmt.Errorf("leader %s is not a pod in namespace %s", info.name, c.cfg.Namespace)
	case err != nil && !podDeleted:
		return err
	case err == nil && (pod.UID != info.uid || pod.Status.PodIP != info.ip):
		*info = leaderInfo{name: info.name, uid: pod.UID, ip: pod.Status.PodIP} // a new pod or address is unconfirmed
	}

	if info.ip == "" {
		return fmt.Errorf("leader %s has no pod IP", info.name)
	}

	wasLeader, err := c.stream(ctx, info.ip)
	if wasLeader {
		info.confirmed = true
		return errStreamEnded // the caller reads the Lease again to find out why
	}

	evidence := terminationEvidence(info, podDeleted, pod, err)
	if evidence == "" || ctx.Err() != nil {
		return err
	}

	c.log.Info("taking the Lease from a terminated leader", zap.String("leader", info.name), zap.String("evidence", evidence))
	if err := clearHolder(ctx, c.cfg.Client.CoordinationV1().Leases(c.cfg.Namespace), lease); err != nil {
		return err
	}
	return errLeaseReleased
}

// terminationEvidence returns the evidence that the leader's process has terminated, or "" if there is none. dialErr is
// nil if the leader responded. An unconfirmed leader yields no evidence, because it may never have been reachable: a
// NetworkPolicy can refuse connections too.
func terminationEvidence(info *leaderInfo, podDeleted bool, pod *corev1.Pod, dialErr error) string {
	switch {
	case dialErr == nil || !info.confirmed:
		return ""
	case errors.Is(dialErr, syscall.ECONNREFUSED):
		return "it refuses connections"
	case podDeleted:
		return "its pod is deleted and it is unreachable"
	case allContainersTerminated(pod):
		return "its container has terminated"
	}

	return ""
}

// allContainersTerminated reports whether, according to its kubelet, no container of the pod is running.
func allContainersTerminated(pod *corev1.Pod) bool {
	if podstatus.IsTerminal(pod) {
		return true
	}
	for _, s := range pod.Status.ContainerStatuses {
		if s.State.Terminated == nil && (s.State.Waiting == nil || s.LastTerminationState.Terminated == nil) {
			return false
		}
	}
	return len(pod.Status.ContainerStatuses) > 0
}

// stream requests Path from a replica and waits for the response to end. It reports whether the replica was the leader.
// False with a nil error means that the replica responded and is not the leader.
func (c *Candidate) stream(ctx context.Context, ip string) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	url := "http://" + net.JoinHostPort(ip, strconv.Itoa(int(c.cfg.Port))) + Path
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}

	client := http.Client{Transport: &http.Transport{
		DialContext:           c.dial,
		ResponseHeaderTimeout: dialTimeout, DisableKeepAlives: true,
	}}

	response, err := client.Do(request)
	if err != nil {
		return false, err
	}
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		return false, nil
	}

	c.setLeaderIP(ip)
	defer c.setLeaderIP("")

	buf := make([]byte, 1)
	_, _ = response.Body.Read(buf) // the body is empty; this blocks until the stream ends or breaks
	return true, nil
}

func (c *Candidate) setLeaderIP(ip string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderIP = ip
}

// Leader returns the IP address of the leader if that is another replica and reachable, and "" otherwise.
func (c *Candidate) Leader() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leaderIP
}

func holder(lease *coordinationv1.Lease) string {
	if lease.Spec.HolderIdentity == nil {
		return ""
	}
	return *lease.Spec.HolderIdentity
}

// clearHolder removes the holder of the Lease, unless the Lease has changed since it was read.
func clearHolder(ctx context.Context, leases typedcoordination.LeaseInterface, lease *coordinationv1.Lease) error {
	lease = lease.DeepCopy()
	lease.Spec.HolderIdentity = nil
	if _, err := leases.Update(ctx, lease, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("release Lease %s: %w", lease.Name, err)
	}
	return nil
}
