//go:build linux

package lab

import (
	"bytes"
	"embed"
	"fmt"
	"os"
)

// Annotations that control how the containers of a simulated pod behave.
const (
	// StartAfterAnnotation keeps a bound pod Pending for that long, such as 3s. Without it the containers start at once.
	StartAfterAnnotation = "lab.spillway.dev/start-after"
	// RunForAnnotation terminates the containers that long after they start, such as 3s. Without it they run forever,
	// except that a Job's containers exit immediately.
	RunForAnnotation = "lab.spillway.dev/run-for"
	// ExitCodeAnnotation is their exit code. The default is 0.
	ExitCodeAnnotation = "lab.spillway.dev/exit-code"
	// IgnoreSIGTERMAnnotation, with any value, keeps a deleted pod's containers running until the grace period expires.
	IgnoreSIGTERMAnnotation = "lab.spillway.dev/ignore-sigterm"
)

// stages are kwok's default stages (kustomize/stage in its module), with four changes: the lab-* stages, two
// conditions that leave pods to those stages, one that avoids a redundant second delete of each pod, and the delay of
// pod-ready. kwok does nothing without stages.
//
//go:embed stages/*.yaml
var stages embed.FS

// kwokOptions sets a kubelet's Lease duration, and enough workers (the default is 4) that kwok is never a benchmark's
// bottleneck.
const kwokOptions = `apiVersion: config.kwok.x-k8s.io/v1alpha1
kind: KwokConfiguration
options:
  nodeLeaseDurationSeconds: 40
  nodeLeaseParallelism: 8
  nodePlayStageParallelism: 8
  podPlayStageParallelism: 16
  podsOnNodeSyncParallelism: 4
`

func (l layout) writeKwokConfig() error {
	var b bytes.Buffer
	b.WriteString(kwokOptions)
	entries, err := stages.ReadDir("stages")
	if err != nil {
		return fmt.Errorf("read the stages for kwok: %w", err)
	}

	for _, e := range entries {
		data, err := stages.ReadFile("stages/" + e.Name())
		if err != nil {
			return fmt.Errorf("read the stages for kwok: %w", err)
		}
		b.WriteString("---\n")
		b.Write(data)
	}

	config := b.String()
	if l.cloud {
		config = withVPCAddresses(config)
	}
	return os.WriteFile(l.file("kwok.yaml"), []byte(config), 0o600)
}
