package report

type (
	// Deprecated: Use ExcludedCIDR.
	LeftOut = ExcludedCIDR
)
