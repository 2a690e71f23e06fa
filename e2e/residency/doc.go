// Package residency has a seeded property test of which objects reach which peer. It runs the reflector with the real
// policies against in-memory API servers, and compares the result with a model that shares no code with them.
package residency
