//go:build linux

package realnode

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// CSIDriver is the name of the program in csi-driver, and of its component on the nodes of a cluster with Storage.
const CSIDriver = "csi-driver"

// Node paths that exist with Cluster.Storage.
const (
	helpersInNode = "/opt/lab/own"
	volumesInNode = "/var/lib/volumes"
)

// VolumesDir is the host path of a cluster's volumes, for a lab with that Config.Dir. It has one directory per volume
// handle.
func VolumesDir(dir, cluster string) string { return filepath.Join(dir, "volumes-"+cluster) }

// CSIDriverPath is the host path of the CSI driver, which Prepare builds if Tools.Storage is set.
func (t Tools) CSIDriverPath() (string, error) {
	source, err := gobuild.CheckoutRoot()
	return filepath.Join(t.helperDir(source), CSIDriver), err
}

// StoragePreflight is Preflight for the additional requirements of Cluster.Storage.
func StoragePreflight() []string {
	var missing []string
	for _, p := range []struct{ program, name string }{{"mkfs.ext4", "e2fsprogs"}, {"mkfs.xfs", "xfsprogs"}} {
		if _, err := exec.LookPath(p.program); err != nil && !isInSbin(p.program) {
			missing = append(missing, fmt.Sprintf("the CSI driver needs the program %s: apt-get install %s", p.program, p.name))
		}
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		missing = append(missing, "the CSI driver needs loop devices: modprobe loop")
	}
	return missing
}

// waitForLoopDevices waits until no loop device is backed by a disk image below dir. The kernel releases the devices
// after their node has ended, and with each the lock that the driver took on its image.
func waitForLoopDevices(ctx context.Context, dir string) error {
	images, err := filepath.Glob(filepath.Join(VolumesDir(dir, "*"), "*", nodespec.DiskImage))
	if err != nil {
		return err
	}

	for _, path := range images {
		image, err := os.Open(path)
		if err != nil {
			continue // removed by a concurrent Clean
		}
		err = retry(ctx, func() error { return syscall.Flock(int(image.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) })
		image.Close()
		if err != nil {
			return fmt.Errorf("wait for the loop device of %s to be released: %w", path, err)
		}
	}

	return nil
}
