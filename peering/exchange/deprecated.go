package exchange

type (
	// Deprecated: Use Location.
	Place = Location
)
