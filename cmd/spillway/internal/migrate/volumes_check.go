package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// requireTransfers fails if the CRDs predate spec.volumes, which the API server would drop from a Migration.
func requireTransfers(ctx context.Context, c *cluster.Cluster) error {
	served, err := c.Get(ctx, "/apis/"+v1alpha1.GroupVersion.String())
	if err != nil {
		return cluster.WrapError(c, "discover API resources", err)
	}

	var list metav1.APIResourceList
	if err := json.Unmarshal(served, &list); err != nil {
		return fmt.Errorf("decode API resources: %w", err)
	}

	isTransfers := func(r metav1.APIResource) bool { return r.Name == v1alpha1.VolumeTransferResource.Resource }
	if !slices.ContainsFunc(list.APIResources, isTransfers) {
		return oldCRDsError(c)
	}
	return nil
}

func oldCRDsError(c *cluster.Cluster) error {
	return console.Problemf("Upgrade it: "+c.Ref().Spillway("upgrade"),
		"%s cannot move volumes: its CRDs are from an older version of Spillway, and would drop spec.volumes", c.Title())
}

// mapOtherClasses maps each class of the selected PVCs to target, unless it has a mapping.
func (s snapshot) mapOtherClasses(target string) error {
	classes := s.selectedClasses()
	mapping := s.migration.Spec.Volumes.StorageClasses
	if len(classes) == 0 {
		return console.Problemf("Use --storage-class FROM="+target+", or omit the flag.",
			"--storage-class %s applies to nothing: the workloads have no PVC with a StorageClass, or you may not list PVCs", target)
	}
	for _, class := range classes {
		mapping[class] = cmp.Or(mapping[class], target)
	}
	return nil
}

// selectedClasses returns the classes of the selected workloads' PVCs, and those that new ordinals would ask for. It does
// not use the preflight check, which skips PVCs for a user who may not list PersistentVolumes.
func (s snapshot) selectedClasses() []string {
	var classes []string
	addClassesOf := func(matches func(pvc string) bool) {
		for i := range s.pvcs {
			if matches(s.pvcs[i].Name) {
				classes = append(classes, volumes.ClassOf(s.pvcs[i]))
			}
		}
	}

	selected := map[v1alpha1.WorkloadName]bool{}
	for _, w := range selectWorkloads(s.migration.Spec.Workloads, s.workloads()) {
		selected[w.WorkloadName] = true
		for _, v := range w.template.Spec.Volumes {
			addClassesOf(func(pvc string) bool {
				return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == pvc
			})
		}
	}

	for _, set := range cluster.Pointers(s.StatefulSets) {
		if !selected[v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: set.Name}] {
			continue
		}

		for _, template := range cluster.Pointers(set.Spec.VolumeClaimTemplates) {
			classes = append(classes, volumes.ClassOf(template))
			addClassesOf(func(pvc string) bool {
				ordinal, found := strings.CutPrefix(pvc, template.Name+"-"+set.Name+"-")
				_, err := strconv.ParseUint(ordinal, 10, 32)
				return found && err == nil
			})
		}
	}

	return slices.DeleteFunc(classes, func(class string) bool { return class == "" })
}

// plannedPVC is the plan for one PVC.
type plannedPVC struct {
	Name         string `json:"name"`
	Pod          string `json:"pod,omitempty"`
	Size         string `json:"size"`
	From         string `json:"from"`
	StorageClass string `json:"storageClass,omitempty"`
	TargetClass  string `json:"targetClass,omitempty"` // empty for the default class of the destination
	AlreadyMoved bool   `json:"there,omitempty"`
	Refusal      string `json:"refusal,omitempty"`
}

func plannedPVCs(plans []migration.PVCPlan) []plannedPVC {
	var out []plannedPVC
	for _, p := range plans {
		out = append(out, plannedPVC{Name: p.Name, Pod: p.Pod, Size: p.Size.String(), From: cmp.Or(p.From, peerings.Home),
			StorageClass: p.StorageClass, TargetClass: p.TargetClass, AlreadyMoved: p.There, Refusal: p.Refusal})
	}
	return out
}

// line describes how p moves to a destination. The reason of a refusal is among those of the Migration.
func (p plannedPVC) line(to string) string {
	text := fmt.Sprintf("  PVC %s (%s, class %s", p.Name, p.Size, console.OrDash(p.StorageClass))
	if p.Pod == "" {
		text += ", no pod"
	}

	target := "class " + p.TargetClass
	if p.TargetClass == "" {
		target = "the default class"
	}

	switch {
	case p.Refusal != "":
		return text + ") is refused"
	case p.AlreadyMoved:
		return text + ") is already at " + to
	}
	return fmt.Sprintf("%s) is copied to %s of %s", text, target, to)
}
