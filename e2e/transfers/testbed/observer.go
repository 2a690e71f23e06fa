//go:build linux

package testbed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// observer caches the pods of one cluster, and remembers what their deletion and that of other objects would erase.
type observer struct {
	lab     *lab.Lab
	cluster string
	pods    corelisters.PodLister
	stop    func()

	mu      sync.Mutex        // guards the following
	tenants map[string]string // the tenant namespace of each namespace of home
	volumes map[string]string // the namespace of the first PVC of each PersistentVolume
	disks   map[string]string // the same for each volume handle of the lab's driver
}

func observe(ctx context.Context, l *lab.Lab, cluster string, kube kubernetes.Interface) (*observer, error) {
	factory := informers.NewSharedInformerFactory(kube, 0)
	core := factory.Core().V1()
	o := &observer{
		lab: l, cluster: cluster, pods: core.Pods().Lister(),
		tenants: map[string]string{}, volumes: map[string]string{}, disks: map[string]string{},
	}
	if err := os.MkdirAll(o.logDir(), 0o700); err != nil {
		return nil, err
	}

	handler := cache.ResourceEventHandlerFuncs{AddFunc: o.record, UpdateFunc: func(_, obj any) { o.record(obj) }}
	for _, informer := range []cache.SharedIndexInformer{
		core.Pods().Informer(), core.Namespaces().Informer(), core.PersistentVolumes().Informer(),
	} {
		if _, err := informer.AddEventHandler(handler); err != nil {
			return nil, err
		}
	}

	stopped := make(chan struct{})
	o.stop = sync.OnceFunc(func() {
		close(stopped)
		factory.Shutdown()
	})
	factory.Start(stopped)
	factory.WaitForCacheSync(ctx.Done())
	return o, nil
}

func (o *observer) record(obj any) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch obj := obj.(type) {
	case *corev1.Pod:
		o.linkLogs(obj)
	case *corev1.Namespace:
		if origin := obj.Annotations[v1alpha1.AnnotationOriginNamespace]; origin != "" {
			o.tenants[origin] = obj.Name
		}
	case *corev1.PersistentVolume:
		if obj.Spec.ClaimRef == nil {
			return
		}
		if o.volumes[obj.Name] == "" {
			o.volumes[obj.Name] = obj.Spec.ClaimRef.Namespace
		}
		if csi := obj.Spec.CSI; csi != nil && csi.Driver == lab.StorageDriver && o.disks[csi.VolumeHandle] == "" {
			o.disks[csi.VolumeHandle] = obj.Spec.ClaimRef.Namespace
		}
	}
}

func (o *observer) logDir() string { return filepath.Join(o.lab.Dir(), "log", o.cluster+"-pods") }

// linkLogs hard-links the logs of a pod into logDir, because the kubelet deletes them with the pod.
func (o *observer) linkLogs(pod *corev1.Pod) {
	if pod.Spec.NodeName == "" || pod.Spec.NodeName == framework.VirtualNode {
		return
	}
	name := fmt.Sprintf("%s_%s_%s", pod.Namespace, pod.Name, pod.UID)
	logs, _ := filepath.Glob(filepath.Join(o.lab.RealNodes().Dir(pod.Spec.NodeName), "log", "pods", name, "*", "*.log"))
	for _, log := range logs {
		link := strings.Join([]string{name, filepath.Base(filepath.Dir(log)), filepath.Base(log)}, "_")
		_ = os.Link(log, filepath.Join(o.logDir(), link)) // it exists already, or the log is gone
	}
}

// NamespaceIn returns the name that a namespace of home has or had in a cluster, or "" if the peer never had it.
func (b *Testbed) NamespaceIn(cluster, namespace string) string {
	if cluster == Home {
		return namespace
	}
	o := b.observers[cluster]
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tenants[namespace]
}

// Logs returns the log files of all containers that have run in a namespace of a cluster.
func (b *Testbed) Logs(cluster, namespace string) []string {
	logs, _ := filepath.Glob(filepath.Join(b.observers[cluster].logDir(), namespace+"_*"))
	return logs
}

// Disks returns the volume handles of the disks that exist in a cluster and were provisioned for a namespace of home.
func (b *Testbed) Disks(cluster, namespace string) ([]string, error) {
	entries, err := os.ReadDir(b.Lab.Cluster(cluster).VolumesDir())
	if err != nil {
		return nil, err
	}

	o := b.observers[cluster]
	owner := b.NamespaceIn(cluster, namespace)
	o.mu.Lock()
	defer o.mu.Unlock()

	var handles []string
	for _, entry := range entries {
		if owner != "" && o.disks[entry.Name()] == owner {
			handles = append(handles, entry.Name())
		}
	}
	return handles, nil
}

// VolumesOf returns those of a cluster's PersistentVolumes that were created for a namespace of home.
func (b *Testbed) VolumesOf(cluster, namespace string, all []corev1.PersistentVolume) []corev1.PersistentVolume {
	o := b.observers[cluster]
	owner := b.NamespaceIn(cluster, namespace)
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(all), func(pv corev1.PersistentVolume) bool {
		return owner == "" || o.volumes[pv.Name] != owner
	})
}
