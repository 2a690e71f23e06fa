package netcontroller

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// keyManager maintains the Secrets with the tunnel keys, and annotates the agents' namespace with the nodes that may
// read the gateway keys.
type keyManager struct {
	cfg       *Config
	secrets   map[string]*informer.Cache[*corev1.Secret] // one single-object cache per Secret name
	namespace *informer.Cache[*corev1.Namespace]         // the agents' namespace

	versions   string         // resource versions that public was derived from; worker only
	public     network.Keys   // worker only
	slotSecret *corev1.Secret // the Secret with the private halves of public; worker only
	lastPatch  string         // namespace version and body of the last patch; worker only
}

func newKeyManager(cfg *Config) *keyManager {
	byName := func(name string) func(*metav1.ListOptions) {
		return func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", name).String()
		}
	}

	k := &keyManager{cfg: cfg, secrets: map[string]*informer.Cache[*corev1.Secret]{}}
	for _, name := range []string{v1alpha1.TunnelSecret, v1alpha1.GatewaySecret} {
		k.secrets[name] = informer.New(informer.Options[*corev1.Secret]{
			Name:      "keys in " + name,
			ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Secrets(v1alpha1.SystemNamespace), byName(name)),
			Changed:   func(_, _ *corev1.Secret) { cfg.OnChange() },
		})
	}

	k.namespace = informer.New(informer.Options[*corev1.Namespace]{
		Name:      "namespace of the agents",
		ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Namespaces(), byName(v1alpha1.AgentNamespace)),
		Changed:   func(_, _ *corev1.Namespace) { cfg.OnChange() },
	})
	return k
}

func (k *keyManager) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, c := range k.secrets {
		wg.Go(func() { c.Run(ctx) })
	}
	k.namespace.Run(ctx)
	wg.Wait()
}

func (k *keyManager) hasSynced() bool {
	for _, c := range k.secrets {
		if !c.HasSynced() {
			return false
		}
	}
	return k.namespace.HasSynced()
}

// cached returns the Secrets by name, their data, and their concatenated resource versions.
func (k *keyManager) cached() (secrets map[string]*corev1.Secret, have network.Secrets, versions string) {
	secrets = map[string]*corev1.Secret{}
	have = network.Secrets{}
	for _, name := range []string{v1alpha1.TunnelSecret, v1alpha1.GatewaySecret} {
		if secret, ok := k.secrets[name].Get(v1alpha1.SystemNamespace, name); ok {
			secrets[name] = secret
			have[name] = secret.Data
			versions += secret.ResourceVersion
		}
		versions += "/"
	}

	return secrets, have, versions
}

// ensure returns the public keys of the gateway slots. If keys are missing it creates them and returns none; the watch
// then triggers another reconcile.
func (k *keyManager) ensure(ctx context.Context) (network.Keys, error) {
	secrets, have, versions := k.cached()
	if versions == k.versions && k.public.Current != nil {
		return k.public, nil
	}

	missing, public, err := network.CompleteKeys(have)
	if err != nil {
		return network.Keys{}, err
	}

	for name, keys := range missing {
		if secret := secrets[name]; secret != nil {
			_, err = k.patchSecret(ctx, secret, keys, map[string]string{})
		} else {
			err = k.createSecret(ctx, name, keys)
		}
		if err != nil {
			return network.Keys{}, err
		}
	}

	if len(missing) > 0 {
		return network.Keys{}, nil
	}

	k.versions = versions
	k.slotSecret = secrets[have.SlotSecretName()]
	k.public = network.Keys{Current: public, Next: have.NextPublic(), Version: keyVersion(k.slotSecret)}
	return k.public, nil
}

// keyVersion returns the version of the keys in a Secret. It is the time of their last change in Unix milliseconds, so
// that it also increases if the Secret is deleted or restored before the change.
func keyVersion(secret *corev1.Secret) int64 {
	if version, err := strconv.ParseInt(secret.Annotations[v1alpha1.AnnotationKeyVersion], 10, 64); err == nil && version > 0 {
		return version
	}
	return max(1, secret.CreationTimestamp.UnixMilli())
}

// createSecret creates a Secret with new keys. They also satisfy any request to rotate the keys.
func (k *keyManager) createSecret(ctx context.Context, name string, keys map[string][]byte) error {
	annotations := map[string]string{v1alpha1.AnnotationKeyVersion: strconv.FormatInt(time.Now().UnixMilli(), 10)}
	if request, _ := k.request(); request != "" {
		annotations[v1alpha1.AnnotationRotatedKeys] = request
	}

	_, err := k.cfg.Client.CoreV1().Secrets(v1alpha1.SystemNamespace).Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: v1alpha1.SystemNamespace, Annotations: annotations}, Data: keys,
	}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	return nil
}

// patchSecret merges data and annotations into a Secret, and increases its key version. It does nothing, and returns
// false, if the Secret has changed since it was cached.
func (k *keyManager) patchSecret(ctx context.Context, secret *corev1.Secret, data map[string][]byte,
	annotations map[string]string) (patched bool, err error) {
	annotations[v1alpha1.AnnotationKeyVersion] = strconv.FormatInt(max(time.Now().UnixMilli(), keyVersion(secret)+1), 10)
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": secret.ResourceVersion, "annotations": annotations}, "data": data,
	})
	if err != nil {
		return false, err
	}

	_, err = k.cfg.Client.CoreV1().Secrets(secret.Namespace).Patch(ctx, secret.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsConflict(err) {
		return false, fmt.Errorf("write keys to Secret %s/%s: %w", secret.Namespace, secret.Name, err)
	}
	return err == nil, nil
}

// publishGateways annotates the agents' namespace with the nodes that may read the gateway keys, unless it is up to
// date.
func (k *keyManager) publishGateways(ctx context.Context, gateways []*corev1.Node) error {
	namespace, ok := k.namespace.Get("", v1alpha1.AgentNamespace)
	if !ok {
		return nil // no agents are installed
	}

	_, have, _ := k.cached()
	change := gatewayAnnotationPatch(namespace.Annotations, gateways, have.SlotSecretName())
	if len(change) == 0 {
		return nil
	}

	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": change}})
	if err != nil {
		return err
	}

	patchKey := namespace.ResourceVersion + string(patch)
	if patchKey == k.lastPatch {
		return nil // the cache has not observed the patch yet
	}

	_, err = k.cfg.Client.CoreV1().Namespaces().Patch(ctx, v1alpha1.AgentNamespace, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil {
		return fmt.Errorf("annotate Namespace %s with the gateway nodes: %w", v1alpha1.AgentNamespace, err)
	}

	k.lastPatch = patchKey
	return nil
}

// gatewayAnnotationPatch returns the annotation changes needed to record the gateway nodes and who can read the Secret
// with the gateway keys. A nil value removes an annotation.
func gatewayAnnotationPatch(annotations map[string]string, gateways []*corev1.Node, secret string) map[string]any {
	var names []string
	for _, n := range gateways {
		names = append(names, n.Name)
	}

	change := map[string]any{}
	if value, ok := annotations[v1alpha1.AnnotationGateways]; !ok || value != strings.Join(names, ",") {
		change[v1alpha1.AnnotationGateways] = strings.Join(names, ",")
	}

	value, ok := annotations[v1alpha1.AnnotationKeyReaders]
	switch readableByAll := secret == v1alpha1.TunnelSecret; {
	case readableByAll && value != v1alpha1.KeyReadersNodes:
		change[v1alpha1.AnnotationKeyReaders] = v1alpha1.KeyReadersNodes
	case !readableByAll && ok:
		change[v1alpha1.AnnotationKeyReaders] = nil
	}
	return change
}
