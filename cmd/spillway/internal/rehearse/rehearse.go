// Package rehearse implements `spillway migrate rehearse`.
//
// A transfer gives a disk two PersistentVolumes for a while, and deletes one of them. Some storage drivers then detach,
// unregister or delete the disk. The command finds that out with scratch data, using the same VolumeTransfers as a
// Migration.
package rehearse

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// options holds the flags of the command.
type options struct {
	local       cluster.KubeconfigRef
	class       string
	remoteClass string // set by complete
	peer        string
	namespace   string // empty for a temporary one
	size        resource.QuantityValue
	transfer    v1alpha1.TransferOptions
	timeout     time.Duration
	format      string
}

// Command returns `spillway migrate rehearse`.
func Command(term console.Terminal) *cobra.Command {
	opts := options{size: resource.QuantityValue{Quantity: resource.MustParse("1Gi")}}
	cmd := &cobra.Command{
		Use:   "rehearse --storage-class CLASS --to PEER",
		Short: "Test whether the volumes of a StorageClass can be moved",
		Long: `Test with scratch data whether a storage driver keeps its disks intact while Spillway replaces their
PersistentVolumes. Migrations refuse the PVCs of a driver that is neither known to be safe nor rehearsed.

The command creates a PVC and a small Deployment, and transfers them to the peer and back. It verifies the data at each
place, and on the disk that is retained at home. It deletes everything that it has created, also if it fails or you press
Ctrl-C. If it succeeds, it annotates the StorageClass, which allows all classes of that driver. Rehearse each peer and
class there too: Migrations warn if the way back from one is unproved.`,
		Example: `  spillway migrate rehearse --storage-class standard --to cloud

  # with the peer's class fast, and a driver whose disks have a minimum size
  spillway migrate rehearse --storage-class standard=fast --to cloud --size 10Gi

  # under the quotas and policies of an existing namespace
  spillway migrate rehearse --storage-class standard --to cloud -n shop`,
		Args: console.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := opts.complete(); err != nil {
				return err
			}
			r := &rehearsal{opts: opts, steps: console.NewSteps(term, opts.format)}
			err := r.connect(cmd.Context())
			if err == nil {
				err = r.run(cmd.Context())
			}
			result := Result{Command: "migrate rehearse", StorageClass: opts.class, Peer: opts.peer, Driver: r.driver}
			return console.Finish(term, r.steps, opts.format, &result, err)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&opts.class, "storage-class", "", "StorageClass at home; CLASS=REMOTE also names the one in the peer")
	flags.StringVar(&opts.peer, "to", "", "name of the peer")
	flags.StringVarP(&opts.namespace, "namespace", "n", "", "existing namespace for the scratch objects (default: a temporary one)")
	flags.Var(&opts.size, "size", "size of the scratch PVC")
	flags.BoolVar(&opts.transfer.OfflineCopy, "offline-copy", false, "as for spillway migrate")
	flags.BoolVar(&opts.transfer.RunAsWorkloadUser, "run-as-workload-user", false, "as for spillway migrate")
	flags.DurationVar(&opts.timeout, "timeout", 20*time.Minute, "how long the rehearsal may take, without the cleanup")
	console.ResultVar(flags, &opts.format)
	cluster.AddFlags(flags, &opts.local, nil)
	return cmd
}

// complete validates the flags.
func (o *options) complete() error {
	const usage = "Usage: spillway migrate rehearse --storage-class CLASS --to PEER"
	isName := func(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 }
	class, remoteClass, mapped := strings.Cut(o.class, "=")
	switch {
	case o.class == "" || o.peer == "":
		return console.Usagef(usage, "--storage-class and --to are required")
	case !isName(class) || (mapped && !isName(remoteClass)):
		return console.Usagef(usage, "--storage-class %q is neither CLASS nor CLASS=REMOTE", o.class)
	case o.peer == peerings.Home:
		return console.Usagef("Use peer/home for a peer of that name.", "--to must name a peer: a rehearsal goes there and back")
	case o.size.Sign() <= 0 || o.timeout <= 0:
		return console.Usagef(usage, "--size and --timeout must be positive")
	}

	o.class = class
	o.remoteClass = remoteClass
	o.peer = strings.TrimPrefix(o.peer, "peer/")
	if err := cluster.CheckNamespace(o.namespace); err != nil {
		return err
	}
	return console.CheckFormat(o.format, console.FormatJSON, console.FormatYAML)
}

// Result is what the command prints with -o json or yaml.
type Result struct {
	Command      string `json:"command"`
	StorageClass string `json:"storageClass"`
	Driver       string `json:"driver,omitempty"`
	Peer         string `json:"peer"`
	console.Outcome
}
