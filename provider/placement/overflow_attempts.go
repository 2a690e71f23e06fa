package placement

import (
	"slices"
	"strings"
	"time"
)

// maxAttempts is how many of the latest entries AnnotationBurst keeps.
const maxAttempts = 64

// BurstAttempt is one entry of AnnotationBurst: a place that a pod was sent to, and when.
type BurstAttempt struct {
	Peer string
	At   time.Time
	Pool string // empty unless the virtual node had v1alpha1.TaintPool
}

// allows reports whether the tolerations that the attempt added let the pod run on a virtual node. Tolerations add up,
// so a pod that was sent to pool a of one peer and pool b of another may also be bound to pool b of the first.
func (a BurstAttempt) allows(n *node) bool {
	return a.Peer == n.peer && (n.pool == "" || a.Pool == n.pool)
}

func (a BurstAttempt) placeName() string {
	if a.Pool == "" {
		return a.Peer
	}
	return "pool " + a.Pool + " of " + a.Peer
}

// isSentTo reports whether a virtual node is the current destination of a pod that is not bound.
func (c *candidatePod) isSentTo(n *node) bool {
	return c.location == sentToPeer && c.peer == n.peer && (len(c.attempts) == 0 || c.attempts[len(c.attempts)-1].allows(n))
}

// countsIn reports whether a pod that is not bound counts against the limits of a peer, because it may still be bound there.
func (c *candidatePod) countsIn(peer string) bool {
	return c.location == sentToPeer &&
		(c.peer == peer || slices.ContainsFunc(c.attempts, func(a BurstAttempt) bool { return a.Peer == peer }))
}

// ParseBurst parses the value of AnnotationBurst, oldest entry first. It skips invalid entries.
func ParseBurst(value string) []BurstAttempt {
	if value == "" {
		return nil
	}

	var out []BurstAttempt
	for entry := range strings.SplitSeq(value, ",") {
		place, when, _ := strings.Cut(strings.TrimSpace(entry), "=")
		peer, pool, _ := strings.Cut(place, "/")
		at, err := time.Parse(time.RFC3339, when)
		if peer != "" && err == nil {
			out = append(out, BurstAttempt{Peer: peer, At: at, Pool: pool})
		}
	}

	return out
}

// AppendBurst returns the value of AnnotationBurst with one more entry. place is PEER or PEER/POOL.
func AppendBurst(value, place string, at time.Time) string {
	var entries []string
	if value != "" {
		entries = strings.Split(value, ",")
	}
	entries = append(entries, place+"="+at.UTC().Format(time.RFC3339))
	return strings.Join(slices.Delete(entries, 0, max(0, len(entries)-maxAttempts)), ",")
}
