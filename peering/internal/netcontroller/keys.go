package netcontroller

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// keyManager maintains the Secrets with the tunnel keys, and annotates the agents' namespace with the nodes that may
// read the gateway keys.
type keyManager struct {
	cfg       *Config
	secrets   map[string]*informer.Cache[*corev1.Secret] // one single-object cache per Secret name
	namespace *informer.Cache[*corev1.Namespace]         // the agents' namespace

	versions   string   // resource versions that publicKeys was derived from; worker only
	publicKeys []string // worker only
	lastPatch  string   // namespace version and body of the last patch; worker only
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

// cached returns the data of the Secrets and their concatenated resource versions.
func (k *keyManager) cached() (have network.Secrets, versions string) {
	have = network.Secrets{}
	for _, name := range []string{v1alpha1.TunnelSecret, v1alpha1.GatewaySecret} {
		if secret, ok := k.secrets[name].Get(v1alpha1.SystemNamespace, name); ok {
			have[name] = secret.Data
			versions += secret.ResourceVersion
		}
		versions += "/"
	}
	return have, versions
}

// ensure returns the base64 public keys of the gateway slots. If keys are missing it creates them and returns nil; the
// watch then triggers another reconcile.
func (k *keyManager) ensure(ctx context.Context) ([]string, error) {
	have, versions := k.cached()
	if versions == k.versions && k.publicKeys != nil {
		return k.publicKeys, nil
	}
	missing, public, err := network.CompleteKeys(have)
	if err != nil {
		return nil, err
	}
	for name, keys := range missing {
		if err := k.addKeys(ctx, name, keys); err != nil {
			return nil, err
		}
	}
	if len(missing) > 0 {
		return nil, nil
	}
	k.versions, k.publicKeys = versions, public
	return public, nil
}

// addKeys adds keys to a Secret, creating it if needed. It never replaces a key.
func (k *keyManager) addKeys(ctx context.Context, name string, keys map[string][]byte) error {
	secrets := k.cfg.Client.CoreV1().Secrets(v1alpha1.SystemNamespace)
	have, exists := k.secrets[name].Get(v1alpha1.SystemNamespace, name)
	if !exists {
		_, err := secrets.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: v1alpha1.SystemNamespace}, Data: keys,
		}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
		if err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("create Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
		}
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": have.ResourceVersion}, "data": keys})
	if err != nil {
		return err
	}
	_, err = secrets.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil && !apierrors.IsConflict(err) {
		return fmt.Errorf("add keys to Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	return nil
}

// publishGateways annotates the agents' namespace with the nodes that may read the gateway keys, unless it is up to
// date.
func (k *keyManager) publishGateways(ctx context.Context, gateways []*corev1.Node) error {
	namespace, ok := k.namespace.Get("", v1alpha1.AgentNamespace)
	if !ok {
		return nil // no agents are installed
	}
	have, _ := k.cached()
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
