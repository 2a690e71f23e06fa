// Package inventory counts the objects that home has in a peer, and finds those that violate a data residency rule.
// Each pair has one Controller. It only reads caches.
package inventory
