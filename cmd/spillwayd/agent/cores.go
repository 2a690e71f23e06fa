package agent

import (
	"runtime"
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

const (
	// busyCore is the part of a core from which on a process that has one gets all, restingCore that below which it gets one again.
	busyCore, restingCore = 0.3, 0.1
	// restAfter is how long it has to rest before that.
	restAfter = 10 * time.Second
)

// cores has the process use one core while it rests, and all as soon as there is work: with several, each packet that comes wakes two or three threads,
// which look for more work and find none. Its method belongs to the goroutine of passes.
type cores struct {
	all   func() // take as many as there are
	one   func()
	used  func() time.Duration // of a core's time, since the start
	at    time.Time            // of the last look
	then  time.Duration        // what was used by then
	since time.Time            // resting; zero: not
	alone bool                 // on one core
}

func newCores() *cores {
	return &cores{all: runtime.SetDefaultGOMAXPROCS, one: func() { runtime.GOMAXPROCS(1) }, used: tunnel.OwnTime}
}

// work takes all cores at once: a gateway that takes a slot over has much to do, and everybody waits for it.
func (c *cores) work() {
	c.since = time.Time{}
	if c.alone {
		c.alone = false
		c.all()
	}
}

// look judges what was used since the last time.
func (c *cores) look(now time.Time) {
	passed := now.Sub(c.at)
	if passed < time.Second/2 {
		return
	}
	used := c.used()
	part := float64(used-c.then) / float64(passed)
	c.at, c.then = now, used
	if part >= restingCore {
		c.since = time.Time{}
	} else if c.since.IsZero() {
		c.since = now
	}
	switch {
	case part >= busyCore:
		c.work()
	case !c.alone && !c.since.IsZero() && now.Sub(c.since) >= restAfter:
		c.alone = true
		c.one()
	}
}
