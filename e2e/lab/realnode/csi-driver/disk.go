//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// mountDisk mounts a disk image, and grows its file system if the image is larger.
func mountDisk(v volume, target string, options []string) error {
	device, err := openLoop(v.data())
	if err != nil {
		return err
	}
	defer device.Close()

	if v.FSType == xfs {
		options = append(options, "nouuid") // a clone has the UUID of its source
	} else if err := growUnmountedExt4(device, v.Capacity); err != nil {
		return err
	}
	if err := command("mount", "-t", v.FSType, "-o", strings.Join(append([]string{"defaults"}, options...), ","),
		device.Name(), target); err != nil {
		return err
	}
	if v.FSType != xfs {
		return nil
	}

	if err := growMounted(v, target); err != nil {
		return errors.Join(err, unmount(target))
	}
	return nil
}

// openLoop binds an image to a free loop device. The kernel unbinds it when the returned file is closed and no mount
// is left. Until then the device holds a lock on the image, so that two nodes never mount the same one.
func openLoop(path string) (*os.File, error) {
	image, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer image.Close()

	if err := unix.Flock(int(image.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, fmt.Errorf("lock %s, which may still be mounted on another node: %w", path, err)
	}

	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()

	config := &unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for range 100 {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}

		device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), config); err == nil {
			return device, nil
		}

		device.Close()
		if !errors.Is(err, unix.EBUSY) { // EBUSY: another process took the device first
			return nil, fmt.Errorf("configure %s: %w", device.Name(), err)
		}
	}

	return nil, errors.New("find a free loop device: other processes took each one first")
}

func growUnmountedExt4(device *os.File, capacity int64) error {
	// The superblock is at offset 1024, with s_blocks_count_lo at 4 and s_log_block_size at 24.
	var superblock [28]byte
	if _, err := device.ReadAt(superblock[:], 1024); err != nil {
		return fmt.Errorf("read the superblock: %w", err)
	}

	blocks := int64(binary.LittleEndian.Uint32(superblock[4:]))
	blockSize := int64(1024) << binary.LittleEndian.Uint32(superblock[24:])
	if blocks >= capacity/blockSize {
		return nil
	}

	const errorsCorrected = 1
	var exit *exec.ExitError
	if err := command("e2fsck", "-f", "-p", device.Name()); err != nil && !(errors.As(err, &exit) && exit.ExitCode() == errorsCorrected) {
		return err
	}
	return command("resize2fs", device.Name())
}

// growMounted grows the loop device and the file system that are mounted at path to the size of the image.
func growMounted(v volume, path string) error {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil || !isMountPoint(path) {
		return status.Errorf(codes.NotFound, "no volume is mounted at %s", path)
	}

	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return err
	}

	device := "/dev" + link[strings.LastIndex(link, "/"):]
	if err := command("losetup", "--set-capacity", device); err != nil {
		return err
	}
	if v.FSType == xfs {
		return command("xfs_growfs", "-d", path)
	}

	err = command("resize2fs", device)
	if capable, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); err != nil && capable == 0 {
		// With this code the kubelet tries again at the next mount.
		return status.Error(codes.FailedPrecondition,
			"growing a mounted ext4 needs CAP_SYS_RESOURCE, which this machine lacks: recreate the pod, or use the class xfs")
	}
	return err
}
