package translate

import "github.com/spillway-dev/spillway/peering/v1alpha1"

const (
	// Deprecated: Use v1alpha1.AnnotationRenewAt.
	AnnotationRenewAt = v1alpha1.AnnotationRenewAt
	// Deprecated: Use v1alpha1.LabelExchange.
	LabelExchange = v1alpha1.LabelExchange
	// Deprecated: Use v1alpha1.LabelCustomEndpoints.
	LabelCustomEndpoints = v1alpha1.LabelCustomEndpoints
	// Deprecated: Use v1alpha1.LabelOrigin.
	LabelOrigin = v1alpha1.LabelOrigin
	// Deprecated: Use v1alpha1.LabelNode.
	LabelNode = v1alpha1.LabelNode
	// Deprecated: Use v1alpha1.LabelPeer.
	LabelPeer = v1alpha1.LabelPeer
	// Deprecated: Use v1alpha1.LabelIsolated.
	LabelIsolated = v1alpha1.LabelIsolated
	// Deprecated: Use v1alpha1.LabelTerms.
	LabelTerms = v1alpha1.LabelTerms
	// Deprecated: Use v1alpha1.AnnotationOriginUID.
	AnnotationOriginUID = v1alpha1.AnnotationOriginUID
	// Deprecated: Use v1alpha1.LabelByAddress.
	LabelByAddress = v1alpha1.LabelByAddress
	// Deprecated: Use v1alpha1.AnnotationOriginAddress.
	AnnotationOriginAddress = v1alpha1.AnnotationOriginAddress
	// Deprecated: Use v1alpha1.AnnotationOriginNamespace.
	AnnotationOriginNamespace = v1alpha1.AnnotationOriginNamespace
	// Deprecated: Use v1alpha1.AnnotationOriginName.
	AnnotationOriginName = v1alpha1.AnnotationOriginName
	// Deprecated: Use v1alpha1.AnnotationImages.
	AnnotationImages = v1alpha1.AnnotationImages
	// Deprecated: Use v1alpha1.AnnotationDeclined.
	AnnotationDeclined = v1alpha1.AnnotationDeclined
	// Deprecated: Use v1alpha1.ConditionReadyAtHome.
	ConditionReadyAtHome = v1alpha1.ConditionReadyAtHome
	// Deprecated: Use v1alpha1.AnnotationReadyAtHome.
	AnnotationReadyAtHome = v1alpha1.AnnotationReadyAtHome
	// Deprecated: Use v1alpha1.AnnotationEndpointsSaid.
	AnnotationEndpointsSaid = v1alpha1.AnnotationEndpointsSaid
	// Deprecated: Use v1alpha1.VolumeProvisioner.
	VolumeProvisioner = v1alpha1.VolumeProvisioner
	// Deprecated: Use v1alpha1.KeyEvents.
	KeyEvents = v1alpha1.KeyEvents
	// Deprecated: Use v1alpha1.EventsAll.
	EventsAll = v1alpha1.EventsAll
	// Deprecated: Use v1alpha1.KeyRemoteClass.
	KeyRemoteClass = v1alpha1.KeyRemoteClass
	// Deprecated: Use v1alpha1.KeyLocalClass.
	KeyLocalClass = v1alpha1.KeyLocalClass
	// Deprecated: Use v1alpha1.TaintVirtualNode.
	TaintVirtualNode = v1alpha1.TaintVirtualNode
	// Deprecated: Use v1alpha1.PodConditionOffloaded.
	ConditionOffloaded = v1alpha1.PodConditionOffloaded
	// Deprecated: Use v1alpha1.IsolatedIngress.
	IsolatedIngress = v1alpha1.IsolatedIngress
	// Deprecated: Use v1alpha1.TermsKept.
	TermsKept = v1alpha1.TermsKept
	// Deprecated: Use v1alpha1.HeldSeconds.
	HeldSeconds = v1alpha1.HeldSeconds
	// Deprecated: Use v1alpha1.FieldManager.
	FieldManager = v1alpha1.FieldManager
	// Deprecated: Use v1alpha1.ManagedBySpillway.
	ManagedBySpillway = v1alpha1.ManagedBySpillway
)
