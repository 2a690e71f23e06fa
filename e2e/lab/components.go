//go:build linux

package lab

import (
	"fmt"
	"path/filepath"
	"slices"
)

// Names of the components, for Kill and Restart.
const (
	Etcd              = "etcd"
	APIServer         = "kube-apiserver"
	ControllerManager = "kube-controller-manager"
	Scheduler         = "kube-scheduler"
	Kwok              = "kwok"
)

// simulatedLabel selects the nodes that kwok manages. kwok ignores all other nodes and their pods.
const simulatedLabel = "lab.spillway.dev/simulated"

// layout holds a cluster's paths and addresses. The components' arguments depend on nothing else.
type layout struct {
	pki
	name        string
	dir         string // run/CLUSTER in the state directory
	podCIDR     string
	serviceCIDR string
	port        *port
	metrics     *port  // port of metrics-server, or nil
	profiles    *port  // port of the controller manager, or nil without profiling
	advertise   string // address for the kubernetes Service, or empty
	audit       bool
	podGroups   bool
	light       bool
	cloud       bool // the site is realnode.Cloud
	egress      bool // the API server reaches the cluster through egressSocket
}

func (l layout) file(name string) string       { return filepath.Join(l.dir, name) }
func (l layout) kubeconfig(name string) string { return l.file(name + ".kubeconfig") }
func (l layout) etcdSocket() string            { return l.file("etcd.sock") }
func (l layout) egressSocket() string          { return l.file("egress.sock") }
func (l layout) server() string                { return "https://" + l.port.addr() }

// etcdPeer creates a socket named peer:1 in the working directory. etcd requires the host:port form.
const etcdPeer = "unix://peer:1"

// etcdArgs has etcd listen on Unix sockets, which need no port and are closed to other users.
func (l layout) etcdArgs() []string {
	return []string{
		"--name=" + l.name,
		"--data-dir=" + l.file("etcd"),
		"--listen-client-urls=unix://" + l.etcdSocket(),
		"--advertise-client-urls=unix://client:1", // unused
		"--listen-peer-urls=" + etcdPeer,
		"--initial-advertise-peer-urls=" + etcdPeer,
		"--initial-cluster=" + l.name + "=" + etcdPeer,
		"--unsafe-no-fsync",
		"--quota-backend-bytes=4294967296",
		"--snapshot-count=100000",
		"--auto-compaction-retention=0",
		"--log-level=warn",
	}
}

const tokenIssuer = "https://kubernetes.default.svc.cluster.local"

// apiServerArgs uses the same settings for every cluster, so that measurements are comparable.
func (l layout) apiServerArgs() []string {
	args := []string{
		"--etcd-servers=unix://" + l.etcdSocket(),
		"--bind-address=" + l.port.ip,
		fmt.Sprintf("--secure-port=%d", l.port.number),
		"--permit-port-sharing=true",
		"--tls-cert-file=" + l.cert("apiserver"),
		"--tls-private-key-file=" + l.key("apiserver"),
		"--client-ca-file=" + l.cert("ca"),
		"--kubelet-certificate-authority=" + l.cert("ca"),
		"--kubelet-client-certificate=" + l.cert("kubelet-client"),
		"--kubelet-client-key=" + l.key("kubelet-client"),
		"--kubelet-preferred-address-types=InternalIP,Hostname",
		"--service-account-issuer=" + tokenIssuer,
		"--service-account-key-file=" + l.key("service-account"),
		"--service-account-signing-key-file=" + l.key("service-account"),
		"--requestheader-client-ca-file=" + l.cert("front-proxy-ca"),
		"--requestheader-allowed-names=front-proxy-client",
		"--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--requestheader-group-headers=X-Remote-Group",
		"--requestheader-username-headers=X-Remote-User",
		"--proxy-client-cert-file=" + l.cert("front-proxy-client"),
		"--proxy-client-key-file=" + l.key("front-proxy-client"),
		"--authorization-mode=Node,RBAC",
		"--enable-admission-plugins=NodeRestriction",
		"--allow-privileged=true",
		"--service-cluster-ip-range=" + l.serviceCIDR,
		fmt.Sprintf("--profiling=%t", l.profiles != nil),
	}

	if l.advertise != "" {
		args = append(args, "--advertise-address="+l.advertise)
	} else {
		// No pod of this cluster has a network, so the address is unused. An RFC 5737 documentation address keeps the
		// API server from detecting one.
		args = append(args, "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none")
	}

	if l.podGroups {
		args = append(args, podGroupsGate, "--runtime-config=scheduling.k8s.io/v1beta1=true")
	}
	if l.cloud {
		args = append(args, "--api-audiences="+tokenIssuer+","+CloudAudience)
	}
	if l.light {
		args = append(args, "--enable-priority-and-fairness=false")
	}
	if l.egress {
		args = append(args, "--egress-selector-config-file="+l.file("egress.yaml"))
	}

	if l.audit {
		args = append(args,
			"--audit-policy-file="+l.file("audit-policy.yaml"),
			"--audit-log-path="+l.auditLog(),
			"--audit-log-mode=batch",
			"--audit-log-batch-buffer-size=100000",
			"--audit-log-maxsize=0",
		)
	}

	return args
}

func (l layout) auditLog() string { return l.file("audit.log") }

const podGroupsGate = "--feature-gates=GenericWorkload=true"

// controllerArgs returns the arguments that the controller manager and the scheduler share. They raise the client-side
// rate limits, which would cap plain Kubernetes at 20 pods/s and make comparisons meaningless.
func (l layout) controllerArgs() []string {
	args := []string{"--kube-api-qps=500", "--kube-api-burst=1000"}
	if l.podGroups {
		args = append(args, podGroupsGate)
	}
	return args
}

func (l layout) controllerManagerArgs() []string {
	controllers := "*"
	if !l.egress {
		// This controller fetches the schemas of all kinds only to write warnings for policy authors. It stays enabled
		// where Spillway is installed in the cluster.
		controllers += ",-validatingadmissionpolicy-status-controller"
	}
	if l.light {
		controllers = lightControllers
	}

	return append(slices.Concat(l.controllerArgs(), l.profilingArgs()),
		"--horizontal-pod-autoscaler-sync-period="+AutoscalerPeriod.String(),
		"--kubeconfig="+l.kubeconfig(ControllerManager),
		"--leader-elect=false",
		"--use-service-account-credentials=true",
		"--service-account-private-key-file="+l.key("service-account"),
		"--root-ca-file="+l.cert(rootCA),
		"--cluster-signing-cert-file="+l.cert("ca"),
		"--cluster-signing-key-file="+l.key("ca"),
		"--cluster-name="+l.name,
		"--cluster-cidr="+l.podCIDR,
		"--service-cluster-ip-range="+l.serviceCIDR,
		// The lab assigns node CIDRs itself; see podCIDRAllocator.
		"--allocate-node-cidrs=false",
		"--controllers="+controllers,
	)
}

func (l layout) schedulerArgs() []string {
	return append(l.controllerArgs(),
		"--kubeconfig="+l.kubeconfig(Scheduler),
		"--secure-port=0",
		"--leader-elect=false",
		"--profiling=false",
	)
}

func (l layout) kwokArgs() []string {
	return []string{
		"--kubeconfig=" + l.kubeconfig(Kwok),
		"--config=" + l.file("kwok.yaml"),
		"--manage-nodes-with-label-selector=" + simulatedLabel,
		"--cidr=" + l.podCIDR,
		"--v=ERROR",
	}
}
