// Package leader adds fast takeover to client-go's leader election.
//
// As in client-go, an unresponsive leader is replaced when its Lease expires. The lease duration is long, so that a
// briefly slow API server does not cause a failover. To take over sooner, each standby replica keeps a request open to
// the leader ([Candidate.ServeHTTP]), which completes when the leader's term ends:
//   - A leader that shuts down stops its work, releases the Lease and completes the request.
//   - If the leader is killed, the stream breaks and new connections are refused. Only with such evidence of
//     termination does a standby release the Lease on its behalf.
//   - A failed node or network gives no evidence, so the Lease has to expire.
//
// Two replicas never work at once. A leader releases the Lease only after its work has stopped. A standby releases it
// with the resource version that it read before it gathered the evidence, so a leader that has restarted in the
// meantime keeps it. A leader that finds the Lease taken stops immediately, and exits if its work does not stop in
// time.
//
//	c := leader.New(leader.Config{Client: client, Namespace: namespace, Lease: name, Identity: podName, Port: 9641, Log: log})
//	mux.Handle("GET "+leader.Path, c)
//	err := c.Run(ctx, work)
package leader
