// Package offload watches the OffloadPolicies and Migrations of this cluster. It answers queries about pods and
// namespaces from its caches, and writes the status of policies.
//
// Package policy implements the rules. This package knows a peer only by the labels of its virtual node.
//
// The package also applies the policies and data residency rules to each virtual node. It shares the status of a policy
// with package placer: this package writes its fields by merge patch, and the placer those of bursts by server-side apply.
//
//	policies, err := offload.NewPolicies(config)
//	go policies.Run(ctx)
//	rules := policies.Pod(namespace, pod, node)
package offload
