// Command noseccomp wraps a runc that was built without libseccomp. Such a runc rejects any container with a seccomp
// profile, and containerd sets one for every pod. The wrapper removes the profile from the container's configuration
// and execs runc.real in the same directory. Lab pods can therefore make any system call, regardless of their seccomp
// profile.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

func main() {
	if err := run(os.Args); err != nil {
		fmt.Fprintln(os.Stderr, "noseccomp:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if bundle, ok := bundleOf(args); ok {
		if err := removeSeccompProfile(filepath.Join(bundle, "config.json")); err != nil {
			return err
		}
	}

	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find own executable: %w", err)
	}

	runcPath := filepath.Join(filepath.Dir(self), "runc.real")
	if err := syscall.Exec(runcPath, args, os.Environ()); err != nil {
		return fmt.Errorf("run %s: %w", runcPath, err)
	}
	return nil
}

// bundleOf returns the bundle directory if args are a `runc create` command.
func bundleOf(args []string) (string, bool) {
	i := slices.Index(args, "--bundle")
	if !slices.Contains(args, "create") || i < 0 || i+1 >= len(args) {
		return "", false
	}
	return args[i+1], true
}

// removeSeccompProfile removes linux.seccomp from an OCI configuration file.
func removeSeccompProfile(file string) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read container configuration: %w", err)
	}

	data, err = deleteNestedKey(data, "linux", "seccomp")
	if err != nil {
		return fmt.Errorf("change %s: %w", file, err)
	}
	if err := os.WriteFile(file, data, 0o600); err != nil {
		return fmt.Errorf("write container configuration: %w", err)
	}
	return nil
}

// deleteNestedKey removes object.key from a JSON object and preserves all other values verbatim.
func deleteNestedKey(data []byte, object, key string) ([]byte, error) {
	var outer, inner map[string]json.RawMessage
	if err := json.Unmarshal(data, &outer); err != nil {
		return nil, err
	}
	if len(outer[object]) == 0 || bytes.Equal(outer[object], []byte("null")) {
		return data, nil
	}
	if err := json.Unmarshal(outer[object], &inner); err != nil {
		return nil, err
	}

	delete(inner, key)
	changed, err := json.Marshal(inner)
	if err != nil {
		return nil, err
	}

	outer[object] = changed
	return json.Marshal(outer)
}
