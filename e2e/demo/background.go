//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
)

// background compiles the programs for real nodes while the story is told on simulated ones. A nil one has nothing to do.
type background struct {
	stop  context.CancelFunc
	hurry func() // when somebody waits
	ended chan struct{}
	err   error // when it has ended

	mu   sync.Mutex // guards what follows
	last string     // what the compiler said last, and was not told yet
	tell func(string)
}

// compileBehind starts to compile these programs, with what the machine has to spare. The caller has to close it.
func (d *demo) compileBehind(ctx context.Context, names []string) *background {
	if len(names) == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	b := &background{stop: stop, ended: make(chan struct{})}
	build := d.labBuild(ctx, names, b.hear)
	build.Yields, b.hurry = true, build.Hurry
	go func() {
		defer close(b.ended)
		b.err = build.Run()
	}()
	return b
}

// hear takes a line from the compiler.
func (b *background) hear(line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tell != nil {
		b.tell(briefly(line))
		return
	}
	b.last = line
}

// news is what is to be told between two steps; empty if there is nothing new.
func (b *background) news() string {
	if b == nil {
		return ""
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	last := b.last
	b.last = ""
	if last == "" {
		return ""
	}
	return "In the background: " + briefly(last)
}

// wait returns when the programs are there. Meanwhile tell gets what the compiler says.
func (b *background) wait(ctx context.Context, tell func(string)) error {
	if b == nil {
		return nil
	}
	select {
	case <-b.ended:
	default:
		tell("Waiting for the programs for real nodes, which are still being compiled …")
		if news := b.news(); news != "" {
			tell(news)
		}
		b.mu.Lock()
		b.tell = tell
		b.mu.Unlock()
		b.hurry()
	}
	select {
	case <-b.ended:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if b.err != nil {
		return fmt.Errorf("the programs for real nodes cannot be compiled: %w (the whole story on simulated nodes: make demo ARGS=-simulated)", b.err)
	}
	return nil
}

// close ends it, and returns when nothing of it is left.
func (b *background) close() {
	if b != nil {
		b.stop()
		<-b.ended
	}
}

// briefly leaves out how long the lab thinks that it takes: most of the work is done already, or nobody waits for it.
func briefly(line string) string {
	return strings.TrimSuffix(line, " (once; the first time takes minutes)")
}
