//go:build linux

package tunnel

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Sysctls is the directory of the network sysctls. It is read-only in an unprivileged container, which must mount the
// host's directory elsewhere. At either path, the sysctls apply to the network namespace of this process.
const Sysctls = "/proc/sys/net"

// applySysctls writes the sysctls that the tunnel needs under dir. They are never reverted: the cluster's own network
// needs forwarding too, and per-link sysctls disappear with their link.
func applySysctls(dir string, want Config) error {
	var errs []error
	set := func(value string, path ...string) {
		file := filepath.Join(append([]string{dir}, path...)...)
		current, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) || strings.TrimSpace(string(current)) == value {
			return // a kernel without IPv6, or nothing to do
		}
		if err := os.WriteFile(file, []byte(value), 0o644); err != nil {
			errs = append(errs, fmt.Errorf("set %s to %s: %w", file, value, err))
		}
	}

	for _, l := range want.Links {
		set("2", "ipv4", "conf", l.Name, "rp_filter") // loose: a request and its reply may use different slots
		set("0", "ipv6", "conf", l.Name, "accept_ra")
	}

	if len(want.Links) > 0 {
		set("1", "ipv4", "ip_forward")
		if slices.ContainsFunc(want.Packets.Own, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
			set("1", "ipv6", "conf", "all", "forwarding")
		}
	}
	return errors.Join(errs...)
}
