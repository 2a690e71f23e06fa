// Package tenant implements the provider's side of a Peering: the consumer's identity and RBAC, its namespaces and the
// terms that apply in them, its offer, and its quotas.
//
// tenant.go builds the desired objects, which ensure.go, namespaces.go and quota.go apply. ledger.go tracks nodes and
// pods, offer.go computes from a survey of it how much a tenant may use in each pool, and admit.go enforces that limit.
//
// The package trusts nothing that a consumer writes. It does not know how a consumer connects, and knows its pods only
// by their resource requests.
//
// A tenant has three ServiceAccounts. The consumer acts as "consumer", with short-lived tokens. The long-lived credential
// belongs to "renewal", and an invitation is an expiring token of "invited", which an admission policy lets add one
// request. The chart defines their ClusterRoles, and spillwayd may bind only these, so it needs neither the verb escalate
// nor the permissions that it grants. Revoking access deletes "consumer" and "invited", and disables the credential
// reversibly.
//
// The offer does not depend on the tenant's own usage: as that usage plus a percentage of the rest, it would grow with each
// pod. The provider declares how far a pool grows, because an autoscaler's limits do not say what a cloud has in stock.
//
// By default the name of a tenant namespace has a suffix, so that a tenant cannot take names that the provider needs.
// Each namespace's quota is what the tenant's other namespaces leave of the offer. Partitioning the offer instead would
// slow down every namespace.
//
//	tenants := &tenant.Tenants{Client: client, Caches: caches, Made: map[string]*tenant.State{}}
//	waiting, err := tenants.Ensure(ctx, peering, status, time.Now())
package tenant
