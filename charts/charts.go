// Package charts embeds the Helm chart, so that `spillway install` needs no files, and renders it as Helm does.
package charts

import (
	"embed"
	"fmt"
	"io/fs"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chart/loader"
)

// Port is the port of the first gateway slot in a new installation (network.port).
const Port = 51840

//go:embed all:spillway
var files embed.FS

// Spillway returns the chart's directory.
func Spillway() fs.FS {
	sub, err := fs.Sub(files, "spillway")
	if err != nil {
		panic(err) // the directory is embedded above
	}
	return sub
}

// Load parses the chart. Each call returns a new copy, which the caller may modify.
func Load() (*chart.Chart, error) {
	var all []*loader.BufferedFile
	err := fs.WalkDir(Spillway(), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(Spillway(), path)
		if err != nil {
			return err
		}
		all = append(all, &loader.BufferedFile{Name: path, Data: data})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the chart: %w", err)
	}

	c, err := loader.LoadFiles(all)
	if err != nil {
		return nil, fmt.Errorf("read the chart: %w", err)
	}
	return c, nil
}
