//go:build linux

package soak

import (
	"context"
	"encoding/json"
	"fmt"
	"path"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
)

type resource struct{ apiVersion, kind, plural string }

var (
	secrets      = resource{"v1", "Secret", "secrets"}
	pods         = resource{"v1", "Pod", "pods"}
	deployments  = resource{"apps/v1", "Deployment", "deployments"}
	statefulSets = resource{"apps/v1", "StatefulSet", "statefulsets"}
	jobs         = resource{"batch/v1", "Job", "jobs"}
	budgets      = resource{"policy/v1", "PodDisruptionBudget", "poddisruptionbudgets"}
	policies     = resource{"spillway.dev/v1alpha1", "OffloadPolicy", "offloadpolicies"}
	migrations   = resource{"spillway.dev/v1alpha1", "Migration", "migrations"}
)

// namespace is a client for one namespace at home. It sends YAML, which suits each release under test.
type namespace struct {
	round *round
	kube  kubernetes.Interface
	name  string
}

func (r *round) newNamespace(suffix string) namespace {
	return namespace{round: r, kube: r.clusters[home].Kube, name: fmt.Sprintf("%s%d-%s", namespacePrefix, r.seed, suffix)}
}

func (r *round) tearDown() error {
	return inParallel(r.namespaces(), func(name string) error {
		return ignoreNotFound(r.clusters[home].Kube.CoreV1().Namespaces().Delete(r.ctx, name, metav1.DeleteOptions{}))
	})
}

func (n namespace) create() error {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: n.name}}
	_, err := n.kube.CoreV1().Namespaces().Create(n.round.ctx, ns, metav1.CreateOptions{})
	return err
}

func (n namespace) record(format string, args ...any) { n.round.record(n.name, format, args...) }

func (n namespace) client() rest.Interface { return n.kube.Discovery().RESTClient() }

func (n namespace) path(r resource, name string) string {
	root := "/apis"
	if r.apiVersion == "v1" {
		root = "/api"
	}
	return path.Join(root, r.apiVersion, "namespaces", n.name, r.plural, name)
}

// apply creates or updates an object. fields is its YAML, without the type and the metadata.
func (n namespace) apply(r resource, name, fields string) error {
	body := fmt.Appendf(nil, "apiVersion: %s\nkind: %s\nmetadata: {name: %s}\n%s", r.apiVersion, r.kind, name, fields)
	request := n.client().Patch(types.ApplyPatchType).AbsPath(n.path(r, name)).Param("fieldManager", "soak").Param("force", "true")
	if err := request.Body(body).Do(n.round.ctx).Error(); err != nil {
		return fmt.Errorf("apply %s %s/%s: %w", r.kind, n.name, name, err)
	}
	return nil
}

func (n namespace) delete(r resource, name string) error {
	return ignoreNotFound(n.client().Delete().AbsPath(n.path(r, name)).Do(n.round.ctx).Error())
}

func (n namespace) awaitCondition(r resource, name, condition string) error {
	return framework.PollUntil(n.round.ctx, stallTimeout, func(ctx context.Context) error {
		data, err := n.client().Get().AbsPath(n.path(r, name)).SetHeader("Accept", "application/json").DoRaw(ctx)
		if err != nil {
			return err
		}

		var object struct {
			Status struct{ Conditions []metav1.Condition }
		}
		if err := json.Unmarshal(data, &object); err != nil {
			return err
		}

		if !meta.IsStatusConditionTrue(object.Status.Conditions, condition) {
			return fmt.Errorf("%s %s/%s is not %s: %v", r.kind, n.name, name, condition, object.Status.Conditions)
		}
		return nil
	})
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
