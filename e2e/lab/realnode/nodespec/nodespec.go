// Package nodespec defines the configuration that a lab passes to a node's init process, and the protocol between them.
//
// It imports only the standard library, to keep the init process small. Paths are absolute: a "host path" is in the
// host's file system, a "node path" is inside the node.
package nodespec

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// Environment variables that mark every process of a lab's nodes. Containers do not inherit them.
const (
	// EnvLab holds the lab's name.
	EnvLab = "SPILLWAY_LAB"
	// EnvNode holds Spec.Dir; only processes that belong to nodes or the router have it.
	EnvNode = "SPILLWAY_LAB_NODE"
)

// Startup phases, written to the stdin of a node's init process one per line, in this order. EOF before the last phase
// means that the parent is gone, and the node exits.
const (
	// PhaseNetwork means that eth0 has its address and routes.
	PhaseNetwork = "network"
	// PhaseAPI means that the cluster's API server is ready.
	PhaseAPI = "api"
)

// Verbs of the control socket. A request is the line "VERB COMPONENT"; the reply is the line "ok" or an error message.
const (
	// VerbKill sends SIGKILL to the component and keeps it stopped.
	VerbKill = "kill"
	// VerbRestart kills the component if it is running, and starts it.
	VerbRestart = "restart"
	// VerbDial takes IP:PORT instead of a component. After the "ok" line, the connection is proxied to that address
	// over TCP.
	VerbDial = "dial"
)

// Node paths.
const (
	DirInNode     = "/node" // Spec.Dir
	ControlSocket = DirInNode + "/control.sock"
	BinInNode     = "/opt/lab/bin" // programs
	CNIInNode     = "/opt/cni/bin" // CNI plug-ins
)

// Names that the lab and its CSI driver share.
const (
	// StorageDriver is the driver's name in Kubernetes.
	StorageDriver = "disks.lab.spillway.dev"
	// StorageZoneLabel is the driver's topology key. Its value is the cluster's name.
	StorageZoneLabel = StorageDriver + "/zone"
	// DiskImage is the file in a volume's directory that backs its loop device.
	DiskImage = "disk.img"
)

// Role selects what the init process does.
type Role string

const (
	// Node runs the components until it is killed.
	Node Role = "node"
	// Router holds a network namespace and does nothing else.
	Router Role = "router"
	// Images starts the components, runs Spec.Run, stops the components and exits.
	Images Role = "images"
)

// Spec describes one node.
type Spec struct {
	Lab      string `json:"lab"`
	Role     Role   `json:"role"`
	Hostname string `json:"hostname"`
	// Dir is the host path of the node's own directory; it survives a restart of the node and identifies it.
	Dir string `json:"dir"`
	// Mounts maps directories in the node to directories of the host.
	Mounts map[string]string `json:"mounts,omitempty"`
	// Etc maps names in /etc to their contents.
	Etc map[string]string `json:"etc,omitempty"`
	// Sysctls are written once in the node's namespaces; the keys are paths below /proc/sys.
	Sysctls map[string]string `json:"sysctls,omitempty"`
	// DeviceSysctls are sysctls for the node's primary device, written once the device exists.
	DeviceSysctls map[string]string `json:"connected,omitempty"`
	// ShadowedSysctls are host-wide sysctls that components try to change. The node sees a regular file with the given
	// content instead, so the host's values are unaffected.
	ShadowedSysctls map[string]string `json:"shadowed,omitempty"`
	Cgroups         []Cgroup          `json:"cgroups,omitempty"`
	Components      []Component       `json:"components,omitempty"`
	// Rules is the node path of an nftables script to load with the network, or empty.
	Rules string `json:"rules,omitempty"`
	// Run lists the commands for the role Images. They start once the Unix socket Await accepts connections.
	Run   [][]string `json:"run,omitempty"`
	Await string     `json:"await,omitempty"`
}

// Cgroup is one hierarchy the node joins.
type Cgroup struct {
	// Mount is the hierarchy's mount point, both on the host and in the node.
	Mount string `json:"mount"`
	// Options are the controllers, or name=…, of a v1 hierarchy; empty for v2.
	Options string `json:"options,omitempty"`
	// Group is the node's group, relative to Mount.
	Group string `json:"group"`
}

// Path is the host path of the node's group.
func (c Cgroup) Path() string { return filepath.Join(c.Mount, c.Group) }

// Component is a program that the node keeps running.
type Component struct {
	Name string   `json:"name"`
	Args []string `json:"args"` // the program first, as a node path
	// After is the phase that must have been reached, or empty.
	After string `json:"after,omitempty"`
	// StartsPods means that pod processes are descendants of this component.
	StartsPods bool `json:"startsPods,omitempty"`
}

// Read reads a Spec that Write wrote.
func Read(path string) (Spec, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return Spec{}, fmt.Errorf("read node spec: %w", err)
	}
	var s Spec
	if err := json.Unmarshal(data, &s); err != nil {
		return Spec{}, fmt.Errorf("parse node spec %s: %w", path, err)
	}
	return s, nil
}

// Write writes s to path.
func (s Spec) Write(path string) error {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("encode node spec: %w", err)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return fmt.Errorf("write node spec: %w", err)
	}
	return nil
}
