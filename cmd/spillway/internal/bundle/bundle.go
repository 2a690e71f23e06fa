// Package bundle writes the archive of `spillway doctor --bundle`: versions, Spillway's objects, Nodes, StorageClasses,
// Events and logs.
//
// It requests no Secret, and of ConfigMaps only the handover records. Everything passes through redact.go.
package bundle

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/version"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The limits for one cluster.
const (
	maxObjects     = 5000 // of one list
	maxLoggedPods  = 20
	maxLogLines    = 5000
	maxLogBytes    = 4 << 20
	requestTimeout = 30 * time.Second
)

// Bundle collects files. The zero value is empty.
type Bundle struct {
	documents map[string]any // by path
	logs      map[string]string
	// Missing says what could not be read.
	Missing []string
}

// Add adds a YAML file with the JSON form of value.
func (b *Bundle) Add(name string, value any) {
	var generic any
	data, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(data, &generic)
	}
	if b.documents == nil {
		b.documents = map[string]any{}
	}
	if !b.record(name, err) {
		b.documents[name+".yaml"] = generic
	}
}

// record reports whether there is an error, and adds it to Missing.
func (b *Bundle) record(name string, err error) bool {
	if err != nil {
		b.Missing = append(b.Missing, name+": "+cluster.StatusMessage(err))
	}
	return err != nil
}

// list describes the API objects that go into one file of the archive.
type list struct {
	name      string
	resource  schema.GroupVersionResource
	namespace string
	options   metav1.ListOptions
}

func lists() (all []list) {
	for _, name := range []string{"peerings", "offloadpolicies", "migrations", "volumetransfers"} {
		all = append(all, list{name: name, resource: v1alpha1.GroupVersion.WithResource(name)})
	}

	for _, name := range []string{"serviceexports", "serviceimports"} {
		all = append(all, list{name: name, resource: schema.GroupVersion(mcs.GroupVersion).WithResource(name)})
	}

	core := corev1.SchemeGroupVersion.WithResource
	apps := schema.GroupVersion{Group: "apps", Version: "v1"}.WithResource
	all = append(all,
		list{"virtual-nodes", core("nodes"), "", metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer}},
		list{"gateway-nodes", core("nodes"), "", metav1.ListOptions{LabelSelector: v1alpha1.LabelGateway}},
		list{"real-nodes", core("nodes"), "", metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelPeer}},
		list{"storageclasses", storagev1.SchemeGroupVersion.WithResource("storageclasses"), "", metav1.ListOptions{}},
		list{"handovers", core("configmaps"), v1alpha1.SystemNamespace, metav1.ListOptions{LabelSelector: v1alpha1.LabelHandoverLink}},
		list{path.Join(v1alpha1.SystemNamespace, "endpointslices"), discoveryv1.SchemeGroupVersion.WithResource("endpointslices"),
			v1alpha1.SystemNamespace, metav1.ListOptions{}},
		list{"events", core("events"), "", metav1.ListOptions{FieldSelector: "source=spillway"}})
	for _, namespace := range []string{v1alpha1.SystemNamespace, v1alpha1.AgentNamespace} {
		for _, resource := range []schema.GroupVersionResource{core("pods"), core("services"), core("events"), apps("deployments"), apps("daemonsets")} {
			all = append(all, list{name: path.Join(namespace, resource.Resource), resource: resource, namespace: namespace})
		}
	}

	return all
}

// Collect adds what the user may read of a cluster, in the directory dir.
func (b *Bundle) Collect(ctx context.Context, c *cluster.Cluster, dir string) {
	client, err := dynamic.NewForConfig(c.Config)
	if b.record(dir, err) || b.record(dir, b.addVersions(ctx, c, dir)) {
		return
	}

	for _, l := range lists() {
		listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		l.options.Limit = maxObjects
		found, err := client.Resource(l.resource).Namespace(l.namespace).List(listCtx, l.options)
		cancel()

		name := path.Join(dir, l.name)
		if apierrors.IsNotFound(err) || b.record(name, err) { // a CRD need not be installed
			continue
		}
		if found.GetContinue() != "" {
			b.record(name, fmt.Errorf("only the first %d objects are included", maxObjects))
		}

		objects := []any{}
		for _, o := range found.Items {
			unstructured.RemoveNestedField(o.Object, "status", "images") // of a Node
			objects = append(objects, o.Object)
		}
		b.Add(name, objects)
	}

	b.addLogs(ctx, c, dir, v1alpha1.SystemNamespace)
	b.addLogs(ctx, c, dir, v1alpha1.AgentNamespace)
}

func (b *Bundle) addVersions(ctx context.Context, c *cluster.Cluster, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	server, err := c.Get(ctx, "/version")
	if err != nil {
		return err
	}
	b.Add(path.Join(dir, "versions"), map[string]any{"context": c.Context, "kubernetes": json.RawMessage(server),
		"spillway": cluster.InstalledVersion(ctx, c), "cli": version.Version(), "cliCommit": version.Commit()})
	return nil
}

// addLogs adds the logs of at most maxLoggedPods pods of a namespace. Pods on gateways come first, and then pods
// with a container that is not ready, because their logs are the most likely to explain a problem.
func (b *Bundle) addLogs(ctx context.Context, c *cluster.Cluster, dir, namespace string) {
	listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	dir = path.Join(dir, namespace, "logs")
	api := c.Kube.CoreV1().Pods(namespace)
	pods, err := api.List(listCtx, metav1.ListOptions{LabelSelector: "!" + v1alpha1.LabelGuard})
	if b.record(dir, err) {
		return
	}

	var gateways []string
	if ns, err := c.Kube.CoreV1().Namespaces().Get(listCtx, namespace, metav1.GetOptions{}); err == nil {
		gateways = strings.Split(ns.Annotations[v1alpha1.AnnotationGateways], ",")
	}
	rank := func(pod corev1.Pod) int {
		switch {
		case slices.Contains(gateways, pod.Spec.NodeName):
			return 0
		case slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return !s.Ready }):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(pods.Items, func(a, b corev1.Pod) int { return rank(a) - rank(b) })
	if len(pods.Items) > maxLoggedPods {
		b.record(dir, fmt.Errorf("only %d of %d pods are included", maxLoggedPods, len(pods.Items)))
	}

	if b.logs == nil {
		b.logs = map[string]string{}
	}
	for _, pod := range pods.Items[:min(len(pods.Items), maxLoggedPods)] {
		for _, container := range pod.Status.ContainerStatuses {
			b.addContainerLogs(ctx, api, dir, pod.Name, container)
		}
	}
}

// addContainerLogs adds the end of a container's log and, if the container has restarted, of its previous log.
func (b *Bundle) addContainerLogs(ctx context.Context, api corev1client.PodInterface, dir, pod string, container corev1.ContainerStatus) {
	for suffix, previous := range map[string]bool{".log": false, ".previous.log": true} {
		if previous && container.RestartCount == 0 {
			continue
		}

		logCtx, cancel := context.WithTimeout(ctx, 2*cluster.RequestTimeout)
		text, err := api.GetLogs(pod, &corev1.PodLogOptions{Container: container.Name, Previous: previous,
			TailLines: new(int64(maxLogLines)), LimitBytes: new(int64(maxLogBytes))}).DoRaw(logCtx)
		cancel()

		name := path.Join(dir, pod+"-"+container.Name+suffix)
		if !b.record(name, err) {
			b.logs[name] = string(text)
		}
	}
}

// Write writes a redacted tar.gz archive.
func (b *Bundle) Write(w io.Writer) error {
	var r redactor
	for name, document := range b.documents {
		b.documents[name] = r.removeFields("", document)
	}

	scrub := r.scrubber()
	files := map[string]string{}
	for name, document := range b.documents {
		text, err := yaml.Marshal(mapStrings(document, scrub))
		if err != nil {
			return fmt.Errorf("encode %s: %w", name, err)
		}
		files[name] = string(text)
	}

	for name, text := range b.logs {
		files[name] = scrub(text)
	}

	if len(b.Missing) > 0 {
		files["missing.txt"] = scrub(strings.Join(b.Missing, "\n") + "\n")
	}

	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := archive.WriteHeader(&tar.Header{Name: path.Join("spillway-bundle", name), Mode: 0o600, Size: int64(len(files[name])), ModTime: time.Now()})
		if err == nil {
			_, err = io.WriteString(archive, files[name])
		}
		if err != nil {
			return err
		}
	}

	return errors.Join(archive.Close(), compressed.Close())
}
