package release

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const goMod = `module example.org/binaries

require (
	github.com/containerd/containerd/v2 v2.2.9 // indirect
	github.com/containernetworking/plugins v1.9.1
	github.com/coredns/coredns v1.14.7 // indirect
	github.com/opencontainers/runc v1.4.0 // indirect
	go.etcd.io/etcd/api/v3 v3.6.13 // indirect
	go.etcd.io/etcd/server/v3 v3.6.8 // indirect
	k8s.io/kubernetes v1.36.3 // indirect
)
`

// TestFiles checks the URLs against those that the projects' release scripts produce.
func TestFiles(t *testing.T) {
	files, err := Files([]byte(goMod), "arm64")
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, f := range files {
		got = append(got, f.Host+f.Path, "  "+f.Sums[strings.LastIndex(f.Sums, "/")+1:])
		for _, program := range slices.Sorted(maps.Keys(f.Programs)) {
			got = append(got, "  "+program+": "+f.Programs[program])
		}
	}

	const (
		k8s    = "https://dl.k8s.io/v1.36.3/bin/linux/arm64/"
		github = "https://github.com/"
	)

	want := []string{
		k8s + "kube-apiserver", "  kube-apiserver.sha256", "  kube-apiserver: ",
		k8s + "kube-controller-manager", "  kube-controller-manager.sha256", "  kube-controller-manager: ",
		k8s + "kube-scheduler", "  kube-scheduler.sha256", "  kube-scheduler: ",
		k8s + "kubectl", "  kubectl.sha256", "  kubectl: ",
		k8s + "kubelet", "  kubelet.sha256", "  kubelet: ",
		k8s + "kube-proxy", "  kube-proxy.sha256", "  kube-proxy: ",
		github + "etcd-io/etcd/releases/download/v3.6.8/etcd-v3.6.8-linux-arm64.tar.gz", "  SHA256SUMS",
		"  etcd: etcd-v3.6.8-linux-arm64/etcd",
		github + "containerd/containerd/releases/download/v2.2.9/containerd-static-2.2.9-linux-arm64.tar.gz",
		"  containerd-static-2.2.9-linux-arm64.tar.gz.sha256sum",
		"  containerd: bin/containerd", "  containerd-shim-runc-v2: bin/containerd-shim-runc-v2", "  ctr: bin/ctr",
		github + "opencontainers/runc/releases/download/v1.4.0/runc.arm64", "  runc.sha256sum", "  runc: ",
		github + "containernetworking/plugins/releases/download/v1.9.1/cni-plugins-linux-arm64-v1.9.1.tgz",
		"  cni-plugins-linux-arm64-v1.9.1.tgz.sha256",
		"  bridge: bridge", "  host-local: host-local", "  loopback: loopback", "  portmap: portmap", "  ptp: ptp",
		github + "coredns/coredns/releases/download/v1.14.7/coredns_1.14.7_linux_arm64.tgz",
		"  coredns_1.14.7_linux_arm64.tgz.sha256", "  coredns: coredns",
	}

	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if _, err := Files([]byte("module x\n"), "arm64"); err == nil || !strings.Contains(err.Error(), "k8s.io/kubernetes") {
		t.Errorf("a go.mod without Kubernetes: %v", err)
	}
}

func TestFindSum(t *testing.T) {
	sum := strings.Repeat("ab", 32)
	other := strings.Repeat("cd", 32)
	for name, row := range map[string]struct{ text, want string }{
		"alone, as Kubernetes writes it": {sum, sum},
		"alone, with a trailing newline": {sum + "\n", sum},
		"among others":                   {other + "  runc.arm64\n" + sum + "  runc.amd64\n" + other + "  runc.tar.xz\n", sum},
		"of a binary file":               {strings.ToUpper(sum) + " *runc.amd64\n", sum},
		"signed": {"-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n" + sum + "  runc.amd64\n" +
			"-----BEGIN PGP SIGNATURE-----\n\niQIzBAEBCAAdFiEE\n-----END PGP SIGNATURE-----\n", sum},
		"of others only":         {other + "  runc.arm64\n", ""},
		"of a longer name":       {other + "  runc.amd64.asc\n", ""},
		"a page of some gateway": {"<html>Please log in</html>", ""},
		"empty":                  {"", ""},
		"SHA-512":                {sum + sum + "  runc.amd64\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got, ok := findSum(row.text, "runc.amd64"); got != row.want || ok != (row.want != "") {
				t.Errorf("got %q, %t, want %q", got, ok, row.want)
			}
		})
	}
}
