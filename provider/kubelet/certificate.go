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

	"github.com/spillway-dev/spillway/internal/httpserver"
)

const (
	// complainAfter is how long a signer is waited for: then one that signs itself has to do, and the log says why; again after twice as long, up to
	// complainAtMost.
	complainAfter  = 30 * time.Second
	complainAtMost = 15 * time.Minute
	// ownLasts is longer than any process runs.
	ownLasts = 10 * 365 * 24 * time.Hour
)

// errNoCertificate ends handshakes; the client sees an internal error, as TLS has no better word.
var errNoCertificate = errors.New("the kubelet API has no certificate yet: the log says why")

// CertificateConfig says where the certificate of all virtual nodes comes from: files, or the cluster's signer.
type CertificateConfig struct {
	// CertFile and KeyFile are PEM files, read again when they change. Both or none.
	CertFile, KeyFile string

	// Without files, what follows asks Signer for one certificate, which speaks for Address. Empty: kubernetes.io/kubelet-serving.
	Signer string
	// Client reaches the API server.
	Client kubernetes.Interface
	// Name goes into the certificate's subject: system:node:Name.
	Name    string
	Address netip.Addr
	// Approve says whether the requests are approved here, and not by somebody else.
	Approve bool
	Log     *zap.Logger
}

// Certificate keeps a certificate valid. Safe for concurrent use.
type Certificate struct {
	cfg      CertificateConfig
	files    *dynamiccertificates.DynamicCertKeyPairContent // nil when the signer is asked
	manager  atomic.Pointer[certificate.Manager]            // set while Run asks the signer
	request  atomic.Pointer[string]                         // the name of the last one; nil before the first
	own      atomic.Pointer[tls.Certificate]                // signs itself; nil while no signer was waited for too long
	patience time.Duration                                  // complainAfter but for tests

	mu        sync.Mutex
	cert, key []byte           // guarded by mu; of the files, as parsed is
	parsed    *tls.Certificate // guarded by mu
}

// NewCertificate returns a certificate from files, which must be there and fit each other, or one that Run asks for.
func NewCertificate(cfg CertificateConfig) (*Certificate, error) {
	c := &Certificate{cfg: cfg, patience: complainAfter}
	if cfg.CertFile == "" && cfg.KeyFile == "" {
		return c, nil
	}
	var err error
	if c.files, err = dynamiccertificates.NewDynamicServingContentFromFiles("kubelet API", cfg.CertFile, cfg.KeyFile); err != nil {
		return nil, fmt.Errorf("read the certificate of the kubelet API: %w", err)
	}
	return c, nil
}

// Run keeps the certificate valid until ctx ends. Call it once.
func (c *Certificate) Run(ctx context.Context) error {
	if c.files != nil {
		c.files.Run(ctx, 1)
		return nil
	}
	manager, err := certificate.NewManager(&certificate.Config{
		ClientsetFn: func(*tls.Certificate) (kubernetes.Interface, error) {
			return requestingClient{c.cfg.Client, c.requested}, nil
		},
		Template: &x509.CertificateRequest{
			Subject:     pkix.Name{CommonName: "system:node:" + c.cfg.Name, Organization: []string{"system:nodes"}},
			IPAddresses: []net.IP{c.cfg.Address.AsSlice()},
		},
		SignerName: cmp.Or(c.cfg.Signer, certificatesv1.KubeletServingSignerName), GetUsages: certificate.DefaultKubeletServingGetUsages,
		CertificateStore: &memoryStore{}, Ctx: &ctx,
	})
	if err != nil {
		return fmt.Errorf("keep the certificate of the kubelet API: %w", err)
	}
	c.manager.Store(&manager)
	manager.Start()
	c.complain(ctx)
	return nil
}

// Get is the certificate for a new connection, as tls.Config.GetCertificate wants it. Shared: do not change it.
func (c *Certificate) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if c.files != nil {
		return c.parse(c.files.CurrentCertKeyContent())
	}
	if now := c.signed(); now != nil {
		return now, nil
	}
	if own := c.own.Load(); own != nil {
		return own, nil
	}
	return nil, errNoCertificate
}

// signed is what the signer gave; nil: nothing that is good now.
func (c *Certificate) signed() *tls.Certificate {
	if manager := c.manager.Load(); manager != nil {
		return (*manager).Current()
	}
	return nil
}

// parse reads PEM once, not with each connection.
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
	c.cert, c.key, c.parsed = cert, key, &parsed
	return c.parsed, nil
}

// complain has the API served with a certificate that signs itself when none comes, and says in the log why, until ctx ends. Most API servers do not
// look at who signed for a kubelet.
func (c *Certificate) complain(ctx context.Context) {
	wait := c.patience
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		if c.signed() != nil {
			if c.own.Swap(nil) != nil {
				c.cfg.Log.Info("the kubelet API has its certificate from the signer now")
			}
			signsItself.WithLabelValues().Set(0)
			wait = c.patience
			continue
		}
		if err := c.signItself(); err != nil {
			c.cfg.Log.Error("the kubelet API has no certificate, so that nobody can connect", zap.Error(err))
		}
		signsItself.WithLabelValues().Set(1)
		c.cfg.Log.Warn("the certificate of the kubelet API signs itself: if logs and exec of pods in peers fail with x509, your API server verifies kubelets; "+
			"then name a signer that it trusts (--kubelet-signer, controller.kubelet.signer of the chart), or supply a certificate (--kubelet-cert-file)",
			zap.String("why", c.why(ctx)))
		wait = min(2*wait, complainAtMost)
	}
}

// signItself makes the certificate for as long as there is no other.
func (c *Certificate) signItself() error {
	if c.own.Load() != nil {
		return nil
	}
	cert, key, err := httpserver.MakeCertificate(c.cfg.Address.String(), ownLasts)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("read the new certificate: %w", err)
	}
	c.own.Store(&pair)
	return nil
}

func (c *Certificate) why(ctx context.Context) string {
	name := c.request.Load()
	if name == nil {
		return "no certificate signing request could be made: client-go says above why"
	}
	request, err := c.cfg.Client.CertificatesV1().CertificateSigningRequests().Get(ctx, *name, metav1.GetOptions{})
	if err != nil {
		return fmt.Sprintf("certificate signing request %s cannot be read: %s", *name, err)
	}
	return whyUnsigned(request)
}

// whyUnsigned says in a sentence what a request waits for.
func whyUnsigned(r *certificatesv1.CertificateSigningRequest) string {
	what, approved := "certificate signing request "+r.Name, false
	for _, condition := range r.Status.Conditions {
		switch condition.Type {
		case certificatesv1.CertificateDenied:
			return fmt.Sprintf("%s was denied: %s", what, condition.Message)
		case certificatesv1.CertificateFailed:
			return fmt.Sprintf("%s could not be signed: %s", what, condition.Message)
		case certificatesv1.CertificateApproved:
			approved = true
		}
	}
	switch {
	case !approved:
		return fmt.Sprintf("nobody has approved %s: kubectl certificate approve %s", what, r.Name)
	case len(r.Status.Certificate) == 0:
		return what + " is approved and not signed: does this cluster sign for " + r.Spec.SignerName + "? If not, name one that does (--kubelet-signer), or give --kubelet-cert-file"
	}
	return what + " was signed, but the certificate has ended"
}

// memoryStore keeps a certificate as long as the process lives; a new one costs a request. It implements certificate.Store.
type memoryStore struct {
	current atomic.Pointer[tls.Certificate]
}

func (s *memoryStore) Current() (*tls.Certificate, error) {
	if now := s.current.Load(); now != nil {
		return now, nil
	}
	none := certificate.NoCertKeyError("no certificate yet")
	return nil, &none
}

func (s *memoryStore) Update(cert, key []byte) (*tls.Certificate, error) {
	fresh, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	s.current.Store(&fresh)
	return &fresh, nil
}
