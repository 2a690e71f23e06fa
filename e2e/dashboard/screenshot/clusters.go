//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/dashboard"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
	"github.com/spillway-dev/spillway/e2e/transfers/testbed"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// edge is the second peer, to which the database moves.
	edge = "edge"
	// notSimulated is a node selector requirement that real and virtual nodes meet.
	notSimulated = "{key: lab.spillway.dev/simulated, operator: DoesNotExist}"
	// databaseSize and the Migration's bandwidthLimit make the transfer last about four minutes.
	databaseSize = 480 << 20
)

// clusters have one real node each, for Spillway, the tunnel and the database.
func clusters() []lab.ClusterOptions {
	nodes := func(pool string, count int, cpu, memory string) lab.NodeGroup {
		return lab.NodeGroup{Prefix: pool, Count: count, Labels: map[string]string{"pool": pool},
			Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse(memory)}}
	}
	gpus := nodes("gpu", 2, "32", "256Gi")
	gpus.Capacity["nvidia.com/gpu"] = resource.MustParse("4")
	return []lab.ClusterOptions{
		{Name: dashboard.Home, Real: 1, Storage: true, Simulated: []lab.NodeGroup{nodes("worker", 5, "32", "128Gi")}},
		{Name: dashboard.Cloud, Real: 1, Simulated: []lab.NodeGroup{nodes("spot", 8, "32", "128Gi"), gpus}},
		{Name: edge, Real: 1, Storage: true},
	}
}

func (s *session) install(ctx context.Context) error {
	realNodes := []any{map[string]any{"key": "lab.spillway.dev/simulated", "operator": "DoesNotExist"}}
	return s.StartSpillway(ctx, lab.SpillwayOptions{InCluster: true, Agents: true, Values: map[string]any{
		"services":   map[string]any{"enabled": true},
		"controller": map[string]any{"replicas": 1, "nodeExpressions": realNodes},
		"node":       map[string]any{"nodeExpressions": realNodes},
	}})
}

func (s *session) peer(ctx context.Context) error {
	for _, flags := range []string{
		"--remote-context cloud --services shop --pool spot:pool=spot --pool-up-to spot:cpu=400,memory=1600Gi " +
			"--pool-node-size spot:cpu=32,memory=128Gi --pool gpu:pool=gpu",
		"--remote-context edge",
	} {
		if _, err := s.Spillway(ctx, strings.Fields("peer --timeout "+dashboard.Timeout.String()+" "+flags)...); err != nil {
			return err
		}
	}

	return errors.Join(
		s.PatchPeering(ctx, dashboard.Cloud, `{spec: {borrow: {prices: {currency: USD, cpuHour: "0.021", gibHour: "0.003", gpuHour: "1.85"}}}}`),
		s.PatchPeering(ctx, edge, `{spec: {borrow: {prices: {currency: USD, cpuHour: "0.03", gibHour: "0.004"}}}}`),
	)
}

// database is a StatefulSet with a PVC. Its argument is the image.
const database = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {namespace: shop, name: orders-db}
spec:
  selector: {matchLabels: {app: orders-db}}
  template:
    metadata: {labels: {app: orders-db}}
    spec:
      affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [` + notSimulated + `]}]}}}
      containers:
        - {name: app, image: %q, imagePullPolicy: Never, args: [sleep], resources: {requests: {cpu: 500m, memory: 2Gi}},
           volumeMounts: [{name: data, mountPath: /data}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}`

// offloadAlways is a policy for the pods of an app. Its arguments are the namespace and the app.
const offloadAlways = `
apiVersion: spillway.dev/v1alpha1
kind: OffloadPolicy
metadata: {namespace: %s, name: %[2]s}
spec: {podSelector: {matchLabels: {app: %[2]s}}, when: Always, peers: [{name: cloud}]}`

const migrations = `
apiVersion: spillway.dev/v1alpha1
kind: Migration
metadata: {namespace: shop, name: checkout-to-cloud}
spec:
  workloads: {names: [{kind: Deployment, name: checkout}]}
  to: {peer: cloud}
  steps: [10, 50, 100]
  gate: {soak: 1m}
---
apiVersion: spillway.dev/v1alpha1
kind: Migration
metadata: {namespace: shop, name: orders-db-to-edge}
spec:
  workloads: {names: [{kind: StatefulSet, name: orders-db}]}
  to: {peer: edge}
  volumes: {bandwidthLimit: 2Mi}`

// deploy starts the workloads. They leave 60 of home's simulated CPUs free.
func (s *session) deploy(ctx context.Context) error {
	err := s.Apply(ctx, dashboard.Home, dashboard.Namespace("shop"), dashboard.Namespace("batch"), dashboard.Namespace("ml"),
		dashboard.BurstPolicy("shop", "web", 2*time.Second), dashboard.BurstPolicy("batch", "reports", 2*time.Second),
		fmt.Sprintf(offloadAlways, "ml", "inference"), fmt.Sprintf(database, realnode.AppImage),
		dashboard.Deployment("shop", "web", 20, "cpu: 2, memory: 4Gi"),
		dashboard.Deployment("shop", "checkout", 10, "cpu: 2, memory: 6Gi"),
		dashboard.Deployment("shop", "catalog", 8, "cpu: 2, memory: 8Gi"), dashboard.ExportedService("shop", "catalog"),
		dashboard.Deployment("batch", "reports", 6, "cpu: 4, memory: 16Gi"))
	if err != nil {
		return err
	}

	err = s.Apply(ctx, dashboard.Cloud, dashboard.Namespace("shop"),
		dashboard.Deployment("shop", "search", 3, "cpu: 4, memory: 8Gi"), dashboard.ExportedService("shop", "search"))
	if err != nil {
		return err
	}
	if err := s.fillDatabase(ctx); err != nil {
		return err
	}

	err = s.Apply(ctx, dashboard.Home, dashboard.Deployment("ml", "inference", 6, "cpu: 6, memory: 48Gi, nvidia.com/gpu: 1"))
	if err != nil {
		return err
	}
	return s.browser.WaitFor(ctx, dashboard.WorkloadRow("ml/Deployment/inference"), "6/6")
}

// fillDatabase writes data to the database's volume, and allows its transfer.
func (s *session) fillDatabase(ctx context.Context) error {
	home := s.Clusters[dashboard.Home].Kube
	var proc string
	err := framework.PollUntil(ctx, dashboard.Timeout, func(ctx context.Context) error {
		pod, err := home.CoreV1().Pods("shop").Get(ctx, "orders-db-0", metav1.GetOptions{})
		if err == nil {
			proc, err = s.Lab.RealNodes().ProcDir(pod)
		}
		return err
	})
	if err != nil {
		return err
	}

	if err := testbed.WriteRandom(filepath.Join(proc, "root", "data", "orders"), databaseSize); err != nil {
		return err
	}

	_, err = home.StorageV1().StorageClasses().Patch(ctx, lab.ClassDisk, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationRehearsed, lab.StorageDriver), metav1.PatchOptions{})
	return err
}

// burst scales the Deployment web beyond home's capacity, and part of the way back.
func (s *session) burst(ctx context.Context) error {
	const interval = 6 * time.Second // shapes the chart
	for _, replicas := range []int{20, 26, 34, 48, 66, 88, 106, 116, 120, 114, 102, 88, 76, 68} {
		if err := s.Scale(ctx, "shop", "web", replicas); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}
	}

	if err := s.Scale(ctx, "batch", "reports", 10); err != nil {
		return err
	}

	return errors.Join(s.browser.WaitFor(ctx, dashboard.WorkloadRow("shop/Deployment/web"), "68/68"),
		s.browser.WaitFor(ctx, dashboard.WorkloadRow("batch/Deployment/reports"), "10/10"))
}
