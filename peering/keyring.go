package peering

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

// keyring keeps the Secrets with the keys of the tunnel, and says on the namespace of the agents which nodes may have those of gateways.
type keyring struct {
	cfg       *Config
	secrets   map[string]*informer.Cache[*corev1.Secret] // by the name of the one that each has
	namespace *informer.Cache[*corev1.Namespace]         // of the agents

	versions string   // of the Secrets that public was made from; belongs to the worker
	public   []string // belongs to the worker
	told     string   // version of the namespace and the patch that was written to it last; belongs to the worker
}

func newKeyring(cfg *Config, wake func()) *keyring {
	named := func(name string) func(*metav1.ListOptions) {
		return func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", name).String()
		}
	}
	k := &keyring{cfg: cfg, secrets: map[string]*informer.Cache[*corev1.Secret]{}}
	for _, name := range []string{v1alpha1.TunnelSecret, v1alpha1.GatewaySecret} {
		k.secrets[name] = informer.New(informer.Options[*corev1.Secret]{
			Name: "keys in " + name, ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Secrets(v1alpha1.SystemNamespace), named(name)),
			Changed: func(_, _ *corev1.Secret) { wake() },
		})
	}
	k.namespace = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespace of the agents", ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoreV1().Namespaces(), named(v1alpha1.AgentNamespace)),
		Changed: func(_, _ *corev1.Namespace) { wake() },
	})
	return k
}

// run watches until ctx ends.
func (k *keyring) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, c := range k.secrets {
		wg.Go(func() { c.Run(ctx) })
	}
	k.namespace.Run(ctx)
	wg.Wait()
}

func (k *keyring) synced() bool {
	for _, c := range k.secrets {
		if !c.HasSynced() {
			return false
		}
	}
	return k.namespace.HasSynced()
}

// have is what is in the Secrets, and which versions of them it is.
func (k *keyring) have() (have network.Secrets, versions string) {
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

// ensure returns the public keys of the slots, base64, from the Secret that holds their private ones; it makes the Secrets, or what is
// missing in them. Nil while something was only just made: the watches tell.
func (k *keyring) ensure(ctx context.Context) ([]string, error) {
	have, versions := k.have()
	if versions == k.versions && k.public != nil {
		return k.public, nil
	}
	missing, public, err := network.CompleteKeys(have)
	if err != nil {
		return nil, err
	}
	for name, keys := range missing {
		if err := k.write(ctx, name, keys); err != nil {
			return nil, err
		}
	}
	if len(missing) > 0 {
		return nil, nil
	}
	k.versions, k.public = versions, public
	return public, nil
}

// write adds keys to a Secret, which exists or not. Keys that are there are never replaced.
func (k *keyring) write(ctx context.Context, name string, keys map[string][]byte) error {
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
		return fmt.Errorf("complete Secret %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	return nil
}

// tell writes on the namespace of the agents who is to get the keys of the slots, if that is not there yet.
func (k *keyring) tell(ctx context.Context, gateways []*corev1.Node) error {
	namespace, ok := k.namespace.Get("", v1alpha1.AgentNamespace)
	if !ok {
		return nil // no agent is there to ask
	}
	have, _ := k.have()
	change := keyReaders(namespace.Annotations, gateways, have.OfSlots())
	if len(change) == 0 {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": change}})
	if err != nil {
		return err
	}
	told := namespace.ResourceVersion + string(patch)
	if told == k.told {
		return nil // the watch has not said so yet
	}
	_, err = k.cfg.Client.CoreV1().Namespaces().Patch(ctx, v1alpha1.AgentNamespace, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil {
		return fmt.Errorf("write on Namespace %s which nodes are gateways: %w", v1alpha1.AgentNamespace, err)
	}
	k.told = told
	return nil
}

// keyReaders is how annotations have to change to say which nodes are gateways and who can read the Secret with the keys of the slots; nil takes
// one away. Pure.
func keyReaders(now map[string]string, gateways []*corev1.Node, secret string) map[string]any {
	var names []string
	for _, n := range gateways {
		names = append(names, n.Name)
	}
	change := map[string]any{}
	if said, ok := now[v1alpha1.AnnotationGateways]; !ok || said != strings.Join(names, ",") {
		change[v1alpha1.AnnotationGateways] = strings.Join(names, ",")
	}
	said, ok := now[v1alpha1.AnnotationKeyReaders]
	switch everybody := secret == v1alpha1.TunnelSecret; {
	case everybody && said != v1alpha1.KeyReadersNodes:
		change[v1alpha1.AnnotationKeyReaders] = v1alpha1.KeyReadersNodes
	case !everybody && ok:
		change[v1alpha1.AnnotationKeyReaders] = nil
	}
	return change
}
