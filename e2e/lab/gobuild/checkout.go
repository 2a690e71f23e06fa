package gobuild

import (
	"errors"
	"os"
	"path/filepath"
)

// CheckoutRoot returns the root of the Spillway checkout that contains the running program, as for bin/lab, or else
// the working directory, as under `go test`.
func CheckoutRoot() (string, error) {
	for _, locate := range []func() (string, error){os.Executable, os.Getwd} {
		if path, err := locate(); err == nil {
			if root, ok := findRoot(path); ok {
				return root, nil
			}
		}
	}
	return "", errors.New("neither this program nor the working directory is in a checkout of Spillway: run it from one")
}

// findRoot returns the closest directory at or above path that is the root of a checkout.
func findRoot(path string) (root string, ok bool) {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Stat(filepath.Join(path, "cmd", "spillwayd", "main.go")); err == nil {
			return path, true
		}
	}
	return "", false
}
