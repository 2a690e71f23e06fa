package release

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// maxUnpackedBytes limits how much of an archive is decompressed to find its binaries.
const maxUnpackedBytes = 2 << 30

// install moves the binaries of a downloaded file into dir. The file must be in a private temporary directory on the
// same file system.
func install(f File, file, dir string) error {
	staged := map[string]string{} // temporary path of each binary
	for program, member := range f.Programs {
		staged[program] = file
		if member != "" {
			staged[program] = filepath.Join(filepath.Dir(file), "program-"+program)
		}
	}

	if f.isArchive() {
		if err := unpack(f, file, staged); err != nil {
			return fmt.Errorf("unpack %s: %w", f.name(), err)
		}
	}

	for program, stagedPath := range staged {
		if err := os.Chmod(stagedPath, 0o755); err != nil {
			return err
		}
		if err := os.Rename(stagedPath, filepath.Join(dir, program)); err != nil {
			return err
		}
	}

	return nil
}

// unpack extracts only f's binaries from the archive, to the paths in dst.
func unpack(f File, file string, dst map[string]string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()

	zipped, err := gzip.NewReader(in)
	if err != nil {
		return err
	}

	archive := tar.NewReader(io.LimitReader(zipped, maxUnpackedBytes))
	missing := maps.Clone(f.Programs)
	for len(missing) > 0 {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: the archive does not contain %s", ErrUnverified, strings.Join(slices.Sorted(maps.Values(missing)), ", "))
		}
		if err != nil {
			return err
		}

		for program, member := range missing {
			if path.Clean(header.Name) != member {
				continue
			}
			if header.Typeflag != tar.TypeReg {
				return fmt.Errorf("%w: %s in the archive is not a regular file", ErrUnverified, member)
			}
			if err := writeAndSync(dst[program], archive); err != nil {
				return err
			}

			delete(missing, program)
			break
		}
	}

	return nil
}

// writeAndSync writes a file and syncs it, so that a later rename cannot expose incomplete content.
func writeAndSync(dst string, src io.Reader) error {
	out, err := os.Create(dst)
	if err != nil {
		return err
	}
	defer out.Close()
	if _, err := io.Copy(out, src); err != nil {
		return err
	}
	return errors.Join(out.Sync(), out.Close())
}
