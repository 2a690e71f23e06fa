// Package admission implements the mutating webhook that steers new pods in namespaces with OffloadPolicies or
// Migrations. It also manages the webhook's certificate and configuration. The configuration selects only those
// namespaces, so other pods never depend on Spillway. New PVCs of migrated StatefulSets get Spillway's StorageClass
// (pvcs.go), and a namespace that gets a data residency rule gets a label (namespaces.go).
//
// On a provider, a separate validating webhook checks that new tenant pods fit into the tenant's share (share.go).
// Unlike a mutating webhook, it sees the pod as it will be stored, with its UID. Only the leader has the totals, so other
// replicas forward these reviews. If it does not respond in time, only the ResourceQuotas apply.
//
//	server, err := admission.New(admission.Config{…})
//	go server.Run(ctx)                // every replica serves requests
//	go server.Register(ctx)           // the leader manages the certificate and the configuration
//	server.EnforceShares(ctx, shares) // the leader checks tenant pods against their share
package admission
