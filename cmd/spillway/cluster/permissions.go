package cluster

import (
	"context"
	"sync"

	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Permission is an RBAC permission that a command needs.
type Permission struct {
	Verb, Group, Resource, Namespace string // an empty Namespace means cluster-wide
}

// String formats the permission like "create peerings.spillway.dev" or "get secrets in namespace x".
func (p Permission) String() string {
	if p.Resource == "namespaces" && p.Namespace != "" {
		return p.Verb + " namespace " + p.Namespace
	}

	text := p.Verb + " " + p.Resource
	if p.Group != "" {
		text += "." + p.Group
	}
	if p.Namespace != "" {
		text += " in namespace " + p.Namespace
	}
	return text
}

// PeeringPermissions returns one permission on Peerings for each verb.
func PeeringPermissions(verbs ...string) []Permission {
	var permissions []Permission
	for _, verb := range verbs {
		permissions = append(permissions, Permission{Verb: verb, Group: v1alpha1.GroupName, Resource: v1alpha1.PeeringResource.Resource})
	}
	return permissions
}

// CheckPermissions returns an error that lists the required permissions that the user lacks.
func CheckPermissions(ctx context.Context, c *Cluster, required []Permission) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()

	missing := make([]bool, len(required))
	errs := make([]error, len(required))
	var group sync.WaitGroup
	for i, p := range required {
		group.Go(func() { missing[i], errs[i] = IsDenied(ctx, c, p) })
	}

	group.Wait()
	var names string
	for i, p := range required {
		// if the review is forbidden, the real request reports any missing permission
		if errs[i] != nil && !apierrors.IsForbidden(errs[i]) {
			return WrapError(c, "check your permissions", errs[i])
		}
		if missing[i] {
			names += "\n  - " + p.String()
		}
	}

	if names == "" {
		return nil
	}

	return console.Problemf("Ask an administrator of that cluster for these permissions, or use a context that has them.",
		"you lack permissions in %s: you may not%s", c.Title(), names)
}

// IsDenied reports whether a SelfSubjectAccessReview denies the user p.
func IsDenied(ctx context.Context, c *Cluster, p Permission) (bool, error) {
	review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{
		ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: p.Verb, Group: p.Group, Resource: p.Resource, Namespace: p.Namespace},
	}}
	response, err := c.Kube.AuthorizationV1().SelfSubjectAccessReviews().Create(ctx, review, metav1.CreateOptions{})
	if err != nil {
		return false, err
	}
	return !response.Status.Allowed, nil
}
