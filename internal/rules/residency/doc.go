// Package residency decides which objects may be in which peer. It is pure: it has no client, cache or clock.
//
// Check evaluates a namespace's data residency rule for one peer. Every code path that sends data to a peer calls
// Decide, which combines that result with what OffloadPolicies, Migrations and labels grant, and with what running pods
// need.
//
// The chart's admission policies evaluate the same rule in CEL. A test in e2e/scenario compares both implementations.
//
//	if rule := residency.Check(namespace, peering); rule.Verdict != residency.Allowed {
//		log.Info(rule.Message)
//	}
//	action := residency.Decide(grant, residency.Object{Kind: residency.Secret, Wanted: true})
package residency
