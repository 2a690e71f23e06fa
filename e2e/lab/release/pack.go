package release

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
)

// Pack creates release files and their checksums under dir, which an HTTP server can then serve as a mirror. programs
// maps binary names to paths. A release file that is a bare binary becomes a symlink.
func Pack(files []File, programs map[string]string, dir string) error {
	sums := map[string]string{}
	for _, f := range files {
		dst := filepath.Join(dir, filepath.FromSlash(f.Path))
		if err := os.MkdirAll(filepath.Dir(dst), 0o755); err != nil {
			return err
		}
		if err := pack(f, programs, dst); err != nil {
			return fmt.Errorf("pack %s: %w", f.name(), err)
		}

		sum, err := fileSHA256(dst)
		if err != nil {
			return fmt.Errorf("pack %s: %w", f.name(), err)
		}
		if f.Host == kubernetesHost {
			sums[f.Sums] = sum // Kubernetes publishes the bare checksum
		} else {
			sums[f.Sums] += sum + "  " + f.name() + "\n"
		}
	}

	for name, text := range sums {
		if err := os.WriteFile(filepath.Join(dir, filepath.FromSlash(name)), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func pack(f File, programs map[string]string, dst string) error {
	names := slices.Sorted(maps.Keys(f.Programs))
	if !f.isArchive() {
		return os.Symlink(programs[names[0]], dst)
	}

	out, err := os.Create(dst)
	if err != nil {
		return err
	}
	defer out.Close()

	zipped, err := gzip.NewWriterLevel(out, gzip.NoCompression) // mirrors are local, so compression does not pay off
	if err != nil {
		return err
	}

	archive := tar.NewWriter(zipped)
	for _, name := range names {
		if err := addToArchive(archive, f.Programs[name], programs[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close(), out.Close())
}

func addToArchive(archive *tar.Writer, member, program string) error {
	in, err := os.Open(program)
	if err != nil {
		return err
	}
	defer in.Close()

	info, err := in.Stat()
	if err != nil {
		return err
	}
	if err := archive.WriteHeader(&tar.Header{Name: "./" + path.Clean(member), Mode: 0o755, Size: info.Size(),
		Typeflag: tar.TypeReg}); err != nil {
		return err
	}

	_, err = io.Copy(archive, in)
	return err
}

func fileSHA256(file string) (string, error) {
	in, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer in.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, in); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), nil
}
