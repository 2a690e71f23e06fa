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
	// ReleaseName is the name of the Helm release. The CLI and spillwayd hard-code the names of the chart's objects, so
	// a cluster has only one release, in v1alpha1.SystemNamespace.
	ReleaseName = charts.ReleaseName

	// maxHistory limits the release's revisions, each of which is stored in a Secret.
	maxHistory = 10

	// ManagerInstall is the field manager of the chart's objects and of everything else that install writes.
	ManagerInstall = "spillway-install"
)

// Helm runs Helm actions in Spillway's namespace of one cluster.
type Helm struct {
	cluster *cluster.Cluster
	Config  *action.Configuration

	mu         sync.Mutex
	objects    int             // number of objects that Helm has written or found unchanged; guarded by mu
	onProgress func(count int) // called when objects changes; may be nil; guarded by mu
}

// NewHelm returns a Helm for c. It sends no request.
func NewHelm(c *cluster.Cluster) (*Helm, error) {
	kube.ManagedFieldsManager = ManagerInstall
	h := &Helm{cluster: c, Config: &action.Configuration{}}
	if err := h.Config.Init(&restClientGetter{config: c.Config}, v1alpha1.SystemNamespace, "secret", h.debugLog); err != nil {
		return nil, fmt.Errorf("initialize Helm: %w", err)
	}
	return h, nil
}

// debugLog receives Helm's debug log. It prints nothing, and only counts the applied objects.
func (h *Helm) debugLog(format string, _ ...any) {
	for _, prefix := range []string{"Created a new ", "Patch ", "Looks like there are no changes for "} {
		if strings.HasPrefix(format, prefix) {
			h.mu.Lock()
			h.objects++
			if h.onProgress != nil {
				h.onProgress(h.objects)
			}
			h.mu.Unlock()
		}
	}
}

// setProgressFunc resets the count of applied objects and sets the function that receives it.
func (h *Helm) setProgressFunc(onProgress func(count int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.objects = 0
	h.onProgress = onProgress
}

// restClientGetter implements genericclioptions.RESTClientGetter for a rest.Config.
type restClientGetter struct {
	config *rest.Config
	cache  discovery.CachedDiscoveryInterface
}

func (g *restClientGetter) ToRESTConfig() (*rest.Config, error) {
	return rest.CopyConfig(g.config), nil
}

func (g *restClientGetter) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	if g.cache == nil {
		client, err := discovery.NewDiscoveryClientForConfig(g.config)
		if err != nil {
			return nil, err
		}
		g.cache = memory.NewMemCacheClient(client)
	}
	return g.cache, nil
}

func (g *restClientGetter) ToRESTMapper() (meta.RESTMapper, error) {
	cache, err := g.ToDiscoveryClient()
	if err != nil {
		return nil, err
	}
	return restmapper.NewDeferredDiscoveryRESTMapper(cache), nil
}

// ToRawKubeConfigLoader returns a config that holds only the namespace, which is all that Helm reads from it.
func (g *restClientGetter) ToRawKubeConfigLoader() clientcmd.ClientConfig {
	overrides := &clientcmd.ConfigOverrides{Context: clientcmdapi.Context{Namespace: v1alpha1.SystemNamespace}}
	return clientcmd.NewDefaultClientConfig(*clientcmdapi.NewConfig(), overrides)
}

// loadChart loads the chart directory or archive at path, or the embedded chart if path is empty.
func loadChart(path string) (*chart.Chart, error) {
	if path != "" {
		loaded, err := loader.Load(path)
		if err != nil {
			return nil, console.Usagef("Use a chart directory or a .tgz archive, or omit the flag to use the embedded chart.",
				"--chart %s cannot be read: %s", path, err)
		}
		if loaded.Name() != ReleaseName {
			return nil, console.Usagef("Use Spillway's chart.", "--chart %s is the chart %q", path, loaded.Name())
		}
		return loaded, nil
	}

	return charts.Load()
}

// Last returns the latest revision of the release, or nil if there is none.
func (h *Helm) Last() (*release.Release, error) {
	found, err := h.Config.Releases.Last(ReleaseName)
	if errors.Is(err, driver.ErrReleaseNotFound) {
		return nil, nil
	}
	return found, cluster.WrapError(h.cluster, "read the Helm release "+ReleaseName, err)
}

// install creates the release.
func (h *Helm) install(ctx context.Context, ch *chart.Chart, values map[string]any, dryRun bool) (*release.Release, error) {
	i := action.NewInstall(h.Config)
	i.ReleaseName = ReleaseName
	i.Namespace = v1alpha1.SystemNamespace
	i.DryRun = dryRun
	i.DisableOpenAPIValidation = true // the API server validates, with better messages
	i.TakeOwnership = true            // adopt objects left by kubectl or by an interrupted install
	i.Replace = true                  // reuse the name after an interrupted uninstall
	i.Timeout = HelmTimeout(ctx)
	if dryRun {
		i.DryRunOption = "server"
	}

	r, err := i.RunWithContext(ctx, ch, values)
	return r, h.WrapError("install the chart", err)
}

// Upgrade creates the next revision with exactly these values; those of the release are not reused.
func (h *Helm) Upgrade(ctx context.Context, ch *chart.Chart, values map[string]any, dryRun bool) (*release.Release, error) {
	u := action.NewUpgrade(h.Config)
	u.Namespace = v1alpha1.SystemNamespace
	u.MaxHistory = maxHistory
	u.ResetValues = true
	u.DryRun = dryRun
	u.DisableOpenAPIValidation = true
	u.TakeOwnership = true
	u.Timeout = HelmTimeout(ctx)
	if dryRun {
		u.DryRunOption = "server"
	}

	r, err := u.RunWithContext(ctx, ReleaseName, ch, values)
	return r, h.WrapError("upgrade the release", err)
}

// WrapError converts an error from Helm to a console.Problem.
func (h *Helm) WrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	var status apierrors.APIStatus
	if errors.As(err, &status) || cluster.IsUnreachable(err) {
		return cluster.WrapError(h.cluster, operation, err)
	}
	return console.Problemf("", "cannot %s in %s: %s", operation, h.cluster.Title(), strings.TrimSpace(err.Error()))
}

// HelmTimeout returns how long Helm may wait for hooks: until ctx's deadline, or a minute if it has none.
func HelmTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return time.Minute
}

// Objects parses a manifest and maps its objects to API resources.
func (h *Helm) Objects(manifest string) (kube.ResourceList, error) {
	found, err := h.Config.KubeClient.Build(bytes.NewBufferString(manifest), false)
	return found, h.WrapError("read the chart's objects", err)
}

// missingObjects returns the ObjectName of each object of manifest that does not exist in the cluster.
func (h *Helm) missingObjects(manifest string) ([]string, error) {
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
			names = append(names, ObjectName(info))
		case err != nil:
			return cluster.WrapError(h.cluster, "read "+ObjectName(info), err)
		}
		return nil
	})
	return names, err
}

// ObjectName formats an object as "kind namespace/name".
func ObjectName(info *resource.Info) string {
	kind := info.Mapping.GroupVersionKind.Kind
	if info.Namespace == "" {
		return kind + " " + info.Name
	}
	return kind + " " + info.Namespace + "/" + info.Name
}
