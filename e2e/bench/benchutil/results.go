// Package benchutil has helpers to summarize and save benchmark results.
package benchutil

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// Median returns the median of values, which must not be empty. For an even count it is the mean of the two middle
// values. It does not modify values.
func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Write saves results as JSON at path, creating the directory if needed.
func Write(path string, results any) error {
	data, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return fmt.Errorf("encode results: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("create results directory: %w", err)
	}
	if err := os.WriteFile(path, append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("write results: %w", err)
	}

	return nil
}
