//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const (
	// Karpenter is the component that ClusterOptions.Karpenter starts, for Component, Kill and Restart.
	Karpenter = "karpenter"

	karpenterModule = "sigs.k8s.io/karpenter"
	// karpenterPackage is Karpenter with a cloud provider that only creates Node objects.
	karpenterPackage = karpenterModule + "/kwok"
)

// defaultNodePool sets simulatedLabel, so that the cluster's kwok simulates the kubelets of its nodes.
const defaultNodePool = `apiVersion: karpenter.kwok.sh/v1alpha1
kind: KWOKNodeClass
metadata: {name: default}
---
apiVersion: karpenter.sh/v1
kind: NodePool
metadata: {name: default}
spec:
  limits: {cpu: 1000}
  disruption: {consolidationPolicy: WhenEmptyOrUnderutilized, consolidateAfter: 5s, budgets: [{nodes: 100%}]}
  template:
    metadata: {labels: {` + simulatedLabel + `: "true"}}
    spec:
      nodeClassRef: {group: karpenter.kwok.sh, kind: KWOKNodeClass, name: default}
      requirements:
        - {key: kubernetes.io/os, operator: In, values: [linux]}
        - {key: kubernetes.io/arch, operator: In, values: [` + runtime.GOARCH + `]}
        - {key: karpenter.sh/capacity-type, operator: In, values: [on-demand]}
`

// NodePools is the resource of Karpenter's NodePools. A cluster with Karpenter has one, named default.
func NodePools() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "karpenter.sh", Version: "v1", Resource: "nodepools"}
}

// startKarpenter installs and starts Karpenter, and waits until the default NodePool is ready.
func (c *Cluster) startKarpenter(ctx context.Context) error {
	if !c.opts.Karpenter {
		return nil
	}

	crds, err := karpenterCRDs(ctx)
	if err != nil {
		return fmt.Errorf("read Karpenter's CRDs: %w", err)
	}

	a, err := newApplier(c.Config())
	if err != nil {
		return err
	}
	if err := a.apply(ctx, crds); err != nil {
		return err
	}
	if err := a.waitEstablished(ctx); err != nil {
		return err
	}

	applyCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	err = poll(applyCtx, 100*time.Millisecond, func(ctx context.Context) (bool, error) { // discovery lags behind the CRDs
		err := c.Apply(ctx, []byte(defaultNodePool))
		return err == nil, err
	})
	if err != nil {
		return err
	}
	if err := c.startKarpenterProcess(); err != nil {
		return err
	}

	err = c.waitFor(ctx, Karpenter, func(ctx context.Context) error {
		return poll(ctx, 100*time.Millisecond, func(ctx context.Context) (bool, error) {
			pool, err := a.client.Resource(NodePools()).Get(ctx, "default", metav1.GetOptions{})
			return err == nil && hasCondition(pool, "Ready"), err
		})
	})
	if err != nil {
		return fmt.Errorf("wait for Karpenter in cluster %s: %w", c.Name(), err)
	}

	c.lab.progress("cluster %s: Karpenter ready", c.Name())
	return nil
}

func (c *Cluster) startKarpenterProcess() error {
	if err := c.writeUserKubeconfig(Karpenter, subject{name: Karpenter, groups: []string{adminGroup}}); err != nil {
		return err
	}

	args := []string{"--disable-leader-election", "--metrics-port=0", "--health-probe-port=0"}
	if len(c.opts.InstanceTypes) > 0 {
		path := c.layout.file("instance-types.json")
		if err := writeInstanceTypes(path, c.opts.InstanceTypes); err != nil {
			return fmt.Errorf("write Karpenter's instance types: %w", err)
		}
		args = append(args, "--instance-types-file-path="+path)
	}
	return c.start(Karpenter, args, "KUBECONFIG="+c.layout.kubeconfig(Karpenter))
}

// writeInstanceTypes writes instance types in one zone, priced by their CPUs. Spot nodes cost half.
func writeInstanceTypes(path string, capacities map[string]corev1.ResourceList) error {
	offering := func(capacityType string, price float64) map[string]any {
		return map[string]any{"Price": price, "Requirements": []corev1.NodeSelectorRequirement{
			{Key: "karpenter.sh/capacity-type", Operator: corev1.NodeSelectorOpIn, Values: []string{capacityType}},
			{Key: corev1.LabelTopologyZone, Operator: corev1.NodeSelectorOpIn, Values: []string{"test-zone-a"}},
		}}
	}

	var types []map[string]any
	for name, capacity := range capacities {
		price := capacity.Cpu().AsApproximateFloat64()
		types = append(types, map[string]any{
			"name": name, "architecture": runtime.GOARCH, "operatingSystems": []string{"linux"}, "resources": capacity,
			"offerings": []map[string]any{offering("on-demand", price), offering("spot", price/2)},
		})
	}

	data, err := json.Marshal(types)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}

// karpenterCRDs reads the CRDs from the version of Karpenter's module that the lab builds.
func karpenterCRDs(ctx context.Context) ([]byte, error) {
	m, err := findProgram(Karpenter)
	if err != nil {
		return nil, err
	}

	c, err := openCache(ctx, m, io.Discard)
	if err != nil {
		return nil, err
	}

	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", karpenterModule)
	cmd.Dir = c.path("module")
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("download %s: %w\n%s", karpenterModule, err, out)
	}

	var source struct{ Dir string }
	if err := json.Unmarshal(out, &source); err != nil {
		return nil, err
	}

	files, err := filepath.Glob(filepath.Join(source.Dir, "*", "apis", "crds", "*.yaml"))
	if err != nil {
		return nil, err
	}

	var documents []byte
	for _, file := range files {
		crd, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		documents = fmt.Appendf(documents, "\n---\n%s", crd)
	}
	return documents, nil
}
