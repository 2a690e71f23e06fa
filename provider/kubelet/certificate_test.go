package kubelet

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	certutil "k8s.io/client-go/util/cert"
)

// fakeSigner signs CSRs as soon as they are approved, as kube-controller-manager does.
type fakeSigner struct {
	validity time.Duration
	signed   atomic.Int32
	request  atomic.Pointer[certificatesv1.CertificateSigningRequest] // the last one
	failed   atomic.Pointer[error]
}

func (s *fakeSigner) react(a clienttesting.Action) (bool, runtime.Object, error) {
	if a.GetSubresource() != "approval" {
		return false, nil, nil
	}

	request := a.(clienttesting.UpdateAction).GetObject().(*certificatesv1.CertificateSigningRequest)
	s.request.Store(request.DeepCopy())
	cert, err := sign(request.Spec.Request, s.validity)
	if err != nil {
		s.failed.Store(&err)
		return true, nil, err
	}

	request.Status.Certificate = cert
	s.signed.Add(1)
	return false, nil, nil // let the tracker store it
}

func sign(request []byte, validity time.Duration) ([]byte, error) {
	block, _ := pem.Decode(request)
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, err
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca"}}
	now := time.Now()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: csr.Subject, IPAddresses: csr.IPAddresses,
		NotBefore: now.Add(-30 * time.Second), NotAfter: now.Add(validity),
	}, ca, csr.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: certutil.CertificateBlockType, Bytes: der}), nil
}

// newCSRClient returns a fake client that implements generateName. It keeps only the latest CSR, because it ignores
// field selectors.
func newCSRClient() *fake.Clientset {
	client := fake.NewClientset()
	created := atomic.Int32{}
	client.PrependReactor("create", "certificatesigningrequests", func(a clienttesting.Action) (bool, runtime.Object, error) {
		o := a.(clienttesting.CreateAction).GetObject().(*certificatesv1.CertificateSigningRequest)
		n := created.Add(1)
		o.Name = fmt.Sprint(o.GenerateName, n)
		if n == 1 {
			return false, nil, nil
		}
		requests := certificatesv1.SchemeGroupVersion.WithResource("certificatesigningrequests")
		return false, nil, client.Tracker().Delete(requests, "", fmt.Sprint(o.GenerateName, n-1))
	})
	return client
}

// runCertificate runs a Certificate that uses the client's signer until the test ends. A timeout of 0 means the default
// signerTimeout.
func runCertificate(t *testing.T, client *fake.Clientset, approve bool, timeout time.Duration) *Certificate {
	t.Helper()
	c, err := NewCertificate(CertificateConfig{
		Client: client, Name: "spillway", Address: netip.MustParseAddr("192.0.2.7"), Approve: approve, Log: zaptest.NewLogger(t),
	})
	if err != nil {
		t.Fatal(err)
	}

	c.signerTimeout = cmp.Or(timeout, c.signerTimeout)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestCertificate_FromSigner(t *testing.T) {
	client := newCSRClient()
	s := &fakeSigner{validity: time.Hour}
	client.PrependReactor("update", "certificatesigningrequests", s.react)
	c := runCertificate(t, client, true, 0)
	eventually(t, func() bool {
		_, err := c.Get(nil)
		return err == nil
	}, func() string { return "no certificate was issued" })

	cert, err := c.Get(nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := cert.Leaf.VerifyHostname("192.0.2.7"); err != nil {
		t.Error(err)
	}

	spec := s.request.Load().Spec
	if spec.SignerName != "kubernetes.io/kubelet-serving" || cert.Leaf.Subject.String() != "CN=system:node:spillway,O=system:nodes" {
		t.Errorf("signer %s does not sign the requested subject %s", spec.SignerName, cert.Leaf.Subject)
	}
}

// The certificate is renewed before it expires. The signer backdates certificates, and they are valid for seconds.
func TestCertificate_IsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newCSRClient()
		s := &fakeSigner{validity: 8 * time.Second}
		client.PrependReactor("update", "certificatesigningrequests", s.react)
		c := runCertificate(t, client, true, 0)
		eventually(t, func() bool {
			_, err := c.Get(nil)
			return err == nil
		}, func() string { return "no certificate was issued" })

		first, err := c.Get(nil)
		if err != nil {
			t.Fatal(err)
		}

		eventually(t, func() bool {
			current, err := c.Get(nil)
			if err != nil {
				t.Fatal("no certificate during renewal")
			}
			return current.Leaf.SerialNumber.Cmp(first.Leaf.SerialNumber) != 0
		}, func() string { return "the certificate was not renewed" })
	})
}

// With --kubelet-approve=false, or without permission to approve, the CSR waits for another approver. No further CSRs
// are created.
func TestCertificate_NotApproved(t *testing.T) {
	for name, row := range map[string]struct{ approve bool }{"disabled": {false}, "not allowed": {true}} {
		t.Run(name, func(t *testing.T) {
			client := newCSRClient()
			client.PrependReactor("update", "certificatesigningrequests", func(clienttesting.Action) (bool, runtime.Object, error) {
				return true, nil, apierrors.NewForbidden(certificatesv1.Resource("certificatesigningrequests"), "", errors.New("no"))
			})
			c := runCertificate(t, client, row.approve, 0)
			eventually(t, func() bool { return c.csrName.Load() != nil && isWatchingCSRs(client) },
				func() string { return "no CSR was created" })
			if reason := c.pendingReason(t.Context()); !strings.Contains(reason, "kubectl certificate approve "+*c.csrName.Load()) {
				t.Errorf("the logged reason is %q", reason)
			}
			if _, err := c.Get(nil); !errors.Is(err, errNoCertificate) {
				t.Errorf("error %v", err)
			}

			creates := 0
			for _, a := range client.Actions() {
				if a.Matches("create", "certificatesigningrequests") {
					creates++
				}
			}

			if creates != 1 {
				t.Errorf("%d CSRs were created, want 1", creates)
			}
		})
	}
}

// isWatchingCSRs reports whether the certificate manager has started to wait for a signature.
func isWatchingCSRs(client *fake.Clientset) bool {
	for _, a := range client.Actions() {
		if a.Matches("watch", "certificatesigningrequests") {
			return true
		}
	}
	return false
}

// A self-signed certificate is used while the CSR is denied, failed or pending, and is replaced as soon as the signer
// issues one.
func TestCertificate_SelfSignedFallback(t *testing.T) {
	for name, conditionType := range map[string]certificatesv1.RequestConditionType{
		"denied": certificatesv1.CertificateDenied, "failed": certificatesv1.CertificateFailed, "pending": "",
	} {
		t.Run(name, func(t *testing.T) {
			client := newCSRClient()
			s := &fakeSigner{validity: time.Hour}
			var signing atomic.Bool
			client.PrependReactor("update", "certificatesigningrequests", func(a clienttesting.Action) (bool, runtime.Object, error) {
				if signing.Load() {
					return s.react(a)
				}
				request := a.(clienttesting.UpdateAction).GetObject().(*certificatesv1.CertificateSigningRequest)
				if conditionType != "" {
					request.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{{Type: conditionType,
						Status: corev1.ConditionTrue, Message: "no"}}
				}
				return false, nil, nil
			})

			c := runCertificate(t, client, true, 50*time.Millisecond)
			eventually(t, func() bool {
				_, err := c.Get(nil)
				return err == nil
			}, func() string { return "no fallback certificate" })

			cert, err := c.Get(nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(cert.Leaf.VerifyHostname("192.0.2.7"), cert.Leaf.CheckSignatureFrom(cert.Leaf)); err != nil {
				t.Error(err)
			}

			signing.Store(true)
			if conditionType == "" { // sign the pending CSR
				eventually(t, func() bool { return c.csrName.Load() != nil }, func() string { return "no CSR was created" })
				requests := client.CertificatesV1().CertificateSigningRequests()
				request, err := requests.Get(t.Context(), *c.csrName.Load(), metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := requests.UpdateApproval(t.Context(), request.Name, request, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
			}

			eventually(t, func() bool {
				current, err := c.Get(nil)
				return err == nil && current.Leaf.Subject.CommonName == "system:node:spillway"
			},
				func() string { return "the signer's certificate is not used" })
		})
	}
}

func TestDescribePendingCSR(t *testing.T) {
	condition := func(kind certificatesv1.RequestConditionType, message string) certificatesv1.CertificateSigningRequestStatus {
		return certificatesv1.CertificateSigningRequestStatus{
			Conditions: []certificatesv1.CertificateSigningRequestCondition{{Type: kind, Message: message}},
		}
	}

	for name, row := range map[string]struct {
		status certificatesv1.CertificateSigningRequestStatus
		want   string
	}{
		"not approved": {certificatesv1.CertificateSigningRequestStatus{},
			"certificate signing request csr-1 is not approved: run kubectl certificate approve csr-1"},
		"denied": {condition(certificatesv1.CertificateDenied, "not today"),
			"certificate signing request csr-1 was denied: not today"},
		"failed": {condition(certificatesv1.CertificateFailed, "bad subject"),
			"certificate signing request csr-1 could not be signed: bad subject"},
		"not signed": {condition(certificatesv1.CertificateApproved, ""), "certificate signing request csr-1 is approved but not signed: " +
			"does this cluster have a signer for kubernetes.io/kubelet-serving? If not, set --kubelet-signer or --kubelet-cert-file"},
	} {
		t.Run(name, func(t *testing.T) {
			r := &certificatesv1.CertificateSigningRequest{Status: row.status}
			r.Name = "csr-1"
			r.Spec.SignerName = certificatesv1.KubeletServingSignerName
			if got := describePendingCSR(r); got != row.want {
				t.Errorf("got  %s\nwant %s", got, row.want)
			}
		})
	}
}

func TestCertificate_FromFiles(t *testing.T) {
	dir := t.TempDir()
	certFile := filepath.Join(dir, "tls.crt")
	keyFile := filepath.Join(dir, "tls.key")
	write := func() {
		cert, key, err := certutil.GenerateSelfSignedCertKey("127.0.0.1", []net.IP{net.IPv4(127, 0, 0, 1)}, nil)
		if err := errors.Join(err, os.WriteFile(certFile, cert, 0o600), os.WriteFile(keyFile, key, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := NewCertificate(CertificateConfig{CertFile: certFile, KeyFile: keyFile}); err == nil {
		t.Error("missing files were accepted")
	}

	write()
	c, err := NewCertificate(CertificateConfig{CertFile: certFile, KeyFile: keyFile})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	defer func() {
		cancel()
		<-done
	}()

	first, err := c.Get(nil)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.Get(nil); err != nil || again != first {
		t.Error("the same files are parsed again")
	}

	write()
	eventually(t, func() bool {
		current, err := c.Get(nil)
		return err == nil && current != first
	},
		func() string { return "files that changed were not read" })
}
