package status

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gatherNamespace reads the Overview of one namespace. It requires only the permission to list its pods.
func gatherNamespace(ctx context.Context, c *cluster.Cluster, namespace string) (Overview, error) {
	live := c.Read(ctx)
	pods, podsKnown := live.Pods(namespace)
	known := podview.ReadCluster(live)
	migrations, migrationsKnown := live.Migrations(namespace)
	policies, policiesKnown := live.Policies(namespace)
	transfers, transfersKnown := live.VolumeTransfers()
	pvs, pvsKnown := live.PVs()
	if err := live.Err(); err != nil {
		return Overview{}, err
	}
	if !podsKnown {
		return Overview{}, console.Problemf("Name one of your namespaces.", "you may not list the pods of namespace %s in %s", namespace, c.Title())
	}

	restrictions, _ := peerings.ReadRestrictions(ctx, c, namespace) // audit reports errors
	objects := Objects{Context: c.Context, Flags: c.Flags, Now: c.Clock.Now(), Pods: pods, Mistakes: restrictions.Mistakes,
		Migrations: state.Values(migrations), Policies: state.Values(policies), PeersByNode: known.PeersByNode(pods)}
	objects.ControllerAlive, objects.ControllerReason, _ = cluster.ControllerAlive(ctx, c, false) // unknown after an error
	objects.Transfers = slices.DeleteFunc(state.Values(transfers), func(t v1alpha1.VolumeTransfer) bool { return t.Spec.Namespace != namespace })

	for _, pv := range pvs {
		if claim := migratedPVC(pv); claim != nil && claim.Namespace == namespace {
			objects.PVs = append(objects.PVs, pv)
		}
	}

	places := known.Places(pods)
	for _, place := range places {
		if place.Peer != "" {
			objects.Offloaded = append(objects.Offloaded, place.Pods...)
		}
	}

	o := Summarize(objects, "")
	o.Namespace = namespace
	o.Places = places
	o.addPeersOfNamespace(known.Peerings)

	for _, part := range []struct {
		name  string
		known bool
	}{{"peerings", known.PeeringsKnown}, {"migrations", migrationsKnown}, {"offloadpolicies", policiesKnown},
		{"volumetransfers", transfersKnown}, {"persistentvolumes", pvsKnown}} {
		if !part.known {
			o.Forbidden = append(o.Forbidden, part.name)
		}
	}

	return o, nil
}

// addPeersOfNamespace adds the state of the peers that this cluster borrows from, without their usage, which depends on
// other namespaces.
func (o *Overview) addPeersOfNamespace(all []*v1alpha1.Peering) {
	for _, p := range all {
		if p.Spec.Borrow == nil {
			continue
		}
		row := newPeeringRow(o.flags, p, nil, nil, nil)
		o.Peerings = append(o.Peerings, PeeringRow{Name: row.Name, Role: row.Role, Ready: row.Ready, Removing: row.Removing,
			ClusterID: row.ClusterID, Since: row.Since, Troubles: row.Troubles,
			Violations: slices.DeleteFunc(row.Violations, func(v violation) bool { return v.Namespace != o.Namespace })})
	}
}

func (o Overview) printNamespace(w io.Writer) error {
	if len(o.Places) == 0 {
		fmt.Fprintf(w, "Namespace %s has no pods.\n", o.Namespace)
	} else if err := podview.PrintPlaces(w, o.Places); err != nil {
		return err
	}

	o.printMoves(w)
	o.printTransfers(w, time.Now())
	printProblems(w, o.objectProblems())
	if len(o.Forbidden) > 0 {
		fmt.Fprintf(w, "\nNot shown, because you may not list them: %s.\n", strings.Join(o.Forbidden, ", "))
	}
	if slices.Contains(o.Forbidden, "peerings") {
		fmt.Fprintf(w, "  → The status of pods in a peer is stale if that peer is unreachable. %s\n", podview.ViewAction)
	}
	return nil
}
