//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
)

// A kubelet uses six inotify instances and a control plane ten. The default limit of 128 per user is too low for
// several labs, and kubelets then exit without a clear error. This is the only host-wide setting that real nodes
// change. The first lab raises it and the last lab's Clean restores it. The old value is saved in a file that, like the
// sysctl, does not survive a reboot.
const (
	inotifySysctl       = "/proc/sys/fs/inotify/max_user_instances"
	inotifyBackupFile   = "/run/spillway-lab-inotify"
	minInotifyInstances = 4096
)

// raiseLimits raises the inotify instance limit. The caller must hold the lock from lockNetwork.
func raiseLimits() error {
	current, err := readNumber(inotifySysctl)
	if err != nil || current >= minInotifyInstances {
		return err
	}
	if err := os.WriteFile(inotifyBackupFile, []byte(strconv.Itoa(current)), 0o600); err != nil {
		return fmt.Errorf("save the number of inotify instances: %w", err)
	}
	return writeNumber(inotifySysctl, minInotifyInstances)
}

// restoreLimits restores the inotify instance limit, unless another lab's uplink exists.
func restoreLimits() error {
	unlock, err := lockNetwork()
	if err != nil {
		return err
	}
	defer unlock()

	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("list devices: %w", err)
	}

	for _, l := range links {
		if strings.HasPrefix(l.Attrs().Name, devicePrefix) {
			return nil
		}
	}

	saved, err := readNumber(inotifyBackupFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	current, err := readNumber(inotifySysctl)
	if err != nil {
		return err
	}
	if current == minInotifyInstances { // unchanged since raiseLimits
		if err := writeNumber(inotifySysctl, saved); err != nil {
			return err
		}
	}
	if err := os.Remove(inotifyBackupFile); err != nil {
		return fmt.Errorf("remove saved number of inotify instances: %w", err)
	}

	return nil
}

func readNumber(file string) (int, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return 0, fmt.Errorf("read limit: %w", err)
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		return 0, fmt.Errorf("read limit %s: %w", file, err)
	}
	return n, nil
}

func writeNumber(file string, n int) error {
	if err := os.WriteFile(file, []byte(strconv.Itoa(n)), 0o600); err != nil {
		return fmt.Errorf("set limit: %w", err)
	}
	return nil
}
