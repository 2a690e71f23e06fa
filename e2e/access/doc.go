// Package access tests how a consumer gets, keeps and loses access to a provider: invitations, peering from files,
// credential rotation and revocation.
//
// It contains only tests. They share one lab with simulated nodes: the provider cloud, and the consumers home and
// other. Each spillwayd has the chart's RBAC permissions and admission policies, and each run of the CLI has a
// kubeconfig for one cluster only. A test starts and ends without Peerings, and fails if a secret has leaked.
//
//	go test -v -run TestRevoke ./e2e/access
//
//suite:needs cores=0.6 memory=3GiB takes=5m
//suite:needs presubmit name=core cores=0.6 memory=3GiB takes=3m15s only=TestInvitation,TestRevoke,TestCredentialRotation
package access
