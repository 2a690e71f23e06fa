package handover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
)

// maxManifestBytes limits all files together.
const maxManifestBytes = 32 << 20

// manifests are the objects that the user gives with -f.
type manifests struct {
	namespace string
	objects   handover.Objects  // those that a handover can copy into the namespace
	foreign   []handover.Object // those of the same kinds in other namespaces, with only their names
	notCopied []string          // KIND/NAME of all that objects lacks
	count     int
}

// readManifests reads files, directories and stdin as kubectl apply does. Of two objects with one name, the later wins.
func readManifests(ctx context.Context, term console.Terminal, o *options) (*manifests, error) {
	files, err := expandDirectories(o.filenames, o.recursive)
	if err != nil {
		return nil, err
	}

	const remedy = "Give rendered YAML or JSON, as for kubectl apply."
	m := &manifests{namespace: o.namespace}
	size := 0
	for _, file := range files {
		input := console.Input{Name: "manifests", Path: file, MaxSize: maxManifestBytes, IsComplete: func([]byte) bool { return false }}
		text, err := console.ReadInput(ctx, term, input)
		if err != nil {
			return nil, err
		}

		size += len(text)
		if size > maxManifestBytes {
			return nil, console.Problemf("Give only those that differ from home.", "the manifests exceed %s", console.ByteCount(maxManifestBytes))
		}
		if err := m.parse(text); err != nil {
			return nil, console.Problemf(remedy, "the manifests are invalid: -f %s: %s", file, err)
		}
	}

	if m.count == 0 {
		return nil, console.Problemf(remedy, "the manifests are invalid: there is no object")
	}
	return m, nil
}

// expandDirectories replaces each directory by its YAML and JSON files.
func expandDirectories(paths []string, recursive bool) ([]string, error) {
	const remedy = "Give a file, a directory with .yaml, .yml or .json files, or - for stdin."

	var files []string
	for _, path := range paths {
		if path == "-" {
			files = append(files, path)
			continue
		}

		found, err := filesAt(path, recursive)
		if err != nil {
			return nil, console.Problemf(remedy, "cannot read the manifests: %s", err)
		}
		if len(found) == 0 {
			return nil, console.Problemf(remedy+" For subdirectories, add -R.", "the directory %s has no manifests", path)
		}
		files = append(files, found...)
	}
	return files, nil
}

func filesAt(path string, recursive bool) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{path}, nil
	}

	var files []string
	err = fs.WalkDir(os.DirFS(path), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && !recursive:
			return fs.SkipDir
		case !entry.IsDir() && slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(name)):
			files = append(files, filepath.Join(path, name))
		}
		return nil
	})
	return files, err
}

// parse adds the documents of one file. A byte order mark selects UTF-16, which Windows PowerShell writes.
func (m *manifests) parse(text []byte) error {
	decoded := transform.NewReader(bytes.NewReader(text), unicode.BOMOverride(transform.Nop))
	decoder := yaml.NewYAMLOrJSONDecoder(decoded, 4096)
	for {
		var raw runtime.RawExtension
		err := decoder.Decode(&raw)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(raw.Raw) == 0 {
			continue
		}

		document := &unstructured.Unstructured{}
		if json.Unmarshal(raw.Raw, &document.Object) != nil {
			return errors.New("a document is not an object")
		}
		if err := m.add(document); err != nil {
			return err
		}
	}
}

func (m *manifests) add(item runtime.Object) error {
	u := item.(*unstructured.Unstructured)
	if u.IsList() {
		return u.EachListItem(m.add)
	}
	if u.GetKind() == "" || u.GetName() == "" {
		return errors.New("an object has no kind, or no name")
	}

	m.count++
	if u.GetKind() == "Namespace" {
		return nil
	}

	kinds := handover.CopiedKinds()
	i := slices.IndexFunc(kinds, func(o handover.Object) bool { return kindOf(o) == u.GroupVersionKind() })
	if i < 0 {
		m.notCopied = append(m.notCopied, strings.ToLower(u.GetKind())+"/"+u.GetName())
		return nil
	}

	o := kinds[i]
	if u.GetNamespace() != "" && u.GetNamespace() != m.namespace {
		o.SetNamespace(u.GetNamespace())
		o.SetName(u.GetName())
		m.foreign = append(m.foreign, o)
		m.notCopied = append(m.notCopied, handover.NameOf(o))
		return nil
	}

	u.SetNamespace(m.namespace)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(u.Object, o, true); err != nil {
		return fmt.Errorf("%s %s: %w", u.GetKind(), u.GetName(), err)
	}
	if secret, ok := o.(*corev1.Secret); ok {
		mergeStringData(secret)
	}
	m.objects.Add(o)
	return nil
}

// mergeStringData moves a Secret's stringData into its data, as the API server would, so that the Secret can be
// compared with a stored one.
func mergeStringData(secret *corev1.Secret) {
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	for key, value := range secret.StringData {
		secret.Data[key] = []byte(value)
	}
	secret.StringData = nil
}

// checkNamespaces refuses manifests that were rendered for another namespace. It accepts objects that belong in another
// one, such as a chart's RoleBinding in kube-system: home's namespace has nothing that they were meant to replace.
func (m *manifests) checkNamespaces(home *handover.Objects) error {
	for _, o := range m.foreign {
		meant := o.DeepCopyObject().(handover.Object)
		meant.SetNamespace(m.namespace)
		if home.Find(meant) != nil && m.objects.Find(meant) == nil {
			return console.Problemf("Render them for that namespace, as with helm template --namespace "+m.namespace+".",
				"the manifests have %s in namespace %s, and not in %s", handover.NameOf(o), o.GetNamespace(), m.namespace)
		}
	}
	return nil
}
