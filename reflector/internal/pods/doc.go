// Package pods reconciles the pods on a virtual node with their twins. Each pair has one Controller.
//
// Reconcile reads the caches, gets the next step from the pure function plan, and applies it with at most one write. A
// twin is created only after the objects that it references have reached the peer, which other controllers see to.
package pods
