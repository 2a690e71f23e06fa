package install

import (
	"bytes"
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkTarget rejects a manifest that cannot serve the objects of the cluster.
func (i *installRun) checkTarget(ctx context.Context, manifest string) error {
	if err := i.checkStoredVersions(ctx, manifest); err != nil {
		return err
	}
	return checkAccessSupported(ctx, i.home, manifest, i.steps.Note)
}

// checkAccessSupported rejects a version without invitations, rotation and revocation while a Peering depends on them.
// It warns of tenants whose first credential that version would issue again.
func checkAccessSupported(ctx context.Context, c *cluster.Cluster, manifest string, warn func(format string, args ...any)) error {
	if old, err := predatesInvitations(manifest); err != nil || !old {
		return err
	}

	list, err := c.Peerings.List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return cluster.WrapError(c, "list Peerings", err)
	}

	var obstacles []string
	for _, p := range cluster.Pointers(list.Items) {
		unpeer := c.Ref().Spillway("unpeer", p.Name)
		switch {
		case p.Spec.ClusterID == "":
			obstacles = append(obstacles, fmt.Sprintf("no cluster has joined %s. Wait until one has, or remove it: %s", p.Name, unpeer))
		case p.Spec.IsRevoked():
			obstacles = append(obstacles, fmt.Sprintf("%s is revoked, and that version ignores it. Restore its access with %s, or delete it "+
				"and its data with %s", p.Name, c.Ref().Spillway("revoke", p.Name, "--undo"), unpeer))
		}

		if t := p.Status.Tenant; t != nil && t.RenewalSecretName != v1alpha1.RenewalSecret {
			warn("Warning: the target version can make the first credential of tenant %s valid again. To invalidate it afterwards, "+
				"run `%s`, and then `spillway peer`.", p.Name, c.Ref().Kubectl("-n", t.Namespace, "delete serviceaccount renewal"))
		}

		obstacle, err := credentialObstacle(ctx, c, p)
		if err != nil {
			return err
		}
		if obstacle != "" {
			obstacles = append(obstacles, obstacle)
		}
	}

	if len(obstacles) == 0 {
		return nil
	}

	return console.Problemf("Fix these Peerings, and run the command again.",
		"the target version does not support invitations, rotation or revocation:%s", console.BulletList(obstacles))
}

// credentialObstacle says what to do if p's credential is missing from the only Secret that an older controller reads.
func credentialObstacle(ctx context.Context, c *cluster.Cluster, p *v1alpha1.Peering) (string, error) {
	current := p.Status.Credential
	if p.Spec.Borrow == nil || p.Spec.API == nil {
		return "", nil
	}
	if current == nil || current.Name == "" || current.Name == v1alpha1.RenewalSecret {
		return "", nil
	}

	from := v1alpha1.CredentialSecretPrefix + p.Name
	to := p.Spec.API.SecretName
	received, err := readToken(ctx, c, from)
	if err != nil || len(received) == 0 {
		return "", err
	}

	given, err := readToken(ctx, c, to)
	if err != nil || bytes.Equal(given, received) {
		return "", err
	}

	kubectl := c.Ref().Kubectl("-n", v1alpha1.SystemNamespace)
	return fmt.Sprintf("the credential for %s is in Secret %s, and that version reads only Secret %s. Run `spillway peer` again, or copy it: "+
		`%[4]s get secret %[2]s -o go-template='{"data":{"token":"{{.data.token}}"}}' | %[4]s patch secret %[3]s --patch-file /dev/stdin`,
		p.Name, from, to, kubectl), nil
}

// readToken returns the credential in a Secret, or nil if there is none.
func readToken(ctx context.Context, c *cluster.Cluster, name string) ([]byte, error) {
	secret, err := c.Kube.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, cluster.WrapError(c, "read Secret "+name, err)
	}
	return secret.Data[corev1.ServiceAccountTokenKey], nil
}

// schemaProperties is the part of an OpenAPI schema that names the fields.
type schemaProperties struct {
	Properties map[string]schemaProperties `json:"properties"`
}

// predatesInvitations reports whether the manifest has a CRD for Peerings that lacks spec.share.revoked.
func predatesInvitations(manifest string) (bool, error) {
	objects, err := splitManifest(manifest)
	if err != nil {
		return false, err
	}

	name := v1alpha1.PeeringResource.GroupResource().String()
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct {
					Root schemaProperties `json:"openAPIV3Schema"`
				} `json:"schema"`
			} `json:"versions"`
		} `json:"spec"`
	}

	if err := yaml.Unmarshal([]byte(objects["CustomResourceDefinition "+name]), &crd); err != nil {
		return false, fmt.Errorf("read CustomResourceDefinition %s of the chart: %w", name, err)
	}

	for _, version := range crd.Spec.Versions {
		if _, ok := version.Schema.Root.Properties["spec"].Properties["share"].Properties["revoked"]; ok {
			return false, nil
		}
	}
	return len(crd.Spec.Versions) > 0, nil
}
