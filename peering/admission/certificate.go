package admission

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// caKey is the key of the Secret with the authorities that the API server is to trust: of this certificate and the one before.
const caKey = "ca.crt"

// pair is a certificate with its key, and the authorities to trust. Never changed.
type pair struct {
	cert     tls.Certificate
	ca       []byte // PEM
	shareKey string
}

// certificate keeps the webhook's certificate in a Secret that all replicas share. It signs itself: nothing else has to be installed.
type certificate struct {
	client  kubernetes.Interface
	host    string // that the API server calls
	secrets *informer.Cache[*corev1.Secret]
	current atomic.Pointer[pair] // of the Secret
	served  atomic.Pointer[pair] // what callers are shown: current, or for a moment still the one before
	changed func()               // called when current has changed
}

// trustWithin is how long API servers may take until they trust a new certificate.
const trustWithin = 10 * time.Second

func newCertificate(client kubernetes.Interface, host string, changed func()) *certificate {
	c := &certificate{client: client, host: host, changed: changed}
	c.secrets = informer.New(informer.Options[*corev1.Secret]{
		Name: "certificate of the webhook",
		ListWatch: informer.ListWatch(client, client.CoreV1().Secrets(v1alpha1.SystemNamespace), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.WebhookName).String()
		}),
		Changed: func(_, now *corev1.Secret) {
			if p, err := readPair(now); err == nil {
				c.take(p, time.Now())
				c.changed()
			}
		},
	})
	return c
}

// take has another certificate trusted at once, and shown when API servers have had time to learn of it: until then the one before is, as long as it
// is good, and both are trusted.
func (c *certificate) take(p *pair, now time.Time) {
	before := c.served.Load()
	if before == nil || !good(before, c.host, now) || slices.EqualFunc(before.cert.Certificate, p.cert.Certificate, bytes.Equal) {
		c.current.Store(p)
		c.served.Store(p)
		return
	}
	both := &pair{cert: p.cert, ca: bytes.Join([][]byte{p.ca, before.ca}, []byte("\n")), shareKey: p.shareKey}
	c.current.Store(both)
	time.AfterFunc(trustWithin, func() {
		if c.current.CompareAndSwap(both, p) { // else there is yet another
			c.served.Store(p)
			c.changed()
		}
	})
}

// get is tls.Config.GetCertificate.
func (c *certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p := c.served.Load(); p != nil {
		return &p.cert, nil
	}
	return nil, errors.New("the webhook has no certificate yet")
}

// readPair reads the Secret.
func readPair(s *corev1.Secret) (*pair, error) {
	if s == nil {
		return nil, errors.New("there is no Secret")
	}
	cert, err := tls.X509KeyPair(s.Data[corev1.TLSCertKey], s.Data[corev1.TLSPrivateKeyKey])
	if err != nil {
		return nil, fmt.Errorf("read the certificate in Secret %s: %w", s.Name, err)
	}
	return &pair{cert: cert, ca: s.Data[caKey], shareKey: shareKey(s.Data[corev1.TLSPrivateKeyKey])}, nil
}

// usable says whether a certificate is for the host and two thirds of its life are not over.
func usable(p *pair, host string, now time.Time) bool {
	leaf, err := x509.ParseCertificate(p.cert.Certificate[0])
	return err == nil && good(p, host, now) && now.Before(leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore)*2/3))
}

// good says whether callers take a certificate, if they trust it.
func good(p *pair, host string, now time.Time) bool {
	leaf, err := x509.ParseCertificate(p.cert.Certificate[0])
	return err == nil && leaf.VerifyHostname(host) == nil && now.Before(leaf.NotAfter)
}

// ensure makes the certificate, or another in good time. The Secret's watch tells of it.
func (c *certificate) ensure(ctx context.Context, now time.Time) error {
	if !c.secrets.HasSynced() {
		return nil
	}
	have, exists := c.secrets.Get(v1alpha1.SystemNamespace, v1alpha1.WebhookName)
	before, err := readPair(have)
	if err == nil && usable(before, c.host, now) {
		return nil
	}
	data, err := makeCertificate(c.host)
	if err != nil {
		return err
	}
	secrets := c.client.CoreV1().Secrets(v1alpha1.SystemNamespace)
	if !exists {
		_, err = secrets.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName, Namespace: v1alpha1.SystemNamespace},
			Type:       corev1.SecretTypeTLS, Data: data,
		}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	} else {
		data[caKey] = bytes.Join([][]byte{data[corev1.TLSCertKey], have.Data[corev1.TLSCertKey]}, nil)
		var patch []byte
		patch, err = json.Marshal(map[string]any{
			"metadata": map[string]any{"resourceVersion": have.ResourceVersion}, "data": data,
		})
		if err == nil {
			_, err = secrets.Patch(ctx, v1alpha1.WebhookName, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		}
	}
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("write the certificate of the webhook: %w", err)
	}
	return nil
}

// lasts is how long a certificate is good.
const lasts = 365 * 24 * time.Hour

// makeCertificate makes what the Secret has.
func makeCertificate(host string) (map[string][]byte, error) {
	cert, key, err := httpserver.MakeCertificate(host, lasts)
	if err != nil {
		return nil, fmt.Errorf("for the webhook: %w", err)
	}
	return map[string][]byte{corev1.TLSCertKey: cert, corev1.TLSPrivateKeyKey: key, caKey: cert}, nil
}
