package tenant

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/internal/credentialdelivery"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxCredentialSteps limits the writes of one reconcile. The rest follows when the caches report these writes.
const maxCredentialSteps = 10

// credentialState is what ensureCredentials remembers of a tenant.
type credentialState struct {
	versions    string            // of the cached objects when nothing was left to do
	revoked     bool              // access had ended by then
	annotations map[string]string // of the identity namespace
	created     metav1.Time       // of the identity namespace
	invitation  map[string]string // the data of the invitation's ConfigMap

	lastRemoval, lastCreation time.Time // see credentialInput

	denied     error     // why the next credential of a rotation cannot be created
	invalid    string    // the name of a credential that the API server has rejected
	reviewedAt time.Time // State.lastResync when the current credential was last reviewed
	unpeered   bool      // the consumer has removed its Peering
}

// AccessEnded reports whether a revocation is complete, even if Ensure fails for another reason.
func (s *State) AccessEnded() bool { return s.credentials.revoked }

// ensureCredentials issues, hands over, revokes and deletes a tenant's long-lived credentials. The caches only tell it
// when to run: it decides from live reads, because deleting a credential cannot be undone.
func (t *Tenants) ensureCredentials(ctx context.Context, p *v1alpha1.Peering, want Tenant, state *State, now time.Time) error {
	versions := fmt.Sprint(want.share.Revoked, t.Caches.credentialVersions(want.Namespace()))
	s := &state.credentials
	if versions == s.versions {
		return nil
	}
	s.versions = ""
	s.revoked = s.revoked && want.share.Revoked
	s.lastRemoval = cmp.Or(s.lastRemoval, now)
	s.denied = nil
	for range maxCredentialSteps {
		in, ns, err := t.readCredentials(ctx, p, want)
		if err != nil {
			return err
		}
		s.annotations = ns.Annotations
		s.created = ns.CreationTimestamp
		s.invitation = in.invitation.Data
		in.now = now
		in.lastRemoval = s.lastRemoval
		in.lastCreation = s.lastCreation
		step := planCredentials(in)
		if step.action == actionBind {
			if step.refusal, err = t.Bind(ctx, p, step.request.ClusterID); err != nil || step.refusal == "" {
				return err // the changed Peering is reconciled again
			}
			step.action = actionRefuse
		}
		if step.after > 0 {
			state.requeueAfter = Soonest(state.requeueAfter, step.after)
			return nil
		}
		if step.action == actionNone {
			return t.finishCredentials(ctx, want, s, versions, in.revoked)
		}

		s.recordAttempt(step, now)
		err = t.runCredentialStep(ctx, p, want, in, step)
		switch {
		case err == nil:
			t.recordStep(p, in, step)
		case errors.Is(err, ErrCredentialDenied):
			return t.handleDenial(ctx, in, state, err)
		case !apierrors.IsConflict(err): // a conflict means that the input has changed
			return fmt.Errorf("update the credentials in namespace %s: %w", want.Namespace(), err)
		}
	}
	if want.share.Revoked {
		return errors.New("access is not revoked completely yet")
	}
	return nil
}

// finishCredentials runs when no step is left. It deletes the ServiceAccounts of a revoked tenant, and then records
// versions, so that ensureCredentials reads nothing until an object changes.
func (t *Tenants) finishCredentials(ctx context.Context, want Tenant, s *credentialState, versions string, revoked bool) error {
	if revoked {
		if err := t.deleteAccounts(ctx, want, v1alpha1.TenantAccount, v1alpha1.InvitedAccount); err != nil {
			return err
		}
	}

	s.versions = versions
	s.revoked = revoked
	return nil
}

// runCredentialStep applies a step, after removing the tunnel keys that must not outlive it.
func (t *Tenants) runCredentialStep(ctx context.Context, p *v1alpha1.Peering, want Tenant, in credentialInput, step credentialStep) error {
	if err := t.forgetTunnelKeys(ctx, p, want, step); err != nil {
		return err
	}
	return t.applyCredentialStep(ctx, want, in, step, in.now)
}

// recordAttempt records the time of a removal or creation for planCredentials, whether or not the write succeeds.
func (s *credentialState) recordAttempt(step credentialStep, now time.Time) {
	switch {
	case step.action == actionDelete || step.discard:
		s.lastRemoval = now
	case step.action == actionCreate:
		s.lastCreation = now
	}
}

// credentialVersions returns the resource versions of the cached objects that the credentials of a tenant depend on.
func (c *Caches) credentialVersions(namespace string) []string {
	var out []string
	if ns, ok := c.Namespaces.Get("", namespace); ok {
		out = append(out, ns.Name+"@"+ns.ResourceVersion)
	}

	for _, name := range []string{v1alpha1.InvitationConfigMap, v1alpha1.RotationConfigMap} {
		if cm, ok := c.Requests.Get(namespace, name); ok {
			out = append(out, name+"@"+cm.ResourceVersion)
		}
	}

	for _, secret := range c.credentials.List() {
		if secret.Namespace == namespace {
			out = append(out, secret.Name+"@"+secret.ResourceVersion)
		}
	}

	slices.Sort(out)
	return out
}

func (t *Tenants) readCredentials(ctx context.Context, p *v1alpha1.Peering, want Tenant) (credentialInput, *corev1.Namespace, error) {
	core := t.Client.CoreV1()
	namespace := want.Namespace()
	in := credentialInput{clusterID: p.Spec.ClusterID, revoked: want.share.Revoked, secrets: map[string]*corev1.Secret{}}
	ns, err := core.Namespaces().Get(ctx, namespace, metav1.GetOptions{})
	if err != nil {
		return in, nil, fmt.Errorf("get namespace %s: %w", namespace, err)
	}
	if !want.owns(ns) {
		return in, nil, errForeignNamespace(namespace)
	}

	in.annotations = ns.Annotations
	secrets, err := core.Secrets(namespace).List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelTenant})
	if err != nil {
		return in, nil, fmt.Errorf("list Secrets in namespace %s: %w", namespace, err)
	}

	for i, secret := range secrets.Items {
		if strings.HasPrefix(secret.Name, v1alpha1.RenewalSecret) && secret.DeletionTimestamp == nil {
			in.secrets[secret.Name] = &secrets.Items[i]
		}
	}

	if in.invitation, err = t.getConfigMap(ctx, namespace, v1alpha1.InvitationConfigMap); err == nil {
		in.rotation, err = t.getConfigMap(ctx, namespace, v1alpha1.RotationConfigMap)
	}
	return in, ns, err
}

// getConfigMap returns an empty ConfigMap if the named one does not exist. The same goes for one without the tenant
// label, which the tenant may have created under the admission policies of chart 0.2.
func (t *Tenants) getConfigMap(ctx context.Context, namespace, name string) (*corev1.ConfigMap, error) {
	cm, err := t.Client.CoreV1().ConfigMaps(namespace).Get(ctx, name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err), err == nil && cm.Labels[v1alpha1.LabelTenant] == "":
		return &corev1.ConfigMap{}, nil
	case err != nil:
		return nil, fmt.Errorf("get ConfigMap %s/%s: %w", namespace, name, err)
	}
	return cm, nil
}

func (t *Tenants) applyCredentialStep(ctx context.Context, want Tenant, in credentialInput, step credentialStep, now time.Time) error {
	secrets := t.Client.CoreV1().Secrets(want.Namespace())
	secret := in.secrets[step.secret]
	switch step.action {
	case actionCreate:
		return t.createCredential(ctx, want, step.secret)
	case actionCommit, actionJoin:
		return t.commitCredential(ctx, want, step, now)
	case actionInvalidate:
		return t.invalidateTokens(ctx, want)
	case actionDelete:
		return ignoreNotFound(secrets.Delete(ctx, secret.Name,
			metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(secret.UID))}))
	case actionDisable:
		return patchData(ctx, secrets.Patch, secret,
			map[string][]byte{corev1.ServiceAccountTokenKey: []byte(revokedToken), revokedTokenKey: []byte(in.token(step.secret))})
	case actionEnable:
		return patchData(ctx, secrets.Patch, secret,
			map[string][]byte{corev1.ServiceAccountTokenKey: secret.Data[revokedTokenKey], revokedTokenKey: nil})
	case actionRefuse:
		return t.respond(ctx, in.invitation, credentialdelivery.Response{Refusal: step.refusal})
	case actionEndRotation:
		return patchData(ctx, t.Client.CoreV1().ConfigMaps(want.Namespace()).Patch, in.rotation, nil)
	}

	response, err := step.request.Grant(in.token(step.secret), secret.Name, secret.UID)
	if err != nil {
		return err
	}
	if step.action == actionRedeem {
		return t.respond(ctx, in.invitation, response)
	}
	return t.respond(ctx, in.rotation, response)
}

// createCredential applies the ServiceAccount first, because Kubernetes deletes a token Secret that has none.
func (t *Tenants) createCredential(ctx context.Context, want Tenant, name string) error {
	if err := t.applyAccount(ctx, want, accountRenewal); err != nil {
		return err
	}
	_, err := t.Client.CoreV1().Secrets(want.Namespace()).Apply(ctx, want.credential(name), applyOptions())
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
		return fmt.Errorf("%w, so its administrator must allow that type in namespace %s: %w", ErrCredentialDenied, want.Namespace(), err)
	}
	return err
}

func (t *Tenants) commitCredential(ctx context.Context, want Tenant, step credentialStep, now time.Time) error {
	timestamp := now.UTC().Format(time.RFC3339)
	annotations := map[string]any{v1alpha1.AnnotationCredential: step.secret, v1alpha1.AnnotationCredentialIssueTime: timestamp}
	if step.action == actionJoin {
		annotations[v1alpha1.AnnotationJoinTime] = timestamp
	}

	if step.discard {
		if err := t.deleteAccounts(ctx, want, v1alpha1.TenantAccount); err != nil {
			return err
		}
		annotations[v1alpha1.AnnotationInvalidateTokens] = "true"
	}
	return t.annotateIdentity(ctx, want, annotations)
}

// invalidateTokens recreates the tenant's ServiceAccount. It may exist although commitCredential has deleted it, because
// ensureIdentity applies it.
func (t *Tenants) invalidateTokens(ctx context.Context, want Tenant) error {
	if err := t.deleteAccounts(ctx, want, v1alpha1.TenantAccount); err != nil {
		return err
	}
	if err := t.applyAccount(ctx, want, v1alpha1.TenantAccount); err != nil {
		return err
	}
	return t.annotateIdentity(ctx, want, map[string]any{v1alpha1.AnnotationInvalidateTokens: nil})
}

func (t *Tenants) annotateIdentity(ctx context.Context, want Tenant, annotations map[string]any) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": annotations}})
	if err != nil {
		return err
	}
	_, err = t.Client.CoreV1().Namespaces().Patch(ctx, want.Namespace(), types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}

func (t *Tenants) respond(ctx context.Context, cm *corev1.ConfigMap, response credentialdelivery.Response) error {
	return patchData(ctx, t.Client.CoreV1().ConfigMaps(cm.Namespace).Patch, cm, map[string]string{credentialdelivery.ResponseKey: response.Encode()})
}

// patchData merges data into a ConfigMap or Secret, if that is unchanged since it was read.
func patchData[T metav1.Object](ctx context.Context,
	patch func(context.Context, string, types.PatchType, []byte, metav1.PatchOptions, ...string) (T, error), object T, data any) error {
	body, err := json.Marshal(map[string]any{"metadata": map[string]string{"resourceVersion": object.GetResourceVersion()}, "data": data})
	if err != nil {
		return err
	}
	_, err = patch(ctx, object.GetName(), types.MergePatchType, body, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
