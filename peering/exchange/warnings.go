package exchange

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
)

const (
	// warningInterval is how often a persistent warning is repeated. By default, Events expire after an hour.
	warningInterval = 20 * time.Minute
	// reasonExportFailed is the reason of the Event on a Service whose implied ServiceExport cannot be written.
	reasonExportFailed = "ExportFailed"
)

// objectWarning is a warning and the object that gets its Event.
type objectWarning struct {
	clusterset.Warning
	object corev1.ObjectReference
}

func warningsOn(object corev1.ObjectReference, warnings ...clusterset.Warning) []objectWarning {
	var out []objectWarning
	for _, w := range warnings {
		out = append(out, objectWarning{w, object})
	}
	return out
}

// serviceRef refers to a Service, which may be nil.
func serviceRef(service *corev1.Service, key types.NamespacedName) corev1.ObjectReference {
	ref := corev1.ObjectReference{APIVersion: "v1", Kind: "Service", Namespace: key.Namespace, Name: key.Name}
	if service != nil {
		ref.UID = service.UID
	}
	return ref
}

// recordWarnings records the warnings about one name and returns them. failure is why its import cannot be written. It
// is also reported to the exporting peers and on their Peerings.
func (e *Exchange) recordWarnings(want clusterset.Import, failure string) []clusterset.Warning {
	key := types.NamespacedName{Namespace: want.Namespace, Name: want.Name}
	var peers []string
	for _, syncer := range e.peerSyncers() {
		if syncer.exchangesNamespace(key.Namespace) {
			peers = append(peers, syncer.name)
		}
		if syncer.quota.setFailure(key, failure) {
			syncer.refusalsChanged()
		}
	}

	ref := func(kind string, uid types.UID) corev1.ObjectReference {
		return corev1.ObjectReference{APIVersion: mcs.GroupVersion.String(), Kind: kind, Namespace: key.Namespace, Name: key.Name, UID: uid}
	}
	var all []objectWarning
	if failure != "" {
		var uid types.UID // stays empty if the ServiceImport itself is refused
		if have, ok := e.imports.Get(key.Namespace, key.Name); ok {
			uid = have.UID
		}
		all = warningsOn(ref(mcs.ServiceImportKindName, uid), clusterset.Warning{Reason: clusterset.ReasonImportFailed, Message: failure})
	}

	if export, ok := e.exports.Get(key.Namespace, key.Name); ok && export.DeletionTimestamp == nil {
		all = append(all, warningsOn(ref(mcs.ServiceExportKindName, export.UID), clusterset.ExportWarnings(export, want.Spec, peers)...)...)
	}

	// Outside exchanged namespaces, the annotations of Cilium, Linkerd and Istio are not meant for Spillway.
	if service, ok := e.services.Get(key.Namespace, key.Name); ok && len(peers) > 0 {
		all = append(all, warningsOn(serviceRef(service, key),
			slices.Concat(clusterset.ServiceWarnings(service), want.JoinWarnings(service, e.self))...)...)
	}

	e.warnings.record(key, all)
	var out []clusterset.Warning
	for _, w := range all {
		out = append(out, w.Warning)
	}
	return out
}

// warningRecorder emits an Event and a log line when a warning appears, and again every warningInterval. Safe for
// concurrent use after start.
type warningRecorder struct {
	log    *zap.Logger
	events record.EventRecorder

	mu      sync.Mutex
	emitted map[types.NamespacedName]map[objectWarning]time.Time // guarded by mu
}

func newWarningRecorder(log *zap.Logger) *warningRecorder {
	return &warningRecorder{log: log, emitted: map[types.NamespacedName]map[objectWarning]time.Time{}}
}

// start sends Events to the API server until stop is called.
func (r *warningRecorder) start(client kubernetes.Interface) (stop func()) {
	broadcaster := record.NewBroadcaster()
	broadcaster.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: client.CoreV1().Events("")})
	r.events = broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "spillway"})
	return broadcaster.Shutdown
}

// record replaces the warnings about a name.
func (r *warningRecorder) record(key types.NamespacedName, warnings []objectWarning) {
	r.mu.Lock()
	defer r.mu.Unlock()

	emitted := map[objectWarning]time.Time{}
	for _, w := range warnings {
		last, ok := r.emitted[key][w]
		if !ok || time.Since(last) >= warningInterval {
			last = time.Now()
			r.events.Event(&w.object, corev1.EventTypeWarning, w.Reason, w.Message)
			r.log.Warn("exchanged Service needs attention", zap.Stringer("service", key), zap.String("reason", w.Reason),
				zap.String("error", w.Message))
		}
		emitted[w] = last
	}

	delete(r.emitted, key)
	if len(emitted) > 0 {
		r.emitted[key] = emitted
	}
}

func (r *warningRecorder) has(key types.NamespacedName) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.emitted[key]) > 0
}
