package status

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gather reads the Overview from the cluster.
func gather(ctx context.Context, opts options) (Overview, *cluster.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	c, err := cluster.Open(opts.local, "cluster")
	if err != nil {
		return Overview{}, nil, err
	}
	if err := cluster.Probe(ctx, c); err != nil {
		return Overview{}, nil, err
	}

	objects := Objects{Context: c.Context, Flags: c.Flags}
	if opts.namespace != "" {
		overview, err := gatherNamespace(ctx, c, opts.namespace)
		return overview, c, err
	}
	if err := objects.read(ctx, c, opts.name); err != nil {
		return Overview{}, nil, err
	}
	return Summarize(objects, opts.name), c, nil
}

// read reads the objects for the named Peering, or for all if name is empty. Except for Peerings, it omits those that
// the user may not read.
func (o *Objects) read(ctx context.Context, c *cluster.Cluster, name string) error {
	selected, err := peerings.List(ctx, c, name)
	if apierrors.IsForbidden(err) {
		p := console.Problemf("To see one of your namespaces: "+c.Ref().Spillway("status -n NAMESPACE")+". "+podview.ViewAction,
			"you may not list Peerings in %s: %s", c.Title(), cluster.StatusMessage(err))
		p.Cause = err
		return p
	}

	o.Peerings = selected
	if err == nil && name != "" {
		o.Peerings, err = peerings.List(ctx, c, "")
	}
	if err != nil {
		return err
	}

	o.Now = c.Clock.Now()
	o.ControllerAlive, o.ControllerReason, _ = cluster.ControllerAlive(ctx, c, false) // unknown after an error
	for i := range selected {
		if err := o.readPods(ctx, c, &selected[i]); err != nil {
			return err
		}
		if s, err := handover.Summarize(ctx, c, &selected[i]); err != nil {
			return err
		} else if s != nil {
			o.Handovers = append(o.Handovers, s)
		}
	}

	if exchangesServices(selected) {
		if o.Services, err = cluster.IgnoreForbidden(services.List(ctx, c)); err != nil {
			return err
		}
	}
	if err := o.readMoves(ctx, c); err != nil {
		return err
	}
	if err := o.readVolumes(ctx, c); err != nil {
		return err
	}

	o.Controller = cluster.ControllerDeployment(ctx, c)
	if slices.ContainsFunc(selected, func(p v1alpha1.Peering) bool { return p.Spec.Borrow != nil }) {
		ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
		defer cancel()
		restrictions, _ := peerings.ReadRestrictions(ctx, c, "") // audit waits longer, and reports errors
		o.Mistakes = restrictions.Mistakes
	}

	if agents, err := c.Kube.CoreV1().Namespaces().Get(ctx, cluster.NodeNamespace, metav1.GetOptions{}); err == nil {
		o.AgentNamespace = agents
	}
	return nil
}

// readPods reads the virtual nodes of p, their pods, and the twins of the peer's pods.
func (o *Objects) readPods(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) error {
	if p.Spec.Borrow != nil {
		nodes, err := cluster.VirtualNodes(ctx, c, p.Name)
		if err != nil && !apierrors.IsForbidden(err) {
			return err
		}

		o.Nodes = append(o.Nodes, nodes...)
		for i := range nodes {
			pods, err := cluster.ListPods(ctx, c, cluster.OffloadedTo(nodes[i].Name))
			if err != nil {
				return err
			}
			o.Offloaded = append(o.Offloaded, cluster.Pointers(pods)...)
		}
	}

	if p.Spec.Share == nil || p.Spec.ClusterID == "" {
		return nil
	}

	twins, err := cluster.ListPods(ctx, c, metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin + "=" + p.Spec.ClusterID})
	if o.Twins == nil {
		o.Twins = map[string][]*corev1.Pod{}
	}

	o.Twins[p.Spec.ClusterID] = cluster.Pointers(twins)
	return err
}

// readMoves reads the Migrations and the OffloadPolicies.
func (o *Objects) readMoves(ctx context.Context, c *cluster.Cluster) error {
	live := c.Read(ctx)
	migrations, _ := live.Migrations(metav1.NamespaceAll)
	policies, _ := live.Policies(metav1.NamespaceAll)
	o.Migrations = state.Values(migrations)
	o.Policies = state.Values(policies)
	return live.Err()
}

// readVolumes reads the VolumeTransfers, and the volumes and pods that they or Migrations may have moved.
func (o *Objects) readVolumes(ctx context.Context, c *cluster.Cluster) error {
	live := c.Read(ctx)
	all, _ := live.VolumeTransfers()
	o.Transfers = state.Values(all)
	if len(all) == 0 && len(o.Nodes) == 0 {
		return live.Err()
	}

	o.PVs, _ = live.PVs()
	namespaces := map[string]bool{}
	for _, pv := range o.PVs {
		if claim := migratedPVC(pv); claim != nil && !namespaces[claim.Namespace] {
			pods, _ := live.Pods(claim.Namespace)
			o.Pods = append(o.Pods, pods...)
			namespaces[claim.Namespace] = true
		}
	}
	return live.Err()
}
