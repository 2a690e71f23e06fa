package install

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"helm.sh/helm/v3/pkg/release"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	labelEnforce    = "pod-security.kubernetes.io/enforce"
	levelRestricted = "restricted"
	keepAnnotation  = "helm.sh/resource-policy" // Helm does not delete objects with this annotation
)

// ensureNamespace creates Spillway's namespace with the restricted Pod Security level. The namespace is not part of the
// chart, because Helm stores the release in it.
func (i *installRun) ensureNamespace(ctx context.Context) (string, error) {
	namespaces := i.home.Kube.CoreV1().Namespaces()
	existing, err := namespaces.Get(ctx, v1alpha1.SystemNamespace, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		i.steps.Changed = true
		_, err = namespaces.Create(ctx, desiredNamespace(), metav1.CreateOptions{FieldManager: ManagerInstall})
		return console.Created, cluster.WrapError(i.home, "create namespace "+v1alpha1.SystemNamespace, err)
	case err != nil:
		return "", cluster.WrapError(i.home, "read namespace "+v1alpha1.SystemNamespace, err)
	case existing.DeletionTimestamp != nil:
		return "", console.Problemf("Wait until it is gone, then run the same command again.",
			"the namespace %s is being deleted", existing.Name)
	}

	patch := namespacePatch(existing)
	if patch == nil {
		return console.Unchanged, nil
	}

	data, err := json.Marshal(patch)
	if err != nil {
		return "", fmt.Errorf("encode namespace %s: %w", existing.Name, err)
	}

	i.steps.Changed = true
	_, err = namespaces.Patch(ctx, existing.Name, types.MergePatchType, data, metav1.PatchOptions{FieldManager: ManagerInstall})
	return console.Updated, cluster.WrapError(i.home, "label namespace "+existing.Name, err)
}

func desiredNamespace() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name:        v1alpha1.SystemNamespace,
		Labels:      map[string]string{labelEnforce: levelRestricted, cluster.LabelManagedBy: cluster.ManagedBy},
		Annotations: map[string]string{keepAnnotation: "keep"},
	}}
}

// namespacePatch returns a merge patch that adds the missing label and annotation, or nil if none is missing. An
// existing Pod Security level is kept; the preflight checks warn about it.
func namespacePatch(existing *corev1.Namespace) map[string]any {
	metadata := map[string]any{}
	if existing.Labels[labelEnforce] == "" {
		metadata["labels"] = map[string]any{labelEnforce: levelRestricted}
	}
	if existing.Annotations[keepAnnotation] == "" {
		metadata["annotations"] = map[string]any{keepAnnotation: "keep"}
	}
	if len(metadata) == 0 {
		return nil
	}

	return map[string]any{"metadata": metadata}
}

// releaseLockTimeout is how long a release may be pending before its writer is presumed dead. Helm never expires this
// lock itself.
const releaseLockTimeout = 10 * time.Minute

// Unlock marks a pending release as failed, so that the next revision can be created. Without force, it fails if the
// release has been pending for less than releaseLockTimeout.
func (h *Helm) Unlock(current *release.Release, force bool) error {
	if current == nil || (!current.Info.Status.IsPending() && current.Info.Status != release.StatusUninstalling) {
		return nil
	}
	if age := h.cluster.Clock.Now().Sub(current.Info.LastDeployed.Time); age < releaseLockTimeout && !force {
		return console.Problemf("Wait for it to finish. If it was interrupted, repeat the command with --force.",
			"another installation is in progress in %s: revision %d has been %s for %s", h.cluster.Title(),
			current.Version, current.Info.Status, age.Round(time.Second))
	}
	current.SetStatus(release.StatusFailed, "interrupted")
	return cluster.WrapError(h.cluster, "mark the interrupted release", h.Config.Releases.Update(current))
}

func equalValues(a, b map[string]any) bool {
	return (len(a) == 0 && len(b) == 0) || reflect.DeepEqual(normalizeValues(a), normalizeValues(b))
}

// normalizeValues round-trips values through JSON, as Helm does when it stores a release.
func normalizeValues(values map[string]any) map[string]any {
	data, err := json.Marshal(values)
	if err != nil {
		return values
	}
	normalized := map[string]any{}
	if json.Unmarshal(data, &normalized) != nil {
		return values
	}
	return normalized
}
