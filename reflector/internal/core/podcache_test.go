package core

import (
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/client-go/applyconfigurations"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// BenchmarkRetainedBytes reports the heap that the cached objects of one running pod of a Deployment take.
func BenchmarkRetainedBytes(b *testing.B) {
	const count = 2000
	template, err := os.ReadFile("testdata/pod.yaml")
	if err != nil {
		b.Fatal(err)
	}

	env := translate.Env{Origin: "3f0c1a52-7d1e-4c0b-9a55-0d6c2f1e8b77", NodeName: "spillway-far", RemoteNamespace: "shop-1f2e",
		HomeAPI: netip.MustParseAddrPort("10.96.0.1:443")}
	var pods, twins, secrets [][]byte
	pod := &corev1.Pod{}
	managed := map[string][]metav1.ManagedFieldsEntry{}

	encode := func(kind, role string, o encodable) []byte {
		if managed[role] == nil {
			managed[role] = managedFieldsOf(b, kind, o)
		}
		o.SetManagedFields(managed[role])
		data, err := o.Marshal()
		if err != nil {
			b.Fatal(err)
		}
		return data
	}

	for i := range count {
		*pod = corev1.Pod{}
		if err := yaml.UnmarshalStrict([]byte(strings.ReplaceAll(string(template), "XXXXX", fmt.Sprintf("%05d", i))), pod); err != nil {
			b.Fatal(err)
		}

		twin := translate.Twin(pod, env)
		twin.UID = pod.UID
		twin.ResourceVersion = pod.ResourceVersion
		twin.Spec.NodeName = "worker-1"
		twin.Status = pod.Status

		secret := translate.TokenSecret(pod, env, map[string]string{"token-0": strings.Repeat("t", 1200)}, strings.Repeat("c", 1100), time.Now())
		pods = append(pods, encode("Pod", "pod", pod))
		twins = append(twins, encode("Pod", "twin", twin))
		secrets = append(secrets, encode("Secret", "secret", secret))
	}

	var c PodCache
	b.Run("pod", func(b *testing.B) { reportRetained(b, pods, informer.WithDedup(informer.DropManagedFields)) })
	b.Run("twin", func(b *testing.B) { reportRetained(b, twins, c.trimTwin) })
	b.Run("token", func(b *testing.B) { reportRetained(b, secrets, translate.StripSecret) })
}

type encodable interface {
	metav1.Object
	apiruntime.Object
	Marshal() ([]byte, error)
	Unmarshal([]byte) error
}

// managedFieldsOf returns the managedFields that an API server records when Spillway creates an object.
func managedFieldsOf(b *testing.B, kind string, o encodable) []metav1.ManagedFieldsEntry {
	gvk := corev1.SchemeGroupVersion.WithKind(kind)
	manager, err := managedfields.NewDefaultFieldManager(applyconfigurations.NewTypeConverter(scheme.Scheme),
		scheme.Scheme, scheme.Scheme, scheme.Scheme, gvk, gvk.GroupVersion(), "", nil)
	if err != nil {
		b.Fatal(err)
	}

	empty, err := scheme.Scheme.New(gvk)
	if err != nil {
		b.Fatal(err)
	}

	sent := o.DeepCopyObject()
	if pod, ok := sent.(*corev1.Pod); ok {
		pod.Status = corev1.PodStatus{}
	}

	stored, err := manager.Update(empty, sent, FieldManager)
	if err != nil || len(stored.(metav1.Object).GetManagedFields()) == 0 {
		b.Fatalf("no managed fields: %v", err)
	}
	return stored.(metav1.Object).GetManagedFields()
}

// reportRetained decodes and trims objects, and reports the heap and time that each takes.
func reportRetained[T any, P interface {
	*T
	encodable
}](b *testing.B, encoded [][]byte, trim func(P)) {
	liveHeap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}

	cached := make([]P, len(encoded))
	before := liveHeap()
	for b.Loop() {
		for i, data := range encoded {
			cached[i] = new(T)
			if err := cached[i].Unmarshal(data); err != nil {
				b.Fatal(err)
			}
			trim(cached[i])
		}
	}

	b.ReportMetric((liveHeap()-before)/float64(len(encoded)), "retained-B/object")
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(encoded)), "ns/object")
	runtime.KeepAlive(cached)
	runtime.KeepAlive(encoded)
}
