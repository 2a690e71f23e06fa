//go:build linux

package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gitOpsManager is the field manager of the tool that applies the files.
const gitOpsManager = "kustomize-controller"

// TestPeerFromFiles peers two consumers with server-side apply alone, as Argo CD and Flux do.
func TestPeerFromFiles(t *testing.T) {
	s, other := newScenarios(t)
	t.Cleanup(func() { removePeerings(s, other) })
	providerFile := s.providerFile()
	text := s.inviteFromFile(providerFile)
	files := s.consumerFiles(text)
	otherFiles := other.consumerFiles(other.inviteFromFile(other.providerFile()))
	s.must(s.checkConsumerClean(s.ctx)) // --dry-run has written nothing

	s.apply(s.consumer, files[0])
	s.awaitReason(s.consumer, cloud, v1alpha1.ConditionAuthenticated, v1alpha1.ReasonCredentialMissing)
	other.apply(other.consumer, otherFiles[1])
	s.apply(s.consumer, files[1])
	other.apply(other.consumer, otherFiles[0])
	s.step("both orders give the same state", func(s *scenario) { other.withT(s.T).awaitState(s.awaitSettled()) })

	namespace := s.createNamespace()
	s.expectNewPodRuns(namespace)
	s.requestRotation() // its writes must leave the files' fields alone too
	name := s.awaitAccess()
	s.run("applying again changes nothing", func(s *scenario) {
		s.expectApplyIsNoOp(s.provider, providerFile)
		s.expectApplyIsNoOp(s.consumer, files...)
	})
	for description, change := range map[string]func(*invitation.Invitation){
		"that was redeemed":       func(*invitation.Invitation) {},
		"that was never redeemed": func(i *invitation.Invitation) { i.ID = "never-redeemed" },
	} {
		s.run("an expired invitation "+description+" does no harm", func(s *scenario) {
			expired := s.reencode(s.reencode(text, change), expire)
			s.apply(s.consumer, withInvitation(files[1], expired))
			s.must(s.consumer.spillwayd.Restart())
			s.expectNewPodRuns(namespace)
			s.awaitPeering(s.consumer, cloud, "it reports the invitation", func(p *v1alpha1.Peering) bool {
				c := p.Status.Credential
				return c != nil && c.Invitation != nil && c.Invitation.ID == s.decode(expired).ID && c.Invitation.State != v1alpha1.InvitationOpen
			})
			if got := s.awaitAccess(); got != name {
				s.Errorf("the credential has changed from %s to %s", name, got)
			}
		})
	}
}

func expire(i *invitation.Invitation) { i.ExpirationTime = time.Now().Add(-time.Minute) }

func withInvitation(secret *unstructured.Unstructured, text string) *unstructured.Unstructured {
	secret = secret.DeepCopy()
	secret.Object["stringData"] = map[string]any{v1alpha1.InvitationSecretKey: text}
	return secret
}

// parse returns the objects of YAML documents, which must have the given kinds, in the order of kinds.
func (s *scenario) parse(documents string, kinds ...string) []*unstructured.Unstructured {
	s.Helper()
	objects := make([]*unstructured.Unstructured, len(kinds))
	for decoder := yaml.NewYAMLOrJSONDecoder(strings.NewReader(documents), 4096); ; {
		object := &unstructured.Unstructured{}
		err := decoder.Decode(object)
		if errors.Is(err, io.EOF) {
			break
		}

		s.must(err)
		i := slices.Index(kinds, object.GetKind())
		if i < 0 || objects[i] != nil {
			s.Fatalf("the output has an unexpected %s", object.GetKind())
		}
		objects[i] = object
	}

	if slices.Contains(objects, nil) {
		s.Fatalf("the output lacks one of %v", kinds)
	}
	return objects
}

// providerFile returns the provider's Peering.
func (s *scenario) providerFile() *unstructured.Unstructured {
	s.Helper()
	return s.parse(s.succeed(s.provider, "", s.inviteArgs("--share", "50%", "--dry-run", "-o", "yaml")...).stdout, "Peering")[0]
}

// consumerFiles returns the consumer's Peering and its Secret.
func (s *scenario) consumerFiles(text string) []*unstructured.Unstructured {
	s.Helper()
	return s.parse(s.succeed(s.consumer, text, joinArgs("--dry-run", "-o", "yaml")...).stdout, "Peering", "Secret")
}

// inviteFromFile applies the provider's Peering, and returns an invitation for it.
func (s *scenario) inviteFromFile(file *unstructured.Unstructured) string {
	s.Helper()
	s.must(checkGone(s.provider.Peerings.Get(s.ctx, s.tenant, metav1.GetOptions{}))) // --dry-run has written nothing
	s.apply(s.provider, file)
	s.awaitReason(s.provider, s.tenant, v1alpha1.ConditionTenantReady, v1alpha1.ReasonNotJoined)
	before := s.providerPeering()
	text := s.invite()

	after := s.providerPeering()
	if diff := cmp.Diff(withoutStatus(before), withoutStatus(after)); diff != "" {
		s.Errorf("spillway invite has changed the Peering (-before +after):\n%s", diff)
	}
	return text
}

func withoutStatus(p *v1alpha1.Peering) string {
	p = p.DeepCopy()
	p.Status = v1alpha1.PeeringStatus{}
	p.ResourceVersion = ""
	p.ManagedFields = slices.DeleteFunc(p.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Subresource != "" })
	return toYAML(p)
}

func (c *cluster) resourceOf(object *unstructured.Unstructured) dynamic.ResourceInterface {
	resource := object.GroupVersionKind().GroupVersion().WithResource(strings.ToLower(object.GetKind()) + "s")
	return c.dynamic.Resource(resource).Namespace(object.GetNamespace())
}

// apply applies objects without force, so that a conflict fails the test.
func (s *scenario) apply(c *cluster, objects ...*unstructured.Unstructured) {
	s.Helper()
	for _, object := range objects {
		data, err := json.Marshal(object.Object)
		s.must(err)
		_, err = c.resourceOf(object).Patch(s.ctx, object.GetName(), types.ApplyPatchType, data, metav1.PatchOptions{FieldManager: gitOpsManager})
		s.must(err)
	}
}

// expectApplyIsNoOp verifies that the objects are as the files say, and that only gitOpsManager owns their fields.
func (s *scenario) expectApplyIsNoOp(c *cluster, objects ...*unstructured.Unstructured) {
	s.Helper()
	for _, object := range objects {
		get := func() *unstructured.Unstructured {
			current, err := c.resourceOf(object).Get(s.ctx, object.GetName(), metav1.GetOptions{})
			s.must(err)
			return current
		}

		for unchanged := false; !unchanged; {
			before := get()
			s.apply(c, object)
			after := get()
			unchanged = before.GetResourceVersion() == after.GetResourceVersion()
			// A controller may have written the status in between.
			if !unchanged && cmp.Equal(before.Object["status"], after.Object["status"]) {
				s.Fatalf("applying %s %s has changed it:\n%s", object.GetKind(), object.GetName(),
					cmp.Diff(before.GetManagedFields(), after.GetManagedFields()))
			}
		}
		s.expectSoleOwner(get())
	}
}

func (s *scenario) expectSoleOwner(object *unstructured.Unstructured) {
	s.Helper()
	owners := map[string][]string{}
	for _, entry := range object.GetManagedFields() {
		var fields map[string]any
		s.must(json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields))
		for _, path := range leafPaths("", fields) {
			owners[path] = append(owners[path], entry.Manager)
		}
	}

	owned := 0
	for path, managers := range owners {
		if slices.Contains(managers, gitOpsManager) {
			owned++
			if len(managers) > 1 {
				s.Errorf("%s of %s %s has the owners %v", path, object.GetKind(), object.GetName(), managers)
			}
		}
	}

	if owned == 0 {
		s.Errorf("%s owns no field of %s %s", gitOpsManager, object.GetKind(), object.GetName())
	}
}

func leafPaths(prefix string, fields map[string]any) (paths []string) {
	if len(fields) == 0 {
		return []string{prefix}
	}
	for name, children := range fields {
		paths = append(paths, leafPaths(prefix+"/"+name, children.(map[string]any))...)
	}
	return paths
}

// state describes a peering without what differs between two peerings: IDs, names, times and secrets.
func (s *scenario) state(ctx context.Context) (inventory, error) {
	local := s.consumerPeering()
	remote := s.providerPeering()
	if local.Status.Credential == nil || local.Status.Credential.Invitation == nil ||
		remote.Status.Tenant == nil || remote.Status.Invitation == nil {
		return nil, fmt.Errorf("the handover is incomplete:\n%s\n%s", toYAML(local.Status), toYAML(remote.Status))
	}

	name := remote.Status.Tenant.RenewalSecretName
	credential, err := s.provider.Kube.CoreV1().Secrets(s.identityNamespace()).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}

	stored := s.credentialSecret().Data
	maps.DeleteFunc(stored, func(_ string, value []byte) bool { return len(value) == 0 })
	state := inventory{
		"invitation":      fmt.Sprint(local.Status.Credential.Invitation.State, " ", remote.Status.Invitation.State),
		"cluster ID":      fmt.Sprint(remote.Spec.ClusterID == s.consumer.id, slices.Sorted(maps.Keys(remote.Annotations))),
		"join time":       fmt.Sprint(remote.Status.Tenant.JoinTime != nil),
		"same credential": fmt.Sprint(local.Status.Credential.Name == name, string(stored[tokenKey]) == string(credential.Data[tokenKey])),
		"stored keys":     fmt.Sprint(slices.Sorted(maps.Keys(stored))),
	}

	for side, p := range map[string]*v1alpha1.Peering{"consumer": local, "provider": remote} {
		for _, c := range p.Status.Conditions {
			state[side+" "+c.Type] = string(c.Status) + " " + c.Reason
		}
	}

	core := corev1.SchemeGroupVersion
	for _, resource := range []schema.GroupVersionResource{
		core.WithResource("secrets"), core.WithResource("serviceaccounts"), core.WithResource("configmaps"),
		rbacv1.SchemeGroupVersion.WithResource("rolebindings"),
	} {
		list, err := s.provider.dynamic.Resource(resource).Namespace(s.identityNamespace()).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		state[resource.Resource] = fmt.Sprint(len(list.Items))
	}

	return state, nil
}

// awaitSettled waits until the consumer has access and the state no longer changes, and returns the state.
func (s *scenario) awaitSettled() (state inventory) {
	s.Helper()
	s.awaitAccess()
	var since time.Time
	framework.Eventually(s, timeout, "the state settles", func(ctx context.Context) error {
		current, err := s.state(ctx)
		if err != nil || !maps.Equal(current, state) {
			state = current
			since = time.Now()
		}
		if err == nil && (time.Since(since) < quietPeriod || state["secrets"] != "1" || state["same credential"] != "true true") {
			err = fmt.Errorf("it is %s", toYAML(state))
		}
		return err
	})

	s.Logf("settled:\n%s", toYAML(state))
	return state
}

func (s *scenario) awaitState(want inventory) {
	s.Helper()
	s.awaitAccess()
	s.eventually("the state is the same", func(ctx context.Context) error {
		got, err := s.state(ctx)
		if diff := cmp.Diff(want, got); err == nil && diff != "" {
			err = fmt.Errorf("it differs (-want +got):\n%s", diff)
		}
		return err
	})
}
