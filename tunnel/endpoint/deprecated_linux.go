//go:build linux

package endpoint

type (
	// Deprecated: Use Selection.
	Way = Selection
)
