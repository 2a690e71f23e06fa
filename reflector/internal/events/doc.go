// Package events forwards the peers' Events about twins to the local pods and PVCs. One Controller serves all pairs.
//
// It forwards the Warnings about pods, the Normal Events of pods that opt in, and the Events about PVCs. Writes are
// deduplicated and rate-limited per object, so that a peer cannot flood home's API server.
package events
