//go:build linux

// Package testbed has what the tests and the benchmark of volume transfers share: two peered clusters with storage and
// Spillway in pods, stateful workloads, and access to their pods and disks that does not depend on Spillway.
package testbed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// The clusters.
const (
	Home = framework.East
	Peer = framework.West
)

// LabEnv is the environment variable that names a running lab for Start to use, which then stays up for debugging:
//
//	lab up --name debug --real 2 --storage --policies --in-cluster --spillway
const LabEnv = "SPILLWAY_TRANSFERS_LAB"

// Testbed is a pair of clusters. It is safe for concurrent use.
type Testbed struct {
	*framework.ClusterPair
	Transfers  peeringclient.VolumeTransfers
	Migrations func(namespace string) peeringclient.Migrations

	observers map[string]*observer // by cluster
}

// MissingPrerequisites returns what this machine lacks for Start.
func MissingPrerequisites() []string {
	return slices.Concat(framework.MissingPrerequisites(), realnode.StoragePreflight(), realnode.DatabasePreflight())
}

// Start starts clusters with that many nodes each. The lab's CSI driver counts as rehearsed. The caller must call Down,
// unless Start returns an error.
func Start(ctx context.Context, nodes int, progress io.Writer) (*Testbed, error) {
	return StartRelease(ctx, nil, nodes, progress)
}

// StartRelease is Start with a release of Spillway, or with the checkout if that is nil.
func StartRelease(ctx context.Context, release *lab.Release, nodes int, progress io.Writer) (*Testbed, error) {
	return StartWith(ctx, framework.Options{Nodes: nodes, Progress: progress, Release: release})
}

// StartWith is Start with more options.
func StartWith(ctx context.Context, o framework.Options) (*Testbed, error) {
	o.InCluster = true
	o.Tunnel = true
	o.Storage = true
	o.Policies = true

	b := &Testbed{observers: map[string]*observer{}}
	var err error
	if name := os.Getenv(LabEnv); name != "" {
		b.ClusterPair, err = framework.Attach(ctx, name, o.Progress)
	} else {
		b.ClusterPair, err = framework.Start(ctx, o)
	}
	if err != nil {
		return nil, err
	}
	if err := b.prepare(ctx); err != nil {
		return nil, errors.Join(err, b.Down(context.WithoutCancel(ctx)))
	}

	return b, nil
}

func (b *Testbed) prepare(ctx context.Context) (err error) {
	config := b.Lab.Cluster(Home).Config()
	if b.Transfers, err = peeringclient.NewVolumeTransfers(config); err != nil {
		return err
	}
	if b.Migrations, err = peeringclient.NewMigrations(config); err != nil {
		return err
	}

	for _, cluster := range []string{Home, Peer} {
		o, err := observe(ctx, b.Lab, cluster, b.Kube(cluster))
		if err != nil {
			return err
		}
		b.observers[cluster] = o
	}

	if err := b.Lab.RealNodes().LoadDatabaseImage(ctx); err != nil {
		return err
	}
	return b.SetRehearsed(ctx, true)
}

// Down tears down the clusters, unless LabEnv names them.
func (b *Testbed) Down(ctx context.Context) error {
	for _, o := range b.observers {
		o.stop()
	}
	return b.ClusterPair.Down(ctx)
}

// Kube returns an administrator's client for a cluster. It bypasses the cluster's Link.
func (b *Testbed) Kube(cluster string) kubernetes.Interface {
	if cluster == Home {
		return b.Home
	}
	return b.Provider
}

// SetRehearsed sets or removes the annotation that a rehearsal leaves on the default class.
func (b *Testbed) SetRehearsed(ctx context.Context, rehearsed bool) error {
	value := "null"
	if rehearsed {
		value = `"` + lab.StorageDriver + `"`
	}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, v1alpha1.AnnotationRehearsed, value)
	_, err := b.Home.StorageV1().StorageClasses().Patch(ctx, lab.ClassDisk, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

// RunCLI runs the CLI against a cluster and returns its output, which an error includes.
func (b *Testbed) RunCLI(ctx context.Context, timeout time.Duration, cluster string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := b.Spillway(ctx, slices.Concat(args, []string{"--context", cluster})...)
	if err != nil {
		err = fmt.Errorf("spillway %s: %w\n%s", strings.Join(args, " "), errors.Join(err, ctx.Err()), out)
	}
	return out, err
}

// TransfersOf returns the VolumeTransfers of a namespace, oldest first.
func (b *Testbed) TransfersOf(ctx context.Context, namespace string) ([]v1alpha1.VolumeTransfer, error) {
	list, err := b.Transfers.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list VolumeTransfers: %w", err)
	}
	found := slices.DeleteFunc(list.Items, func(t v1alpha1.VolumeTransfer) bool { return t.Spec.Namespace != namespace })
	slices.SortStableFunc(found, func(a, b v1alpha1.VolumeTransfer) int {
		return a.CreationTimestamp.Compare(b.CreationTimestamp.Time)
	})
	return found, nil
}
