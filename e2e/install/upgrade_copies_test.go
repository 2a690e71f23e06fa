//go:build linux

package install

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestUpgradeRemovesCopies skips from 0.2, which copied a namespace to every peer, to the checkout. The upgrade must
// announce and remove the copies in a peer that no policy names. Services stay while that peer runs other pods, until
// the administrator opts in to the stricter rule.
func TestUpgradeRemovesCopies(t *testing.T) {
	t.Parallel()
	const edge = "edge"
	u := newUpgradeLab(t, lab.SecondRelease(), awayName, edge)
	home := u.clusters[homeName]
	shop := u.createWorkload("shop", awayName)
	blog := u.createWorkload("blog", edge)
	u.check(home.Apply(t.Context(),
		[]byte(`{"apiVersion": "spillway.dev/v1alpha1", "kind": "OffloadPolicy", "metadata": {"name": "secrets", "namespace": "shop"},
		"spec": {"peers": [{"name": "`+awayName+`"}], "reflect": {"secrets": "All"}}}`)))
	service := u.awaitCopies(edge, "shop", "Secret key", "Service web")["Service web"]

	var plan struct {
		ObsoleteCopies []struct{ Peer, Namespace, Kind, Name string }
	}
	out := u.spillway(u.current, "upgrade", "--context", homeName, "--force", "--dry-run", "-o", "json")
	if err := json.Unmarshal([]byte(out), &plan); err != nil || fmt.Sprint(plan.ObsoleteCopies) != "[{edge shop secret key}]" {
		t.Errorf("upgrade --dry-run announces %v (%v):\n%s", plan.ObsoleteCopies, err, out)
	}
	u.upgrade(homeName, u.current, "--force")
	u.awaitCopies(edge, "shop", "Service web")
	u.keepsWorking(shop, "upgraded")
	u.keepsWorking(blog, "upgraded")
	if now := u.awaitCopies(edge, "shop", "Service web")["Service web"]; now != service {
		t.Errorf("the Service in %s was replaced", edge)
	}

	_, err := home.Peerings.Patch(t.Context(), edge, types.MergePatchType,
		[]byte(`{"spec":{"borrow":{"openServices":"Allowed"}}}`), metav1.PatchOptions{})
	u.check(err)
	u.awaitCopies(edge, "shop")
	u.keepsWorking(blog, "strict")
}

// awaitCopies waits until a provider has exactly these Secrets and Services of a namespace, and returns their UIDs.
func (u *upgradeLab) awaitCopies(provider, namespace string, want ...string) (uids map[string]types.UID) {
	u.t.Helper()
	core := u.clusters[provider].Kube.CoreV1()
	ours := metav1.ListOptions{LabelSelector: v1alpha1.LabelOrigin}
	framework.Eventually(u.t, waitTimeout, fmt.Sprintf("%s has %v of %s", provider, want, namespace), func(ctx context.Context) error {
		var has []string
		uids = map[string]types.UID{}
		add := func(kind string, o metav1.ObjectMeta) {
			if o.Annotations[v1alpha1.AnnotationOriginNamespace] == namespace {
				has = append(has, kind+" "+o.Name)
				uids[kind+" "+o.Name] = o.UID
			}
		}

		secrets, err := core.Secrets(metav1.NamespaceAll).List(ctx, ours)
		if err != nil {
			return err
		}

		services, err := core.Services(metav1.NamespaceAll).List(ctx, ours)
		if err != nil {
			return err
		}

		for _, o := range secrets.Items {
			add("Secret", o.ObjectMeta)
		}

		for _, o := range services.Items {
			add("Service", o.ObjectMeta)
		}

		if !slices.Equal(has, want) {
			return fmt.Errorf("got %v", has)
		}
		return nil
	})
	return uids
}
