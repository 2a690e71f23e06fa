package translate

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestNames_AreThoseOfTheAPI(t *testing.T) {
	for ours, api := range map[string]string{
		v1alpha1.LabelOrigin:               v1alpha1.LabelOrigin,
		v1alpha1.LabelNode:                 v1alpha1.LabelNode,
		v1alpha1.LabelPeer:                 v1alpha1.LabelPeer,
		v1alpha1.LabelIsolated:             v1alpha1.LabelIsolated,
		IsolatedIngress:                    v1alpha1.IsolatedIngress,
		v1alpha1.LabelTerms:                v1alpha1.LabelTerms,
		TermsKept:                          v1alpha1.TermsKept,
		v1alpha1.AnnotationOriginUID:       v1alpha1.AnnotationOriginUID,
		v1alpha1.AnnotationEndpointsSaid:   v1alpha1.AnnotationEndpointsSaid,
		ManagedBySpillway:                  v1alpha1.ManagedBySpillway,
		v1alpha1.LabelExchange:             v1alpha1.LabelExchange,
		v1alpha1.AnnotationOriginNamespace: v1alpha1.AnnotationOriginNamespace,
		FieldManager:                       v1alpha1.FieldManager,
		tokenSecretPrefix:                  v1alpha1.TokenSecretPrefix,
	} {
		if ours != api {
			t.Errorf("%q is %q in peering/v1alpha1", ours, api)
		}
	}
	if HeldSeconds != v1alpha1.HeldSeconds {
		t.Errorf("HeldSeconds %d is %d in peering/v1alpha1", HeldSeconds, v1alpha1.HeldSeconds)
	}
	if v1alpha1.TaintVirtualNode != v1alpha1.TaintVirtualNode {
		t.Errorf("taint %q is %q in peering/v1alpha1", v1alpha1.TaintVirtualNode, v1alpha1.TaintVirtualNode)
	}
}
