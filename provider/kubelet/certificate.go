package kubelet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/certificate"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

const (
	// signerTimeout is how long to wait for the signer before falling back to a self-signed certificate and logging a
	// warning. The warning repeats with exponential backoff, up to maxWarningInterval.
	signerTimeout      = 30 * time.Second
	maxWarningInterval = 15 * time.Minute
	// selfSignedValidity exceeds the lifetime of any process.
	selfSignedValidity = 10 * 365 * 24 * time.Hour
)

// errNoCertificate aborts a handshake. The client sees a TLS internal error, since no alert is more specific.
var errNoCertificate = errors.New("the kubelet API has no certificate yet; see the log for the reason")

// CertificateConfig selects the source of the certificate that all virtual nodes share: files, or a signer of the
// cluster.
type CertificateConfig struct {
	// CertFile and KeyFile are PEM files that are reloaded when they change. Set both or neither.
	CertFile, KeyFile string

	// Signer is the signerName of the CSR for Address; the default is kubernetes.io/kubelet-serving. It and the
	// following fields apply only without files.
	Signer string
	// Client creates and approves the CSRs.
	Client kubernetes.Interface
	// Name goes into the certificate's subject: system:node:Name.
	Name    string
	Address netip.Addr
	// Approve makes this process approve its own CSRs.
	Approve bool
	Log     *zap.Logger
}

// Certificate provides the serving certificate and rotates it. It is safe for concurrent use.
type Certificate struct {
	cfg           CertificateConfig
	files         *dynamiccertificates.DynamicCertKeyPairContent // nil if a signer is used
	manager       atomic.Pointer[certificate.Manager]            // set by Run if a signer is used
	csrName       atomic.Pointer[string]                         // name of the latest CSR; nil before the first
	selfSigned    atomic.Pointer[tls.Certificate]                // nil unless the signer has timed out
	signerTimeout time.Duration                                  // signerTimeout, except in tests

	mu        sync.Mutex
	cert, key []byte           // guarded by mu; the PEM that parsed was built from
	parsed    *tls.Certificate // guarded by mu
}

// NewCertificate loads the configured files, which must exist and match. Without files, Run requests a certificate.
func NewCertificate(cfg CertificateConfig) (*Certificate, error) {
	c := &Certificate{cfg: cfg, signerTimeout: signerTimeout}
	if cfg.CertFile == "" && cfg.KeyFile == "" {
		return c, nil
	}
	var err error
	if c.files, err = dynamiccertificates.NewDynamicServingContentFromFiles("kubelet API", cfg.CertFile, cfg.KeyFile); err != nil {
		return nil, fmt.Errorf("read the certificate of the kubelet API: %w", err)
	}
	return c, nil
}

// Run rotates the certificate until ctx is done. Call it once.
func (c *Certificate) Run(ctx context.Context) error {
	if c.files != nil {
		c.files.Run(ctx, 1)
		return nil
	}

	manager, err := certificate.NewManager(&certificate.Config{
		ClientsetFn: func(*tls.Certificate) (kubernetes.Interface, error) {
			return csrHookClient{c.cfg.Client, c.onCSRCreated}, nil
		},
		Template: &x509.CertificateRequest{
			Subject:     pkix.Name{CommonName: "system:node:" + c.cfg.Name, Organization: []string{"system:nodes"}},
			IPAddresses: []net.IP{c.cfg.Address.AsSlice()},
		},
		SignerName: cmp.Or(c.cfg.Signer, certificatesv1.KubeletServingSignerName), GetUsages: certificate.DefaultKubeletServingGetUsages,
		CertificateStore: &memoryStore{}, Ctx: &ctx,
	})
	if err != nil {
		return fmt.Errorf("create the certificate manager of the kubelet API: %w", err)
	}

	c.manager.Store(&manager)
	manager.Start()
	c.runFallback(ctx)
	return nil
}

// Get implements tls.Config.GetCertificate. The result must not be modified.
func (c *Certificate) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if c.files != nil {
		return c.parse(c.files.CurrentCertKeyContent())
	}
	if cert := c.issued(); cert != nil {
		return cert, nil
	}
	if cert := c.selfSigned.Load(); cert != nil {
		return cert, nil
	}
	return nil, errNoCertificate
}

// issued returns the signer's certificate, or nil if there is no valid one.
func (c *Certificate) issued() *tls.Certificate {
	if manager := c.manager.Load(); manager != nil {
		return (*manager).Current()
	}
	return nil
}

// parse caches the parsed key pair, so that it is not parsed for each connection.
func (c *Certificate) parse(cert, key []byte) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.parsed != nil && bytes.Equal(c.cert, cert) && bytes.Equal(c.key, key) {
		return c.parsed, nil
	}

	parsed, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("parse the certificate of the kubelet API: %w", err)
	}

	c.cert = cert
	c.key = key
	c.parsed = &parsed
	return c.parsed, nil
}

// runFallback serves a self-signed certificate while the signer has not issued one, and logs why, until ctx is done.
// Most API servers do not verify kubelet certificates.
func (c *Certificate) runFallback(ctx context.Context) {
	delay := c.signerTimeout
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}

		if c.issued() != nil {
			if c.selfSigned.Swap(nil) != nil {
				c.cfg.Log.Info("the kubelet API now uses the signer's certificate")
			}
			certificateSelfSigned.WithLabelValues().Set(0)
			delay = c.signerTimeout
			continue
		}

		if err := c.ensureSelfSigned(); err != nil {
			c.cfg.Log.Error("the kubelet API has no certificate and cannot accept connections", zap.Error(err))
		}

		certificateSelfSigned.WithLabelValues().Set(1)
		c.cfg.Log.Warn("the kubelet API uses a self-signed certificate: if logs and exec of offloaded pods fail with x509 errors, your API server verifies kubelets; "+
			"set a signer that it trusts (--kubelet-signer, or controller.kubelet.signer in the chart), or provide a certificate (--kubelet-cert-file)",
			zap.String("why", c.pendingReason(ctx)))
		delay = min(2*delay, maxWarningInterval)
	}
}

// ensureSelfSigned generates the fallback certificate if it does not exist.
func (c *Certificate) ensureSelfSigned() error {
	if c.selfSigned.Load() != nil {
		return nil
	}

	cert, key, err := httpserver.GenerateSelfSignedCertKey(c.cfg.Address.String(), selfSignedValidity)
	if err != nil {
		return err
	}

	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("parse the self-signed certificate: %w", err)
	}

	c.selfSigned.Store(&pair)
	return nil
}

func (c *Certificate) pendingReason(ctx context.Context) string {
	name := c.csrName.Load()
	if name == nil {
		return "no certificate signing request could be created; see the earlier errors from client-go"
	}
	csr, err := c.cfg.Client.CertificatesV1().CertificateSigningRequests().Get(ctx, *name, metav1.GetOptions{})
	if err != nil {
		return fmt.Sprintf("get certificate signing request %s: %s", *name, err)
	}
	return describePendingCSR(csr)
}

// describePendingCSR explains why a CSR has not resulted in a valid certificate.
func describePendingCSR(r *certificatesv1.CertificateSigningRequest) string {
	subject := "certificate signing request " + r.Name
	approved := false
	for _, condition := range r.Status.Conditions {
		switch condition.Type {
		case certificatesv1.CertificateDenied:
			return fmt.Sprintf("%s was denied: %s", subject, condition.Message)
		case certificatesv1.CertificateFailed:
			return fmt.Sprintf("%s could not be signed: %s", subject, condition.Message)
		case certificatesv1.CertificateApproved:
			approved = true
		}
	}

	switch {
	case !approved:
		return fmt.Sprintf("%s is not approved: run kubectl certificate approve %s", subject, r.Name)
	case len(r.Status.Certificate) == 0:
		return subject + " is approved but not signed: does this cluster have a signer for " + r.Spec.SignerName +
			"? If not, set --kubelet-signer or --kubelet-cert-file"
	}
	return subject + " was signed, but the certificate has expired"
}

// memoryStore implements certificate.Store in memory, so each restart costs one CSR.
type memoryStore struct {
	current atomic.Pointer[tls.Certificate]
}

func (s *memoryStore) Current() (*tls.Certificate, error) {
	if cert := s.current.Load(); cert != nil {
		return cert, nil
	}
	noCert := certificate.NoCertKeyError("no certificate yet")
	return nil, &noCert
}

func (s *memoryStore) Update(cert, key []byte) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	s.current.Store(&pair)
	return &pair, nil
}
