package image

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Contents of /etc/passwd and /etc/group, for programs that look up users by name.
const (
	etcPasswd = "root:x:0:0:root:/:/\nnobody:x:65534:65534:nobody:/:/\nnonroot:x:65532:65532:nonroot:/:/\n"
	etcGroup  = "root:x:0:\nnobody:x:65534:\nnonroot:x:65532:\n"
)

// writeLayer writes the image's files. They are owned by root and have no timestamps, so that the digest is
// reproducible.
func (s Spec) writeLayer(w io.Writer) error {
	tw := tar.NewWriter(w)
	if err := addDir(tw, "etc/", 0o755); err != nil {
		return err
	}
	if err := addDir(tw, "tmp/", 0o1777); err != nil {
		return err
	}
	if err := addFile(tw, "etc/passwd", []byte(etcPasswd)); err != nil {
		return err
	}
	if err := addFile(tw, "etc/group", []byte(etcGroup)); err != nil {
		return err
	}

	if s.RootCAs {
		if err := addRootCAs(tw); err != nil {
			return err
		}
	}
	if err := copyFile(tw, s.Program, s.entrypoint(), 0o755); err != nil {
		return err
	}

	for _, name := range s.Links {
		if err := tw.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: s.entrypoint(), Mode: 0o777}); err != nil {
			return err
		}
	}
	return tw.Close()
}

// writeHostFiles writes the layer of Spec.Files. Every user can read them.
func (s Spec) writeHostFiles(w io.Writer) error {
	tw := tar.NewWriter(w)
	written := map[string]bool{"/": true}
	for _, file := range s.Files {
		if !path.IsAbs(file) {
			return fmt.Errorf("add %s: the path must be absolute", file)
		}
		if err := addHostTree(tw, path.Clean(file), written); err != nil {
			return err
		}
	}

	return tw.Close()
}

// addHostTree adds a file, or a directory with its contents.
func addHostTree(tw *tar.Writer, file string, written map[string]bool) error {
	info, err := addHostEntry(tw, file, written)
	if err != nil || !info.IsDir() {
		return err
	}

	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		if err := addHostTree(tw, path.Join(file, entry.Name()), written); err != nil {
			return err
		}
	}
	return nil
}

// addHostEntry adds a file or an empty directory after its parents, unless it is written already.
func addHostEntry(tw *tar.Writer, file string, written map[string]bool) (fs.FileInfo, error) {
	info, err := os.Stat(file)
	if err != nil || written[file] {
		return info, err
	}
	if _, err := addHostEntry(tw, path.Dir(file), written); err != nil {
		return nil, err
	}

	written[file] = true
	name := file[1:]
	switch {
	case info.IsDir():
		return info, addDir(tw, name+"/", 0o755)
	case info.Mode()&0o111 != 0:
		return info, copyFile(tw, file, name, 0o755)
	default:
		return info, copyFile(tw, file, name, 0o644)
	}
}

func copyFile(tw *tar.Writer, source, name string, mode int64) error {
	f, err := os.Open(source)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := tw.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: info.Size()}); err != nil {
		return err
	}

	_, err = io.Copy(tw, f)
	return err
}

func addRootCAs(tw *tar.Writer) error {
	for _, dir := range []string{"etc/ssl/", "etc/ssl/certs/"} {
		if err := addDir(tw, dir, 0o755); err != nil {
			return err
		}
	}
	return addFile(tw, "etc/ssl/certs/ca-certificates.crt", rootCAs())
}

// rootCAs returns the Go project's copy of Mozilla's root CA list as PEM. It omits constrained CAs, because PEM cannot
// express their constraints.
func rootCAs() []byte {
	var out bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint != nil {
			continue
		}
		out.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}))
	}
	return out.Bytes()
}

func addDir(tw *tar.Writer, name string, mode int64) error {
	return tw.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode})
}

func addFile(tw *tar.Writer, name string, content []byte) error {
	if err := tw.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := tw.Write(content)
	return err
}
