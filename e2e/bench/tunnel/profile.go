//go:build linux

package main

import (
	"fmt"
	"os"
	"runtime/pprof"
)

// profile writes a heap profile and starts or stops a CPU profile, each if requested.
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

	if req.StopProfile && n.cpuProfile != nil {
		pprof.StopCPUProfile()
		return n.cpuProfile.Close()
	}
	if req.ProfileTo == "" {
		return nil
	}

	file, err := os.Create(req.ProfileTo)
	if err != nil {
		return fmt.Errorf("write a profile: %w", err)
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return fmt.Errorf("write a profile: %w", err)
	}

	n.cpuProfile = file
	return nil
}
