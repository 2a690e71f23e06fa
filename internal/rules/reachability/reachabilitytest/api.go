// Package reachabilitytest loads a reachability.Snapshot from objects in memory.
package reachabilitytest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
)

// NEGService is Service shop/web. A GKE load balancer targets its pods, which have the label app=web.
const NEGService = `{apiVersion: v1, kind: Service, spec: {selector: {app: web}},
  metadata: {namespace: shop, name: web, annotations: {cloud.google.com/neg: '{"exposed_ports":{"80":{}}}'}}}`

// API is a read-only API server that serves the resources of its objects, one item per page.
type API struct {
	Objects []string       // in YAML
	Errors  map[string]int // HTTP status codes by path
}

// Load calls reachability.Load.
func (a *API) Load(ctx context.Context, namespaces ...string) (*reachability.Snapshot, error) {
	client, err := discovery.NewDiscoveryClientForConfig(&rest.Config{Transport: a, QPS: -1})
	if err != nil {
		return nil, err
	}
	return reachability.Load(ctx, client.RESTClient(), namespaces...)
}

// RoundTrip implements http.RoundTripper.
func (a *API) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := a.get(r)
	w := httptest.NewRecorder()
	switch code := a.Errors[r.URL.Path]; {
	case err != nil:
		return nil, err
	case code != 0:
		w.WriteHeader(code)
	case body == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		err = json.NewEncoder(w).Encode(body)
	}

	return w.Result(), err
}

func (a *API) get(r *http.Request) (map[string]any, error) {
	var resources, items []any
	for _, text := range a.Objects {
		var o unstructured.Unstructured
		if err := yaml.Unmarshal([]byte(text), &o.Object); err != nil {
			return nil, err
		}

		plural, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind())
		api := "/apis/" + o.GetAPIVersion()
		if plural.Group == "" {
			api = "/api/v1"
		}

		switch r.URL.Path {
		case api:
			resources = append(resources, map[string]string{"name": plural.Resource})
		case path.Join(api, plural.Resource), path.Join(api, "namespaces", o.GetNamespace(), plural.Resource):
			items = append(items, o.Object)
		case path.Join(api, plural.Resource, o.GetName()):
			return o.Object, nil
		}
	}

	if len(resources) > 0 {
		return map[string]any{"resources": resources}, nil
	}

	i, _ := strconv.Atoi(r.URL.Query().Get("continue"))
	if i >= len(items) {
		return nil, nil
	}

	page := map[string]any{"items": items[i : i+1]}
	if i+1 < len(items) {
		page["metadata"] = map[string]string{"continue": strconv.Itoa(i + 1)}
	}
	return page, nil
}
