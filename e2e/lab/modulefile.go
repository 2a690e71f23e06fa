//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// ModuleFile returns a file of a Go module, such as another project's CRD. moduleVersion is PATH@VERSION. The module is
// downloaded unless it is in the module cache.
func ModuleFile(ctx context.Context, moduleVersion, file string) ([]byte, error) {
	work, err := os.MkdirTemp("", "spillway-module-") // outside the repository, whose go.sum must not change
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)

	out, err := goCommand(ctx, work, "mod", "download", "-json", moduleVersion)
	if err != nil {
		return nil, fmt.Errorf("download %s: %w\n%s", moduleVersion, err, out)
	}

	var source struct{ Dir string }
	if err := json.Unmarshal(out, &source); err != nil {
		return nil, fmt.Errorf("download %s: %w", moduleVersion, err)
	}
	return os.ReadFile(filepath.Join(source.Dir, file))
}
