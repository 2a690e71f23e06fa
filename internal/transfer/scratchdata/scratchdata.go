// Package scratchdata writes and verifies the data of `spillway migrate rehearse`. The content of each file follows from
// its name, so a list of names describes a volume.
package scratchdata

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

const (
	prefix   = "data-"
	fileSize = 4 << 20
)

// Verify returns the names of the data files in dir, or an error if one has the wrong content.
func Verify(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), prefix) {
			continue
		}

		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(data, content(entry.Name())) {
			return nil, fmt.Errorf("file %s is damaged", entry.Name())
		}
		names = append(names, entry.Name())
	}

	return names, nil
}

// Add writes a new data file to disk. An interrupted call leaves no partial one.
func Add(dir string) error {
	name := prefix + rand.Text()
	temporary := filepath.Join(dir, "incomplete")
	if err := os.WriteFile(temporary, content(name), 0o644); err != nil {
		return err
	}
	if err := syncFile(temporary); err != nil {
		return err
	}
	if err := os.Rename(temporary, filepath.Join(dir, name)); err != nil {
		return err
	}

	return syncFile(dir)
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func content(name string) []byte {
	data := make([]byte, fileSize)
	_, _ = mathrand.NewChaCha8(sha256.Sum256([]byte(name))).Read(data) // never fails
	return data
}
