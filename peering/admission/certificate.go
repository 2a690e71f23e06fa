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

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// caKey is the Secret key of the CA bundle, which covers the current and the previous certificate.
const caKey = "ca.crt"

// keyPair is a serving certificate with its CA bundle. It is immutable.
type keyPair struct {
	cert     tls.Certificate
	ca       []byte // PEM
	shareKey string
}

// certManager keeps the webhook's certificate in a Secret shared by all replicas. The certificate is self-signed, so no
// issuer has to be installed.
type certManager struct {
	client  kubernetes.Interface
	host    string // the host name that the API server connects to
	secrets *informer.Cache[*corev1.Secret]
	current atomic.Pointer[keyPair] // the latest certificate in the Secret
	served  atomic.Pointer[keyPair] // presented to clients; lags behind current during a rotation
	changed func()                  // called when current has changed
}

// caPropagationDelay is how long API servers may take to pick up a new CA bundle.
const caPropagationDelay = 10 * time.Second

func newCertManager(client kubernetes.Interface, host string, changed func()) *certManager {
	c := &certManager{client: client, host: host, changed: changed}
	c.secrets = informer.New(informer.Options[*corev1.Secret]{
		Name: "webhook certificate",
		ListWatch: informer.ListWatch(client, client.CoreV1().Secrets(v1alpha1.SystemNamespace), func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.WebhookName).String()
		}),
		Changed: func(_, secret *corev1.Secret) {
			if p, err := keyPairFromSecret(secret); err == nil {
				c.rotate(p, time.Now())
				c.changed()
			}
		},
	})
	return c
}

// rotate publishes the CA of a new certificate at once, and serves the certificate after caPropagationDelay. In
// between, the previous certificate is served, provided that it is valid, and the bundle has both CAs.
func (c *certManager) rotate(p *keyPair, now time.Time) {
	previous := c.served.Load()
	if previous == nil || !isValid(previous, c.host, now) || slices.EqualFunc(previous.cert.Certificate, p.cert.Certificate, bytes.Equal) {
		c.current.Store(p)
		c.served.Store(p)
		return
	}

	both := &keyPair{cert: p.cert, ca: bytes.Join([][]byte{p.ca, previous.ca}, []byte("\n")), shareKey: p.shareKey}
	c.current.Store(both)
	time.AfterFunc(caPropagationDelay, func() {
		if c.current.CompareAndSwap(both, p) { // false if a newer certificate has arrived since
			c.served.Store(p)
			c.changed()
		}
	})
}

// getCertificate implements tls.Config.GetCertificate.
func (c *certManager) getCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p := c.served.Load(); p != nil {
		return &p.cert, nil
	}
	return nil, errors.New("the webhook has no certificate yet")
}

func keyPairFromSecret(s *corev1.Secret) (*keyPair, error) {
	if s == nil {
		return nil, errors.New("the certificate Secret does not exist")
	}
	cert, err := tls.X509KeyPair(s.Data[corev1.TLSCertKey], s.Data[corev1.TLSPrivateKeyKey])
	if err != nil {
		return nil, fmt.Errorf("read the certificate in Secret %s: %w", s.Name, err)
	}
	return &keyPair{cert: cert, ca: s.Data[caKey], shareKey: shareKey(s.Data[corev1.TLSPrivateKeyKey])}, nil
}

// isFresh reports whether the certificate is valid for host and within the first two thirds of its lifetime.
func isFresh(p *keyPair, host string, now time.Time) bool {
	leaf, err := x509.ParseCertificate(p.cert.Certificate[0])
	return err == nil && isValid(p, host, now) && now.Before(leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore)*2/3))
}

// isValid reports whether the certificate matches host and has not expired.
func isValid(p *keyPair, host string, now time.Time) bool {
	leaf, err := x509.ParseCertificate(p.cert.Certificate[0])
	return err == nil && leaf.VerifyHostname(host) == nil && now.Before(leaf.NotAfter)
}

// ensure creates the certificate, or renews it ahead of its expiry. The Secret's informer picks up the result.
func (c *certManager) ensure(ctx context.Context, now time.Time) error {
	if !c.secrets.HasSynced() {
		return nil
	}

	secret, exists := c.secrets.Get(v1alpha1.SystemNamespace, v1alpha1.WebhookName)
	existing, err := keyPairFromSecret(secret)
	if err == nil && isFresh(existing, c.host, now) {
		return nil
	}

	data, err := generateSecretData(c.host)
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
		data[caKey] = bytes.Join([][]byte{data[corev1.TLSCertKey], secret.Data[corev1.TLSCertKey]}, nil)
		var patch []byte
		patch, err = json.Marshal(map[string]any{
			"metadata": map[string]any{"resourceVersion": secret.ResourceVersion}, "data": data,
		})
		if err == nil {
			_, err = secrets.Patch(ctx, v1alpha1.WebhookName, types.MergePatchType, patch,
				metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
		}
	}
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("write the webhook certificate: %w", err)
	}

	return nil
}

const certLifetime = 365 * 24 * time.Hour

// generateSecretData returns Secret data with a new self-signed certificate.
func generateSecretData(host string) (map[string][]byte, error) {
	cert, key, err := httpserver.GenerateSelfSignedCertKey(host, certLifetime)
	if err != nil {
		return nil, fmt.Errorf("generate the webhook certificate: %w", err)
	}
	return map[string][]byte{corev1.TLSCertKey: cert, corev1.TLSPrivateKeyKey: key, caKey: cert}, nil
}
