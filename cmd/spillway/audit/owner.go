package audit

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
)

// gatherAsOwner audits a namespace with only the permissions that the owner of a namespace has. If the user lacks
// even those permissions, it returns the error denied.
func gatherAsOwner(ctx context.Context, opts options, denied error) (report, error) {
	c, err := cluster.Open(opts.local, "cluster")
	if err != nil {
		return report{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()

	live := c.Read(ctx)
	known := podview.ReadCluster(live)
	pods, allowed := live.Pods(opts.namespace)
	if err := live.Err(); err != nil {
		return report{}, err
	}
	if !allowed {
		return report{}, denied
	}

	r := report{Command: "audit", Context: c.Context, Namespace: opts.namespace, Peers: []peerReport{}, Forbidden: true, ref: c.Ref()}
	r.Places = slices.DeleteFunc(known.Places(pods), func(p podview.Place) bool { return opts.peer != "" && p.Peer != opts.peer })
	restrictions, err := peerings.ReadRestrictions(ctx, c, opts.namespace)
	r.addRestrictions(restrictions)
	return r, err
}

func (r report) printAsOwner(w io.Writer) error {
	if len(r.Places) == 0 {
		fmt.Fprintf(w, "Namespace %s has no such pods.\n", r.Namespace)
	} else if err := podview.PrintPlaces(w, r.Places); err != nil {
		return err
	}
	_, err := fmt.Fprint(w, "\n", strings.Join(append(r.describeRules(),
		"You may not read the inventories, so the Secrets, ConfigMaps and other objects in peers, and violations, are unknown.\n"+
			"  → Ask an administrator to run: "+r.ref.Spillway("audit", "-n", r.Namespace)+"\n"), "\n"))
	return err
}
