//go:build linux

package gateway

import "time"

// leavePingInterval is how often a leaving node sends pings to carry its leave notice.
const leavePingInterval = 10 * time.Millisecond

// leave announces that this node is leaving the pool. The next gossip round may come too late, so it also pings
// members: memberlist piggybacks pending broadcasts on each ping.
func (r *runner) leave() error {
	left := make(chan error, 1)
	r.group.Go(func() { left <- r.list.Leave(leaveTimeout) })
	ticker := time.NewTicker(leavePingInterval)
	defer ticker.Stop()

	for {
		select {
		case err := <-left:
			if err != nil { // on a busy node the timeout can expire before anything was sent
				r.sendLeavePings()
			}
			return err
		case <-ticker.C:
			r.sendLeavePings()
		}
	}
}

// sendLeavePings pings a few members.
func (r *runner) sendLeavePings() {
	r.mu.Lock()
	names := r.table.responsiveMembers(r.config.Node, len(r.table.members))
	r.mu.Unlock()
	for _, name := range names[max(0, len(names)-indirectPingFanout):] { // gateways sort last, and need the notice most urgently
		r.group.Go(func() { r.ping(name) })
	}
}
