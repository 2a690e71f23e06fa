package clusterset

import "github.com/spillway-dev/spillway/peering/v1alpha1"

const (
	// Deprecated: Use v1alpha1.ConditionExportEffective.
	ConditionEffective = v1alpha1.ConditionExportEffective
	// Deprecated: Use v1alpha1.AnnotationExportedType.
	AnnotationExportedType = v1alpha1.AnnotationExportedType
	// Deprecated: Use v1alpha1.LabelHostnamesOf.
	LabelHostnamesOf = v1alpha1.LabelHostnamesOf
	// Deprecated: Use v1alpha1.ConditionExportComplete.
	ConditionComplete = v1alpha1.ConditionExportComplete
)
