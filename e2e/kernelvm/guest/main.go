//go:build linux

// Command guest is the init process of the VM in package kernelvm. It loads the kernel modules, runs each scenario,
// prints one result line for each to the console, and powers off.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

func main() {
	if role := os.Getenv(roleEnv); role != "" {
		os.Exit(nodeMain(role))
	}
	if err := prepare(); err != nil {
		fmt.Println("vm-fail prepare:", err)
	}

	for _, s := range []struct {
		name string
		run  func() (detail string, err error)
	}{
		{"device", runDevice},
		{"engine", runEngine},
	} {
		if detail, err := s.run(); err != nil {
			fmt.Printf("vm-fail %s: %v\n", s.name, err)
		} else {
			fmt.Printf("vm-pass %s: %s\n", s.name, detail)
		}
	}

	fmt.Println("vm-end")
	_ = syscall.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}

// prepare mounts the basic file systems and loads the kernel modules.
func prepare() error {
	var errs []error
	for _, m := range [][2]string{{"proc", "/proc"}, {"sysfs", "/sys"}, {"devtmpfs", "/dev"}, {"tmpfs", "/run"}} {
		if err := unix.Mount(m[0], m[1], m[0], 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
			errs = append(errs, fmt.Errorf("mount %s: %w", m[1], err))
		}
	}

	files, err := filepath.Glob("/modules/*")
	errs = append(errs, err)
	slices.Sort(files)
	for _, name := range files {
		errs = append(errs, loadModule(name))
	}
	return errors.Join(errs...)
}

func loadModule(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	// ENODEV: the module is for a different CPU, and another module provides the same feature.
	if err := unix.FinitModule(int(f.Fd()), "", 0); err != nil && !errors.Is(err, unix.EEXIST) && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("load %s: %w", name, err)
	}
	return nil
}
