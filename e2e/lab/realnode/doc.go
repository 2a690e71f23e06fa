//go:build linux

// Package realnode runs real nodes for the clusters of a lab: containerd, runc, kubelet and kube-proxy in Linux
// namespaces on one host, plus a router namespace that simulates the WAN between the clusters.
//
// It manages namespaces, cgroups, devices, kubelet certificates and images. It does not start control planes: the lab
// supplies their addresses, CAs and binaries. It requires root; [Preflight] checks the other requirements.
//
//	plan, err := realnode.Reserve(ctx, cfg, tools)              // API servers may now listen on the planned addresses
//	nodes, err := realnode.Start(ctx, cfg, plan, tools, planes) // returns when all nodes and cluster DNS are ready
//	err = nodes.Kill(ctx, "east-real-1")
//	err = realnode.Clean(ctx, cfg.Lab, cfg.Dir)                 // idempotent
//
// A node is an init process in its own net, mount, pid, uts, ipc and cgroup namespaces; killing it removes the node.
// Nothing is mounted on the host. The only host setting that changes while labs run is the inotify instance limit. Each
// lab adds one device to the host network.
//
//	host ── uplink ── router ─┬─ br-0 ── east-real-1, east-real-2
//	(API servers)             └─ br-1 ── west-real-1, west-real-2
//
// The router has routes to node addresses but not to pod CIDRs. A cluster's [Network] determines how pod IPs are
// allocated, and its [Site] whether the nodes are private. Only IPv4 is supported.
//
//suite:needs cores=0.6 memory=3GiB takes=3m15s
package realnode
