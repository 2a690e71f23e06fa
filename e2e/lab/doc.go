//go:build linux

// Package lab starts real Kubernetes clusters on one Linux machine, without Docker or images. Each cluster runs etcd,
// kube-apiserver, kube-controller-manager and kube-scheduler as plain processes on the loopback device. Simulated nodes
// come from kwok, and real nodes (which need root) from package realnode. ClusterOptions.Metrics adds a metrics-server.
//
// The package manages processes, certificates, ports and proxies, and their cleanup. StartSpillway runs one spillwayd
// per cluster: as a local process or, with Options.InCluster, in pods, as users install it.
//
// A lab is owned by the process that called [Up]. Its resources are recorded in a state directory and its processes are
// marked with the environment variable SPILLWAY_LAB, so that [Sweep] and [DownNamed] can remove them if the owner is
// killed.
//
//	l, err := lab.Up(ctx, lab.Options{Clusters: []lab.ClusterOptions{
//		{Name: "east", Simulated: []lab.NodeGroup{{Count: 2}}},
//		{Name: "west", Simulated: []lab.NodeGroup{{Count: 5}}},
//	}})
//	if err != nil { … }
//	defer l.Down(context.Background())
//	client := kubernetes.NewForConfigOrDie(l.Cluster("east").Config())
//
// The first use builds the binaries, which takes minutes, or downloads them if SPILLWAY_LAB_DOWNLOAD=1 is set. They are
// cached by content and shared by all checkouts; see [Binary]. SPILLWAY_LAB_VERSIONS sets the Kubernetes versions of
// tests, and SPILLWAY_LAB_KUBERNETES names a directory of prebuilt binaries, such as DIR/1.34/kube-apiserver.
//
//suite:needs cores=0.6 memory=2GiB takes=1m
//suite:needs presubmit name=unit cores=0.1 takes=2s only=TestModules,TestProc_RestartedAfterLostLease,TestProc_NotRestartedAfterCrash,TestStuckLeaders_InPods,TestCopyLogs
package lab
