// Package benchutil is what all benchmarks do with what they measured.
package benchutil

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// Median of at least one value; of an even number the mean of the two in the middle. values stay as they are.
func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Write puts figures into a file, as JSON, and makes its folder. The error says what could not be done.
func Write(path string, figures any) error {
	data, err := json.MarshalIndent(figures, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the figures: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("make the folder for the figures: %w", err)
	}
	if err := os.WriteFile(path, append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("write the figures: %w", err)
	}
	return nil
}
