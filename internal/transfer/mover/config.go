// Package mover copies the volumes of a transfer from a sender to a receiver, in rounds, and verifies the copy. It knows
// directories and addresses, and nothing about clusters.
//
// The mover at home dials the other one, starts each round, and serves the control API that [Client] calls. In a round,
// the sender lists the source. The receiver gives the target the same names, and replies with the hashes of the blocks
// that it has. The sender reads all data, and sends the blocks that differ. The receiver then sets the metadata, and
// syncs its disks. The receiver keeps hashes between rounds, which it can read from the target again. With
// Settings.SkipUnchanged, the sender keeps proofs that files are unchanged; see tracker.
//
// rsync would need a second image, and would either trust sizes and times, or read both disks while the pod is down.
package mover

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"
)

// Default TCP ports.
const (
	// DataPort is where the mover in the peer listens for the mover at home.
	DataPort = 7450
	// ControlPort is where the mover at home listens for the controller.
	ControlPort = 7451
)

// Role is the task of a mover.
type Role string

// Values of Role.
const (
	Sender   Role = "sender"
	Receiver Role = "receiver"
	// Auditor reads volumes in full, and reports their digest.
	Auditor Role = "auditor"
	// Holder does nothing. Its pod keeps a node and a mount for the workload.
	Holder Role = "holder"
)

// Config is the command line of a mover.
type Config struct {
	Role Role
	// Home is true for the mover that dials and serves the control API.
	Home bool
	// Restricted is true if the mover runs as the workload's user, without capabilities.
	Restricted bool
	// Volumes are the directories to copy, in the same order at both ends.
	Volumes []string
	// KeysDir has one file for each item of the mover's Keys.
	KeysDir string
	// Listen is the address to listen on. It defaults to ControlPort at home, and to DataPort in the peer.
	Listen string
	// ReadLimit is the bytes per second that an Auditor may read. 0 means no limit.
	ReadLimit int64
}

// Args returns the arguments of spillwayd that run this mover.
func (c Config) Args() []string {
	args := []string{"mover", "--role=" + string(c.Role)}
	if c.KeysDir != "" {
		args = append(args, "--keys="+c.KeysDir)
	}
	if c.ReadLimit > 0 {
		args = append(args, fmt.Sprintf("--read-limit=%d", c.ReadLimit))
	}
	if c.Home {
		args = append(args, "--home")
	}
	if c.Restricted {
		args = append(args, "--restricted")
	}

	if c.Listen != "" {
		args = append(args, "--listen="+c.Listen)
	}

	for _, dir := range c.Volumes {
		args = append(args, "--volume="+dir)
	}
	return args
}

// AddFlags registers the flags that Args writes.
func (c *Config) AddFlags(flags *pflag.FlagSet) {
	flags.StringVar((*string)(&c.Role), "role", "", "sender, receiver, auditor or holder")
	flags.Int64Var(&c.ReadLimit, "read-limit", 0, "bytes per second that an auditor may read (default: no limit)")
	flags.BoolVar(&c.Home, "home", false, "serve the control API, and dial the other mover")
	flags.BoolVar(&c.Restricted, "restricted", false, "the mover runs as the workload's user, without capabilities")
	flags.StringArrayVar(&c.Volumes, "volume", nil, "directory of a volume; repeat it in the same order at both ends")
	flags.StringVar(&c.KeysDir, "keys", "", "directory with this mover's private key and the public keys that it trusts")
	flags.StringVar(&c.Listen, "listen", "",
		fmt.Sprintf("address to listen on (default :%d with --home, otherwise :%d)", ControlPort, DataPort))
}

// Validate returns an error if a required flag is missing or invalid.
func (c Config) Validate() error {
	switch {
	case c.Role == Holder:
	case c.Role != Sender && c.Role != Receiver && c.Role != Auditor:
		return fmt.Errorf("--role %q: use sender, receiver, auditor or holder", c.Role)
	case len(c.Volumes) == 0:
		return errors.New("--volume is required")
	case c.KeysDir == "" && c.Role != Auditor:
		return errors.New("--keys is required")
	}
	return nil
}

// ListenAddress returns Listen, or its default.
func (c Config) ListenAddress() string {
	switch {
	case c.Listen != "":
		return c.Listen
	case c.Home:
		return fmt.Sprintf(":%d", ControlPort)
	}
	return fmt.Sprintf(":%d", DataPort)
}
