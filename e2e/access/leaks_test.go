//go:build linux

package access

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Keys of the Secret in which a consumer's controller keeps what it has received.
	tokenKey         = "token"
	previousTokenKey = "previous-token"
	invitationKeyKey = "invitation-key"
	rotationKeyKey   = "rotation-key"

	// suffixLength is how much of a secret the detector searches for. The end of a token is its signature, and that of
	// an invitation its checksum.
	suffixLength = 32
)

// leakDetector collects all secrets, and all text that must not contain one. It is safe for concurrent use.
type leakDetector struct {
	watches sync.WaitGroup

	mu      sync.Mutex
	secrets map[string]string // guarded by mu; descriptions by suffix
	texts   map[string][]byte // guarded by mu; by origin
}

func newLeakDetector() *leakDetector {
	return &leakDetector{secrets: map[string]string{}, texts: map[string][]byte{}}
}

func (d *leakDetector) addSecret(description, secret string) {
	secret = strings.TrimSpace(secret)
	if len(secret) < suffixLength { // absent, or a placeholder
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	raw := []byte(secret)
	for _, encoded := range []string{secret, base64.RawStdEncoding.EncodeToString(raw), hex.EncodeToString(raw)} {
		suffix := encoded[len(encoded)-suffixLength:]
		d.secrets[suffix] = cmp.Or(d.secrets[suffix], description)
	}
}

func (d *leakDetector) addText(origin string, text []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.texts[origin] = append(append(d.texts[origin], text...), '\n')
}

// watch records every version of the cluster's Peerings, Events, ConfigMaps and credentials, until ctx is done.
func (d *leakDetector) watch(ctx context.Context, c *cluster) error {
	core := corev1.SchemeGroupVersion
	for _, resource := range []schema.GroupVersionResource{
		v1alpha1.PeeringResource, core.WithResource("events"), core.WithResource("configmaps"), core.WithResource("secrets"),
	} {
		informer := dynamicinformer.NewFilteredDynamicInformer(c.dynamic, resource, metav1.NamespaceAll, 0, nil, nil).Informer()
		record := func(object any) { d.record(c, object.(*unstructured.Unstructured)) }
		if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc: record, UpdateFunc: func(_, object any) { record(object) },
		}); err != nil {
			return err
		}

		d.watches.Go(func() { informer.RunWithContext(ctx) })
		if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
			return ctx.Err()
		}
	}

	return nil
}

func (d *leakDetector) record(c *cluster, object *unstructured.Unstructured) {
	if object.GetKind() != "Secret" {
		text, _ := object.MarshalJSON() // it was decoded from JSON
		d.addText(fmt.Sprintf("the %ss of %s", object.GetKind(), c.Name()), text)
		return
	}
	for _, key := range []string{tokenKey, previousTokenKey, invitationKeyKey, rotationKeyKey} {
		encoded, _, _ := unstructured.NestedString(object.Object, "data", key)
		value, _ := base64.StdEncoding.DecodeString(encoded)
		d.addSecret(fmt.Sprintf("the %s of Secret %s/%s", key, object.GetNamespace(), object.GetName()), string(value))
	}
}

// check returns an error if a secret is in the recorded texts, or in a log of spillwayd.
func (d *leakDetector) check(clusters []*cluster) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	var errs []error
	for _, c := range clusters {
		text, err := os.ReadFile(c.spillwayd.Log())
		d.texts["the log of spillwayd in "+c.Name()] = text
		errs = append(errs, err)
	}

	for origin, text := range d.texts {
		for suffix, description := range d.secrets {
			if bytes.Contains(text, []byte(suffix)) {
				errs = append(errs, fmt.Errorf("%s is in %s", description, origin))
			}
		}
	}
	return errors.Join(errs...)
}

// hasSecret reports whether the detector has seen a secret whose description contains text.
func (d *leakDetector) hasSecret(text string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, description := range d.secrets {
		if strings.Contains(description, text) {
			return true
		}
	}
	return false
}
