package credential

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	certutil "k8s.io/client-go/util/cert"
)

const (
	// rootCAConfigMap is where Kubernetes publishes the CAs of its API server, in every namespace. During a CA rotation
	// it has both the old and the new one.
	rootCAConfigMap = "kube-root-ca.crt"
	rootCAKey       = "ca.crt"
	maxCABytes      = 128 << 10
)

// syncCA stores the CAs that the provider publishes and spec.api.caBundle lacks.
func (m *Manager) syncCA(ctx context.Context, in input, secrets *Secrets) error {
	api := m.cfg.Peering.Spec.API
	if len(api.CABundle) == 0 || in.issueTime.IsZero() { // an older provider does not allow the request
		return nil
	}

	cm, err := m.cfg.Remote.ConfigMaps(api.TenantNamespace).Get(ctx, rootCAConfigMap, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err):
		return nil
	case err != nil:
		return fmt.Errorf("get ConfigMap %s from the provider: %w", rootCAConfigMap, err)
	}

	next := secrets.stored
	var valid bool
	if next.ca, valid = additionalCAs(cm.Data[rootCAKey], api.CABundle); !valid || next.ca == secrets.stored.ca {
		return nil
	}

	m.cfg.Log.Info("CAs of peer changed", zap.String("peer", m.cfg.Peering.Name))
	return m.store(ctx, secrets, next)
}

// additionalCAs returns the certificates in published that are not in known, in PEM format.
func additionalCAs(published string, known []byte) (bundle string, valid bool) {
	if len(published) > maxCABytes {
		return "", false
	}

	certs, err := certutil.ParseCertsPEM([]byte(published))
	if err != nil {
		return "", false
	}

	have, _ := certutil.ParseCertsPEM(known) // without a valid one, there would be no connection
	certs = slices.DeleteFunc(certs, func(c *x509.Certificate) bool { return slices.ContainsFunc(have, c.Equal) })
	encoded, err := certutil.EncodeCertificates(certs...)
	return string(encoded), err == nil
}
