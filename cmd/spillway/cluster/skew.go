package cluster

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	semver "k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/internal/version"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Controller is what runs spillwayd in c; nil when it is not there, or the user may not see it.
func Controller(ctx context.Context, c *Cluster) *appsv1.Deployment {
	d, err := c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(ctx, ControllerName, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return d
}

// Installed is the version of Spillway that runs in c; empty when it is not there, or the user may not see it.
func Installed(ctx context.Context, c *Cluster) string { return VersionOf(Controller(ctx, c)) }

// VersionOf is the version of a Controller; empty for none.
func VersionOf(d *appsv1.Deployment) string {
	if d == nil {
		return ""
	}
	return d.Labels["app.kubernetes.io/version"]
}

// Skew says what to do when the version in a cluster is more than one minor away from that of this program; else it is empty.
func Skew(installed string, ref KubeconfigRef) string { return skew(installed, version.Version(), ref) }

func skew(installed, own string, ref KubeconfigRef) string {
	there, errThere := semver.ParseSemantic(installed)
	here, errHere := semver.ParseSemantic(own)
	if errThere != nil || errHere != nil || own == "0.0.0-dev" {
		return ""
	}
	apart := int(here.Minor()) - int(there.Minor())
	switch {
	case here.Major() == there.Major() && apart >= -1 && apart <= 1:
		return ""
	case there.LessThan(here):
		return fmt.Sprintf("Spillway %s runs in context %s, and this program is %s: upgrade it one minor version at a time, with %s.",
			installed, ref.Context, own, ref.Spillway("upgrade"))
	}
	return fmt.Sprintf("Spillway %s runs in context %s, and this program is %s: get the newer program.", installed, ref.Context, own)
}
