//go:build linux

package main

import (
	"fmt"
	"os"
	"runtime/pprof"
	"time"
)

// profile writes a heap profile and starts a CPU profile that stops by itself, each if requested.
func (n *node) profile(req request) error {
	if req.HeapTo != "" {
		file, err := os.Create(req.HeapTo)
		if err != nil {
			return fmt.Errorf("write a profile: %w", err)
		}
		defer file.Close()
		if err := pprof.Lookup("heap").WriteTo(file, 0); err != nil {
			return fmt.Errorf("write a profile: %w", err)
		}
	}
	if req.Profile == 0 {
		return nil
	}
	file, err := os.Create(req.ProfileTo)
	if err != nil {
		return fmt.Errorf("write a profile: %w", err)
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return fmt.Errorf("write a profile: %w", err)
	}
	go func() {
		select {
		case <-time.After(req.Profile):
		case <-n.ctx.Done():
		}
		pprof.StopCPUProfile()
		_ = file.Close()
	}()
	return nil
}
