//go:build linux

package lab

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// nodeLogDirs returns the log directories of a lab's real nodes. Each has the logs of its pods in pods/.
func nodeLogDirs(name string) []string {
	dirs, _ := filepath.Glob(filepath.Join(realDir(name), "node-*", "log")) // the pattern is valid
	return dirs
}

// CopyLogs copies the logs of a lab to a directory: those of its processes to the top, and those of each real node and
// its pods to node-NAME. It continues after an error.
func CopyLogs(name, to string) error {
	errs := []error{copyFiles(filepath.Join(Dir(name), "log"), to)}
	for _, dir := range nodeLogDirs(name) {
		errs = append(errs, copyFiles(dir, filepath.Join(to, filepath.Base(filepath.Dir(dir)))))
	}
	return errors.Join(errs...)
}

// copyFiles copies the regular files of a tree. Unlike os.CopyFS, it tolerates that a kubelet deletes files meanwhile.
func copyFiles(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(path string, entry fs.DirEntry, err error) error {
		var text []byte
		if err == nil && entry.Type().IsRegular() {
			if text, err = os.ReadFile(filepath.Join(from, path)); err == nil {
				target := filepath.Join(to, path)
				err = errors.Join(os.MkdirAll(filepath.Dir(target), 0o700), os.WriteFile(target, text, 0o600))
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		return err
	})
}
