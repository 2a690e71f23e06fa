package exchange

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// localExport builds this cluster's export for a ServiceExport.
func (e *Exchange) localExport(serviceExport *mcs.ServiceExport) (clusterset.Export, *clusterset.Refusal) {
	service, _ := e.services.Get(serviceExport.Namespace, serviceExport.Name)
	return clusterset.NewExport(serviceExport, service, e.endpoints.Index(indexService, serviceExport.Namespace+"/"+serviceExport.Name))
}

// sync merges the local and remote exports of one name and applies the import. It returns the delay after which to sync
// again, or 0.
func (e *Exchange) sync(ctx context.Context, key types.NamespacedName) (time.Duration, error) {
	serviceExport, exported := e.exports.Get(key.Namespace, key.Name)
	exported = exported && serviceExport.DeletionTimestamp == nil
	service, _ := e.services.Get(key.Namespace, key.Name)
	if changed, err := e.syncImpliedExport(ctx, key, service, serviceExport); changed || err != nil {
		if isPermanentError(err) {
			e.warnings.record(key,
				warningsOn(serviceRef(service, key), clusterset.Warning{Reason: reasonExportFailed, Message: shortMessage(err)}))
		}
		return 0, err // the watch event or the error requeues the key
	}

	if exported && e.isWaitingForMessages(key) {
		return requeueDelay, nil
	}

	allowedPeers := e.allowedPeers(serviceExport, exported)
	revokeErr := e.revoke(ctx, key, allowedPeers)
	have, _ := e.imports.Get(key.Namespace, key.Name)
	var in collectedExports
	var result syncResult
	if exported {
		var own clusterset.Export
		own, result.refusal = e.localExport(serviceExport)
		if result.refusal == nil {
			in.exports = append(in.exports, clusterset.ClusterExport{Cluster: e.self, Export: own, Title: "this cluster"})
		}
	}

	e.collect(key, have, &in)
	e.publisher.enqueue(key, serviceExport, in.exports)
	want := desiredImport{Import: clusterset.Import{Namespace: key.Namespace, Name: key.Name},
		allowedPeers: strings.Join(allowedPeers, ","), truncated: in.truncated, down: in.down}
	var err error
	if len(in.exports) == 0 {
		err = e.deleteImport(ctx, have)
	} else {
		want.Import = clusterset.Merge(in.exports)
		err = e.apply(ctx, want, have)
	}

	err = errors.Join(revokeErr, err, e.syncJoinedSlices(ctx, want.Import, service))
	if err != nil && !isPermanentError(err) && e.warnings.has(key) {
		return 0, err // a transient error does not show whether a reported refusal has ended
	}
	if isPermanentError(err) {
		result.failure = shortMessage(err)
	}

	result.conflict = want.Conflict
	result.reconstructed = in.reconstructed
	result.warnings = e.recordWarnings(want.Import, result.failure)
	if !exported {
		return 0, err
	}

	after, statusErr := e.updateExportStatus(ctx, serviceExport, result)
	return after, errors.Join(err, statusErr)
}

// syncResult is the input for the status of a ServiceExport.
type syncResult struct {
	refusal       *clusterset.Refusal
	conflict      *clusterset.Conflict
	warnings      []clusterset.Warning
	failure       string // why the import cannot be written
	reconstructed bool   // see collectedExports
}

// collectedExports are all exports of one name.
type collectedExports struct {
	exports       []clusterset.ClusterExport
	truncated     []string // for each peer whose export is too large, how many endpoints are omitted
	down          []string // the exporting Peerings whose tunnel is down
	reconstructed bool     // an export comes from reconstructExport
}

// collect adds the peers' exports of a name, and queues this cluster's export for sending.
func (e *Exchange) collect(key types.NamespacedName, have *mcs.ServiceImport, in *collectedExports) {
	for _, syncer := range e.peerSyncers() {
		p := syncer.current()
		from := clusterset.ClusterExport{}
		omitted := 0
		ok := false
		switch {
		case syncer.hasSynced():
			syncer.sendQueue.Add(key)
			from, omitted, ok = syncer.receive(key)
		case (p.Silent || p.Place != nil) && syncer.exchangesNamespace(key.Namespace):
			from, ok = e.reconstructExport(have, p)
			in.reconstructed = in.reconstructed || ok
		}

		if ok && !slices.ContainsFunc(in.exports, func(other clusterset.ClusterExport) bool { return other.Cluster == from.Cluster }) {
			from.Title = "cluster " + syncer.name
			in.exports = append(in.exports, from)
			if p.Down {
				in.down = append(in.down, syncer.name)
			}
		}

		if omitted > 0 {
			in.truncated = append(in.truncated, fmt.Sprintf("%d endpoints of %s", omitted, syncer.name))
		}
	}
}

// allowedPeers returns the Peerings whose clusters may connect to the endpoints of an exported Service.
func (e *Exchange) allowedPeers(serviceExport *mcs.ServiceExport, exported bool) []string {
	if !exported {
		return nil
	}
	var out []string
	for _, syncer := range e.peerSyncers() {
		if allowed, _ := syncer.shouldExport(serviceExport); allowed {
			out = append(out, syncer.name)
		}
	}
	return out
}

// reconstructExport rebuilds a peer's export from the existing import while the peer's messages are unknown: after a
// restart, or because the peer does not respond. The export has no creation time, so it wins all conflicts and the
// import does not change.
func (e *Exchange) reconstructExport(have *mcs.ServiceImport, p Peer) (clusterset.ClusterExport, bool) {
	cluster := clusterset.Name(p.ClusterID)
	if !importsFrom(have, cluster) {
		return clusterset.ClusterExport{}, false
	}

	export := clusterset.Export{
		Namespace: have.Namespace, Name: have.Name, Labels: have.Labels, Annotations: have.Annotations,
		Type: have.Spec.Type, Ports: have.Spec.Ports,
		IPFamilies: have.Spec.IPFamilies, SessionAffinity: have.Spec.SessionAffinity,
		SessionAffinityConfig: have.Spec.SessionAffinityConfig,
		InternalTrafficPolicy: have.Spec.InternalTrafficPolicy, TrafficDistribution: have.Spec.TrafficDistribution,
	}

	for _, s := range e.endpoints.Index(indexService, importPrefix+have.Namespace+"/"+have.Name) {
		if s.Labels[mcs.LabelSourceCluster] == cluster {
			export.Slices = append(export.Slices, clusterset.Slice{
				Name: s.Annotations[v1alpha1.AnnotationExchanged], AddressType: s.AddressType, Ports: s.Ports, Endpoints: s.Endpoints,
			})
		}
	}

	export.Public = clusterset.CountReadyPods(export.Slices)
	if p.Down {
		for i := range export.Slices {
			export.Slices[i].Endpoints = clusterset.MarkNotReady(export.Slices[i].Endpoints)
		}
	}
	return clusterset.ClusterExport{Cluster: cluster, Export: export}, true
}

// sameSlice reports whether an EndpointSlice is up to date.
func sameSlice(want, have *discoveryv1.EndpointSlice) bool {
	sameMetadata := maps.Equal(want.Labels, have.Labels) && maps.Equal(want.Annotations, have.Annotations) &&
		slices.EqualFunc(want.OwnerReferences, have.OwnerReferences, sameOwner)
	return sameMetadata && equal(want.Ports, have.Ports) && equal(want.Endpoints, have.Endpoints)
}
