//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

const (
	ext4 = "ext4"
	xfs  = "xfs"

	metadataFile = "volume.json"
)

// store is a directory with one subdirectory per volume. Only the controller writes metadata; nodes read it.
type store string

// volume is the metadata of a volume. A volume exists once its metadata does.
type volume struct {
	// FSType is empty for a shared directory.
	FSType   string `json:"fsType,omitempty"`
	Capacity int64  `json:"capacity"`
	// Nodes are the nodes that the volume is attached to.
	Nodes []string `json:"nodes,omitempty"`

	dir string
}

func (v volume) shared() bool { return v.FSType == "" }

// data is the path of the disk image or the shared directory.
func (v volume) data() string {
	if v.shared() {
		return filepath.Join(v.dir, "data")
	}
	return filepath.Join(v.dir, nodespec.DiskImage)
}

// dir validates the ID, which can come from a hand-written PV, and returns the volume's directory.
func (s store) dir(id string) (string, error) {
	if id == "." || !filepath.IsLocal(id) || filepath.Base(id) != id {
		return "", status.Errorf(codes.InvalidArgument, "volume ID %q is not a file name", id)
	}
	return filepath.Join(string(s), id), nil
}

func (s store) get(id string) (volume, error) {
	dir, err := s.dir(id)
	if err != nil {
		return volume{}, err
	}

	v := volume{dir: dir}
	data, err := os.ReadFile(filepath.Join(dir, metadataFile))
	if errors.Is(err, fs.ErrNotExist) {
		return v, status.Errorf(codes.NotFound, "volume %s does not exist", id)
	}
	if err == nil {
		err = json.Unmarshal(data, &v)
	}
	if err != nil {
		return v, fmt.Errorf("read volume %s: %w", id, err)
	}

	return v, nil
}

func (v volume) save() error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	file := filepath.Join(v.dir, metadataFile)
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// format creates the empty data of a new volume.
func (v volume) format() error {
	if v.shared() {
		return errors.Join(os.Mkdir(v.data(), 0o777), os.Chmod(v.data(), 0o777))
	}
	if err := errors.Join(os.WriteFile(v.data(), nil, 0o600), v.resize()); err != nil {
		return err
	}
	if v.FSType == xfs {
		return command("mkfs.xfs", "-q", v.data())
	}

	// No blocks are reserved for root, as in Kubernetes' mount-utils. Small volumes get the layout of large ones.
	return command("mkfs.ext4", "-q", "-m0", "-T", "default", v.data())
}

// resize gives the disk image the volume's capacity. A node grows the file system.
func (v volume) resize() error {
	if v.shared() {
		return nil
	}
	return os.Truncate(v.data(), v.Capacity)
}

// cloneFrom creates the data of a new volume as a copy. The clone of a disk is crash-consistent: it fails if the
// source's node writes during the copy, and the provisioner retries.
func (v volume) cloneFrom(source volume) error {
	if source.FSType != v.FSType || source.Capacity > v.Capacity {
		return status.Error(codes.InvalidArgument, "a clone needs the file system type of its source and at least its capacity")
	}

	before, err := os.Stat(source.data())
	if err != nil {
		return err
	}
	if err := command("cp", "--archive", "--sparse=always", source.data(), v.data()); err != nil {
		return err
	}

	after, err := os.Stat(source.data())
	if err != nil {
		return err
	}
	if !v.shared() && !after.ModTime().Equal(before.ModTime()) {
		return status.Error(codes.Aborted, "the source volume was written to during the copy")
	}
	return v.resize()
}
