package main

import (
	"fmt"
	"strings"

	"sigs.k8s.io/yaml"
)

const (
	homepage         = "https://github.com/spillway-dev/spillway"
	shortDescription = "Lend and borrow capacity between Kubernetes clusters"
)

// writePackageManifests writes the krew manifest and the Homebrew formula.
func (r *release) writePackageManifests() error {
	krew, err := r.krewManifest()
	if err != nil {
		return err
	}
	if err := r.writeFile("spillway.krew.yaml", krew); err != nil {
		return err
	}
	return r.writeFile("spillway.rb", []byte(r.homebrewFormula()))
}

func (r *release) downloadURL(a archive) string {
	return fmt.Sprintf("%s/v%s/%s", r.baseURL, r.version, a.name)
}

// krewManifest returns the plugin manifest. See https://krew.sigs.k8s.io/docs/developer-guide/plugin-manifest.
func (r *release) krewManifest() ([]byte, error) {
	var platforms []map[string]any
	for _, a := range r.archives {
		program := "spillway"
		if a.os == "windows" {
			program += ".exe"
		}
		platforms = append(platforms, map[string]any{
			"selector": map[string]any{"matchLabels": map[string]string{"os": a.os, "arch": a.arch}},
			"uri":      r.downloadURL(a), "sha256": a.sum, "bin": program,
		})
	}

	return yaml.Marshal(map[string]any{
		"apiVersion": "krew.googlecontainertools.github.com/v1alpha2", "kind": "Plugin", "metadata": map[string]string{"name": "spillway"},
		"spec": map[string]any{"version": "v" + r.version, "homepage": homepage, "shortDescription": shortDescription,
			"platforms":   platforms,
			"description": "Another cluster appears as a virtual node, and pods that the scheduler binds to it run there.\n"},
	})
}

// homebrewFormula returns the formula. See https://docs.brew.sh/Formula-Cookbook.
func (r *release) homebrewFormula() string {
	var b strings.Builder
	fmt.Fprintf(&b, "class Spillway < Formula\n  desc %q\n  homepage %q\n  version %q\n  license \"Apache-2.0\"\n",
		shortDescription, homepage, r.version)
	systems := map[string]string{"darwin": "macos", "linux": "linux"}
	processors := map[string]string{"amd64": "intel", "arm64": "arm"}
	for _, a := range r.archives {
		if systems[a.os] != "" {
			fmt.Fprintf(&b, "\n  on_%s do\n    on_%s do\n      url %q\n      sha256 %q\n    end\n  end\n",
				systems[a.os], processors[a.arch], r.downloadURL(a), a.sum)
		}
	}
	b.WriteString(`
  def install
    bin.install "spillway", "kubectl_complete-spillway"
    bin.install_symlink "spillway" => "kubectl-spillway"
    generate_completions_from_executable(bin/"spillway", "completion")
  end

  test do
    assert_match version.to_s, shell_output("#{bin}/spillway version --client")
  end
end
`)
	return b.String()
}
