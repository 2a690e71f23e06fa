package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"io"
	"time"
)

// file is one file of an archive.
type file struct {
	name string
	mode int64
	text []byte
}

// writeTar writes files as a .tar.gz whose bytes depend on nothing else.
func writeTar(w io.Writer, files []file, when time.Time) error {
	packed := gzip.NewWriter(w)
	all := tar.NewWriter(packed)
	for _, f := range files {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Mode: f.mode, Size: int64(len(f.text)), ModTime: when, Format: tar.FormatPAX}
		if err := all.WriteHeader(header); err != nil {
			return err
		}
		if _, err := all.Write(f.text); err != nil {
			return err
		}
	}
	if err := all.Close(); err != nil {
		return err
	}
	return packed.Close()
}

// writeZip is the same for Windows.
func writeZip(w io.Writer, files []file, when time.Time) error {
	all := zip.NewWriter(w)
	for _, f := range files {
		entry, err := all.CreateHeader(&zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: when})
		if err != nil {
			return err
		}
		if _, err := entry.Write(f.text); err != nil {
			return err
		}
	}
	return all.Close()
}
