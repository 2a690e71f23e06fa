//go:build linux

package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spillway-dev/spillway/peering/view"
)

// loadState reads the Snapshot in the state file. It returns false if there is no file.
func loadState(file string) (view.Snapshot, bool, error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return view.Snapshot{}, false, nil
	}
	if err != nil {
		return view.Snapshot{}, false, fmt.Errorf("read state file: %w", err)
	}

	var s view.Snapshot
	if err := json.Unmarshal(data, &s); err != nil {
		return view.Snapshot{}, false, fmt.Errorf("parse state file %s: %w", file, err)
	}
	return s, true, nil
}

// saveState atomically writes a Snapshot to the state file. Only root may read the file, because it contains private
// keys.
func saveState(file string, s view.Snapshot) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return fmt.Errorf("write state file: %w", err)
	}

	tmp := file + ".new"
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return fmt.Errorf("write state file: %w", err)
	}
	if err := os.Rename(tmp, file); err != nil {
		return fmt.Errorf("write state file: %w", err)
	}
	return nil
}
