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

// ControllerDeployment returns the controller's Deployment, or nil if it does not exist or cannot be read.
func ControllerDeployment(ctx context.Context, c *Cluster) *appsv1.Deployment {
	d, err := c.Kube.AppsV1().Deployments(v1alpha1.SystemNamespace).Get(ctx, ControllerName, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return d
}

// InstalledVersion returns the version of Spillway in c, or "" if it is not installed or cannot be read.
func InstalledVersion(ctx context.Context, c *Cluster) string {
	return VersionOf(ControllerDeployment(ctx, c))
}

// VersionOf returns the version of the controller's Deployment, or "" if d is nil.
func VersionOf(d *appsv1.Deployment) string {
	if d == nil {
		return ""
	}
	return d.Labels["app.kubernetes.io/version"]
}

// SkewWarning returns a warning if the installed version is more than one minor version away from the CLI's, and ""
// otherwise.
func SkewWarning(installed string, ref KubeconfigRef) string {
	return skewWarning(installed, version.Version(), ref)
}

func skewWarning(installed, cli string, ref KubeconfigRef) string {
	server, serverErr := semver.ParseSemantic(installed)
	client, clientErr := semver.ParseSemantic(cli)
	if serverErr != nil || clientErr != nil || cli == "0.0.0-dev" {
		return ""
	}

	minorDiff := int(client.Minor()) - int(server.Minor())
	switch {
	case client.Major() == server.Major() && minorDiff >= -1 && minorDiff <= 1:
		return ""
	case server.LessThan(client):
		return fmt.Sprintf("Spillway %s runs in context %s, and this CLI is %s: upgrade it one minor version at a time, with %s.",
			installed, ref.Context, cli, ref.Spillway("upgrade"))
	}
	return fmt.Sprintf("Spillway %s runs in context %s, and this CLI is %s: upgrade the CLI.", installed, ref.Context, cli)
}
