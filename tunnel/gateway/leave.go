//go:build linux

package gateway

import "time"

// goodbyeEvery is how often a node that leaves sends packets for that news to go with.
const goodbyeEvery = 10 * time.Millisecond

// leave tells the pool that this node ends. The next gossip may come too late for that, so it pings members: memberlist adds its news to each ping.
func (r *run) leave() error {
	left := make(chan error, 1)
	r.group.Go(func() { left <- r.list.Leave(leaveTime) })
	ticker := time.NewTicker(goodbyeEvery)
	defer ticker.Stop()
	for {
		select {
		case err := <-left:
			if err != nil { // on a busy node the time can be over before anything was sent
				r.wave()
			}
			return err
		case <-ticker.C:
			r.wave()
		}
	}
}

// wave pings some members.
func (r *run) wave() {
	r.mu.Lock()
	names := r.table.neighbours(r.config.Node, len(r.table.members))
	r.mu.Unlock()
	for _, name := range names[max(0, len(names)-asked):] { // gateways are the last, and have to know first
		r.group.Go(func() { r.reach(name) })
	}
}
