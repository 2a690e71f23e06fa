package charts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"helm.sh/helm/v3/pkg/releaseutil"
	"sigs.k8s.io/yaml"
)

const (
	// ReleaseName and ReleaseNamespace identify the release that `spillway install` creates. The chart fails to render
	// in any other namespace.
	ReleaseName      = "spillway"
	ReleaseNamespace = "spillway-system"

	defaultKubeVersion = "v1.37.0"
)

// RenderOptions describes the cluster and release to render for.
type RenderOptions struct {
	// Name and Namespace of the release; empty means ReleaseName and ReleaseNamespace.
	Name, Namespace string
	// KubeVersion is the version of the API server, such as v1.34.2; empty means the newest supported version.
	KubeVersion string
	// APIVersions lists the APIs that the cluster serves in addition to the built-in ones, such as
	// monitoring.coreos.com/v1 or monitoring.coreos.com/v1/ServiceMonitor.
	APIVersions []string
	// Upgrade renders an upgrade of an existing release.
	Upgrade bool
	// NewCluster renders as if Helm could read a cluster without Spillway, which selects the defaults of a new
	// installation. Otherwise the result is that of helm template.
	NewCluster bool
}

// Manifest is one object of the rendered chart.
type Manifest struct {
	// Path is the source template, relative to the chart, such as templates/rbac.yaml.
	Path string
	// APIVersion, Kind, Namespace and Name identify the object. Namespace is empty if the object does not set one.
	APIVersion, Kind, Namespace, Name string
	// Text is the YAML document, with the comments of the template.
	Text string
}

// Render returns the chart's objects in Helm's install order, without hooks. Nil values mean the defaults. If a value
// is unknown or invalid, the error includes its path.
func Render(values map[string]any, o RenderOptions) ([]Manifest, error) {
	c, err := Load()
	if err != nil {
		return nil, err
	}
	return render(c, values, o)
}

// Join concatenates manifests into one YAML stream, each preceded by the path of its template.
func Join(all []Manifest) []byte {
	var b strings.Builder
	for _, m := range all {
		fmt.Fprintf(&b, "---\n# Source: %s\n%s\n", m.Path, strings.TrimSpace(m.Text))
	}
	return []byte(b.String())
}

func render(c *chart.Chart, values map[string]any, o RenderOptions) ([]Manifest, error) {
	capabilities, err := o.capabilities()
	if err != nil {
		return nil, err
	}

	required := c.Metadata.KubeVersion
	actual := capabilities.KubeVersion.Version
	if !chartutil.IsCompatibleRange(required, actual) {
		return nil, fmt.Errorf("render the chart: Spillway needs Kubernetes %s, the cluster has %s", required, actual)
	}

	release := chartutil.ReleaseOptions{
		Name: cmp.Or(o.Name, ReleaseName), Namespace: cmp.Or(o.Namespace, ReleaseNamespace),
		Revision: 1, IsInstall: !o.Upgrade, IsUpgrade: o.Upgrade,
	}

	renderValues, err := chartutil.ToRenderValues(c, values, release, capabilities)
	if err != nil {
		return nil, fmt.Errorf("check the values: %w", err)
	}

	texts, err := o.renderTemplates(c, renderValues)
	if err != nil {
		return nil, fmt.Errorf("render the chart: %w", err)
	}

	for path := range texts {
		if strings.HasSuffix(path, "NOTES.txt") {
			delete(texts, path)
		}
	}

	_, sorted, err := releaseutil.SortManifests(texts, capabilities.APIVersions, releaseutil.InstallOrder)
	if err != nil {
		return nil, fmt.Errorf("read the rendered chart: %w", err)
	}
	return toManifests(c.Name(), sorted)
}

func (o RenderOptions) renderTemplates(c *chart.Chart, values chartutil.Values) (map[string]string, error) {
	if o.NewCluster {
		return engine.RenderWithClientProvider(c, values, newCluster{})
	}
	return engine.Render(c, values)
}

func toManifests(chart string, sorted []releaseutil.Manifest) ([]Manifest, error) {
	out := make([]Manifest, 0, len(sorted))
	for _, s := range sorted {
		m := Manifest{Path: strings.TrimPrefix(s.Name, chart+"/"), Text: s.Content}
		if err := m.parseMetadata(); err != nil {
			return nil, err
		}
		out = append(out, m)
	}
	return out, nil
}

func (o RenderOptions) capabilities() (*chartutil.Capabilities, error) {
	version, err := chartutil.ParseKubeVersion(cmp.Or(o.KubeVersion, defaultKubeVersion))
	if err != nil {
		return nil, fmt.Errorf("read the Kubernetes version %q: %w", o.KubeVersion, err)
	}
	c := chartutil.DefaultCapabilities.Copy()
	c.KubeVersion = *version
	c.APIVersions = append(slices.Clone(chartutil.DefaultVersionSet), o.APIVersions...)
	return c, nil
}

func (m *Manifest) parseMetadata() error {
	var head struct {
		APIVersion, Kind string
		Metadata         struct{ Name, Namespace string }
	}
	if err := yaml.Unmarshal([]byte(m.Text), &head); err != nil {
		return fmt.Errorf("read %s: %w", m.Path, err)
	}

	m.APIVersion = head.APIVersion
	m.Kind = head.Kind
	m.Name = head.Metadata.Name
	m.Namespace = head.Metadata.Namespace
	return nil
}
