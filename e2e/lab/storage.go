//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// StorageDriver is the name of the CSI driver that ClusterOptions.Storage installs.
const StorageDriver = nodespec.StorageDriver

// The StorageClasses of a cluster with ClusterOptions.Storage. All but ClassShared are disks: they bind at the first
// consumer, have a fixed size, and attach to one real node of the cluster at a time. A disk honors fsGroup and can be
// cloned. Like a zonal disk, it has node affinity, to all real nodes. Block volumes and ReadWriteMany on a disk fail.
const (
	// ClassDisk is the default: ext4, expandable. Without CAP_SYS_RESOURCE an expansion completes at the next mount.
	ClassDisk = "disk"
	// ClassFixed is ext4 and not expandable.
	ClassFixed = "fixed"
	// ClassXFS expands while it is mounted, on any machine. A volume needs at least 300Mi.
	ClassXFS = "xfs"
	// ClassShared is like NFS: a directory that binds immediately, allows ReadWriteMany and has no node affinity.
	ClassShared = "shared"
)

// The sidecars of Kubernetes CSI. They are components of the cluster, as realnode.CSIDriver is, and exit if that does.
const (
	CSIProvisioner = "csi-provisioner"
	CSIResizer     = "csi-resizer"
)

const storageDriverObject = `apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: ` + StorageDriver + `}
spec: {attachRequired: true, fsGroupPolicy: ReadWriteOnceWithFSType}
---
`

const storageClasses = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: ` + ClassDisk + `, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: ` + StorageDriver + `
parameters: {csi.storage.k8s.io/fstype: ext4}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: ` + ClassFixed + `}
provisioner: ` + StorageDriver + `
parameters: {csi.storage.k8s.io/fstype: ext4}
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: ` + ClassXFS + `}
provisioner: ` + StorageDriver + `
parameters: {csi.storage.k8s.io/fstype: xfs}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: ` + ClassShared + `}
provisioner: ` + StorageDriver + `
parameters: {shared: "true"}
volumeBindingMode: Immediate
`

// VolumesDir is the directory of the CSI driver's volumes. It has a subdirectory for each volume handle that exists.
func (c *Cluster) VolumesDir() string { return realnode.VolumesDir(realDir(c.lab.Name()), c.Name()) }

// startStorage installs the StorageClasses and starts the CSI driver's controller with its sidecars.
func (c *Cluster) startStorage(ctx context.Context) error {
	if !c.opts.Storage {
		return nil
	}

	classes := storageClasses
	if c.opts.Site == realnode.Cloud {
		classes = cloudClasses
	}
	if err := c.Apply(ctx, []byte(storageDriverObject+classes)); err != nil {
		return err
	}
	if err := c.writeUserKubeconfig(realnode.CSIDriver, subject{name: realnode.CSIDriver, groups: []string{adminGroup}}); err != nil {
		return err
	}

	socket := c.layout.file("csi.sock")
	kubeconfig := c.layout.kubeconfig(realnode.CSIDriver)
	sidecar := []string{
		"--csi-address=" + socket, "--kubeconfig=" + kubeconfig, "--timeout=2m", "--retry-interval-max=5s",
		"--kube-api-qps=100", "--kube-api-burst=200",
	}
	return errors.Join(
		c.start(realnode.CSIDriver, []string{"controller", c.VolumesDir(), socket, kubeconfig},
			"PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin"),
		c.start(CSIProvisioner, slices.Concat(sidecar, []string{"--strict-topology"})),
		c.start(CSIResizer, sidecar),
	)
}

// waitForStorage waits until the CSI driver is registered with the kubelet of each real node.
func (c *Cluster) waitForStorage(ctx context.Context) error {
	if !c.opts.Storage {
		return nil
	}

	client := c.client()
	err := c.waitFor(ctx, realnode.CSIDriver, func(ctx context.Context) error {
		return poll(ctx, 100*time.Millisecond, func(ctx context.Context) (bool, error) {
			for _, name := range c.lab.real.names(c.index) {
				node, err := client.StorageV1().CSINodes().Get(ctx, name, metav1.GetOptions{})
				if err != nil {
					return false, err
				}
				if len(node.Spec.Drivers) == 0 {
					return false, fmt.Errorf("the driver is not registered on node %s", name)
				}
			}

			return true, nil
		})
	})
	if err != nil {
		return fmt.Errorf("wait for the CSI driver in cluster %s: %w", c.Name(), err)
	}

	for _, sidecar := range []string{CSIProvisioner, CSIResizer} {
		if p := c.Component(sidecar); !p.Running() {
			return p.exitError()
		}
	}

	c.lab.progress("cluster %s: CSI driver ready", c.Name())
	return nil
}
