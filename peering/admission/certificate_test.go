package admission

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A certificate is never served before API servers trust it, even if another program renewed it and left the previous
// CA out of the bundle.
func TestCertificate_Renewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changes := 0
		c := &certManager{host: "127.0.0.1", changed: func() { changes++ }}
		generate := func() *keyPair {
			data, err := generateSecretData(c.host)
			if err != nil {
				t.Fatal(err)
			}
			p, err := keyPairFromSecret(&corev1.Secret{Data: data})
			if err != nil {
				t.Fatal(err)
			}
			return p
		}

		served := func() *keyPair {
			t.Helper()
			roots := x509.NewCertPool()
			roots.AppendCertsFromPEM(c.current.Load().ca)
			if err := verify(c.served.Load().cert, roots); err != nil {
				t.Errorf("%s: the CA bundle does not cover the served certificate: %v", v1alpha1.WebhookName, err)
			}
			return c.served.Load()
		}

		first := generate()
		second := generate()
		third := generate()
		c.rotate(first, time.Now())
		if served() != first {
			t.Error("the first certificate is not served at once")
		}

		c.rotate(second, time.Now())
		if served() != first {
			t.Error("the second certificate is served before API servers can trust it")
		}

		<-time.After(caPropagationDelay / 2)
		c.rotate(third, time.Now())
		<-time.After(caPropagationDelay * 3 / 4)
		if served() != first {
			t.Error("the second certificate is served although there is a third")
		}

		<-time.After(caPropagationDelay)
		synctest.Wait()
		if served() != third || changes != 1 {
			t.Errorf("the third certificate is not served, or after %d changes", changes)
		}

		c.rotate(second, time.Now().AddDate(5, 0, 0))
		if served() != second {
			t.Error("an expired certificate is still served")
		}
	})
}

// The certificate is created once, matches the host, and is renewed early while the previous one stays trusted.
func TestCertificate(t *testing.T) {
	client := informertest.NewClientset()
	c := newCertManager(client, "127.0.0.1", func() {})
	ctx := t.Context()
	go c.secrets.Run(ctx)
	<-c.secrets.Synced()

	now := time.Now()
	ensured := func(at time.Time, before *keyPair) *keyPair {
		t.Helper()
		if err := c.ensure(ctx, at); err != nil {
			t.Fatal(err)
		}
		for deadline := time.Now().Add(10 * time.Second); c.current.Load() == before && time.Now().Before(deadline); {
			<-time.After(time.Millisecond)
		}
		return c.current.Load()
	}

	first := ensured(now, nil)
	if first == nil || !isFresh(first, "127.0.0.1", now) || isFresh(first, "192.0.2.1", now) {
		t.Fatal("the certificate does not match the host")
	}

	writes := len(client.Actions())
	if err := c.ensure(ctx, now.AddDate(0, 7, 0)); err != nil || len(client.Actions()) != writes {
		t.Errorf("after seven of twelve months: want no write and no error, got error %v", err)
	}

	second := ensured(now.AddDate(0, 9, 0), first)
	if second == first {
		t.Fatal("after nine of twelve months there is no new certificate")
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(second.ca)
	for _, p := range []*keyPair{first, second} {
		if err := verify(p.cert, roots); err != nil {
			t.Error(err)
		}
	}
}

func verify(cert tls.Certificate, roots *x509.CertPool) error {
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		return err
	}

	intermediates := x509.NewCertPool()
	for _, raw := range cert.Certificate[1:] {
		if more, err := x509.ParseCertificate(raw); err == nil {
			intermediates.AddCert(more)
		}
	}

	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: "127.0.0.1"})
	return err
}
