package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"helm.sh/helm/v3/pkg/action"
	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/kube"
	"helm.sh/helm/v3/pkg/release"
	"helm.sh/helm/v3/pkg/storage/driver"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/cli-runtime/pkg/resource"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// ReleaseName is the name of Helm's release. The code of both programs has the names of the chart's objects fixed, so there
	// is one release in a cluster, in v1alpha1.SystemNamespace.
	ReleaseName = charts.ReleaseName

	// keptRevisions bounds the history in the cluster: enough to go back some versions, and few Secrets.
	keptRevisions = 10

	// ManagerInstall writes what the installation makes beside the chart, and the chart's objects.
	ManagerInstall = "spillway-install"
)

// Helm is Helm's library at work on one cluster, in Spillway's namespace.
type Helm struct {
	cluster *cluster.Cluster
	Config  *action.Configuration

	mu      sync.Mutex
	objects int             // guarded by mu; that Helm has written, or found as they should be
	each    func(count int) // guarded by mu; called with objects after each; may be nil
}

// NewHelm makes the library ready. It talks to no cluster.
func NewHelm(c *cluster.Cluster) (*Helm, error) {
	kube.ManagedFieldsManager = ManagerInstall
	h := &Helm{cluster: c, Config: &action.Configuration{}}
	if err := h.Config.Init(&helmClients{config: c.Config}, v1alpha1.SystemNamespace, "secret", h.said); err != nil {
		return nil, fmt.Errorf("prepare Helm: %w", err)
	}
	return h, nil
}

// said takes what Helm says to itself. What there is to tell people, steps tell: of this only how far it is.
func (h *Helm) said(format string, _ ...any) {
	for _, about := range []string{"Created a new ", "Patch ", "Looks like there are no changes for "} {
		if strings.HasPrefix(format, about) {
			h.mu.Lock()
			if h.objects++; h.each != nil {
				h.each(h.objects)
			}
			h.mu.Unlock()
		}
	}
}

// follow has each called with the number of objects that are done, from now on.
func (h *Helm) follow(each func(count int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.objects, h.each = 0, each
}

// helmClients gives Helm the clients of a cluster.
type helmClients struct {
	config *rest.Config
	cache  discovery.CachedDiscoveryInterface
}

func (g *helmClients) ToRESTConfig() (*rest.Config, error) { return rest.CopyConfig(g.config), nil }

func (g *helmClients) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	if g.cache == nil {
		plain, err := discovery.NewDiscoveryClientForConfig(g.config)
		if err != nil {
			return nil, err
		}
		g.cache = memory.NewMemCacheClient(plain)
	}
	return g.cache, nil
}

func (g *helmClients) ToRESTMapper() (meta.RESTMapper, error) {
	cache, err := g.ToDiscoveryClient()
	if err != nil {
		return nil, err
	}
	return restmapper.NewDeferredDiscoveryRESTMapper(cache), nil
}

// ToRawKubeConfigLoader is asked for the namespace alone.
func (g *helmClients) ToRawKubeConfigLoader() clientcmd.ClientConfig {
	overrides := &clientcmd.ConfigOverrides{Context: clientcmdapi.Context{Namespace: v1alpha1.SystemNamespace}}
	return clientcmd.NewDefaultClientConfig(*clientcmdapi.NewConfig(), overrides)
}

// loadChart reads the chart at path, a folder or an archive; the embedded one when path is empty.
func loadChart(path string) (*chart.Chart, error) {
	if path != "" {
		loaded, err := loader.Load(path)
		if err != nil {
			return nil, console.Usagef("Give the path of a chart, a folder or a .tgz, or leave it out for the chart of this program.",
				"--chart %s cannot be read: %s", path, err)
		}
		if loaded.Name() != ReleaseName {
			return nil, console.Usagef("Give Spillway's own.", "--chart %s is the chart %q", path, loaded.Name())
		}
		return loaded, nil
	}
	return charts.Load()
}

// Last is the newest release; nil: there is none.
func (h *Helm) Last() (*release.Release, error) {
	found, err := h.Config.Releases.Last(ReleaseName)
	if errors.Is(err, driver.ErrReleaseNotFound) {
		return nil, nil
	}
	return found, cluster.WrapError(h.cluster, "read the Helm release "+ReleaseName, err)
}

// install makes the first release. With dry, it only says what it would be.
func (h *Helm) install(ctx context.Context, ch *chart.Chart, values map[string]any, dry bool) (*release.Release, error) {
	i := action.NewInstall(h.Config)
	i.ReleaseName, i.Namespace = ReleaseName, v1alpha1.SystemNamespace
	i.DryRun = dry
	i.DisableOpenAPIValidation = true // the API server checks, and says more
	i.TakeOwnership = true            // what an interrupted installation, or kubectl, has left
	i.Replace = true                  // a release whose uninstallation was interrupted
	i.Timeout = HelmTimeout(ctx)
	if dry {
		i.DryRunOption = "server"
	}
	r, err := i.RunWithContext(ctx, ch, values)
	return r, h.Explain("install the chart", err)
}

// Upgrade makes the next release, with these values and no others. With dry, it only says what it would be.
func (h *Helm) Upgrade(ctx context.Context, ch *chart.Chart, values map[string]any, dry bool) (*release.Release, error) {
	u := action.NewUpgrade(h.Config)
	u.Namespace, u.MaxHistory = v1alpha1.SystemNamespace, keptRevisions
	u.ResetValues = true
	u.DryRun = dry
	u.DisableOpenAPIValidation = true
	u.TakeOwnership = true
	u.Timeout = HelmTimeout(ctx)
	if dry {
		u.DryRunOption = "server"
	}
	r, err := u.RunWithContext(ctx, ReleaseName, ch, values)
	return r, h.Explain("upgrade the release", err)
}

// Explain turns Helm's words into a problem.
func (h *Helm) Explain(deed string, err error) error {
	if err == nil {
		return nil
	}
	var status apierrors.APIStatus
	if errors.As(err, &status) || cluster.IsUnreachable(err) {
		return cluster.WrapError(h.cluster, deed, err)
	}
	return console.Problemf("", "cannot %s in %s: %s", deed, h.cluster.Title(), strings.TrimSpace(err.Error()))
}

// HelmTimeout is how long Helm may wait for hooks, of which the chart has none.
func HelmTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return time.Minute
}

// Objects are those of a manifest as the API server knows their kinds.
func (h *Helm) Objects(manifest string) (kube.ResourceList, error) {
	found, err := h.Config.KubeClient.Build(bytes.NewBufferString(manifest), false)
	return found, h.Explain("read the chart's objects", err)
}

// missing are the objects of a manifest that are not in the cluster, as kind namespace/name.
func (h *Helm) missing(manifest string) ([]string, error) {
	found, err := h.Objects(manifest)
	if err != nil {
		return nil, err
	}
	var names []string
	err = found.Visit(func(info *resource.Info, err error) error {
		if err != nil {
			return err
		}
		switch err := info.Get(); {
		case apierrors.IsNotFound(err):
			names = append(names, InfoName(info))
		case err != nil:
			return cluster.WrapError(h.cluster, "read "+InfoName(info), err)
		}
		return nil
	})
	return names, err
}

// InfoName is kind namespace/name.
func InfoName(info *resource.Info) string {
	kind := info.Mapping.GroupVersionKind.Kind
	if info.Namespace == "" {
		return kind + " " + info.Name
	}
	return kind + " " + info.Namespace + "/" + info.Name
}
