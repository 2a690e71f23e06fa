package kubelet

import (
	"context"
	"time"

	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	certificatesclient "k8s.io/client-go/kubernetes/typed/certificates/v1"
)

const (
	// approvalRetryInterval and approvalTimeout bound the retries of a CSR's approval. Retrying matters because the
	// certificate manager waits 15 minutes before it creates another CSR.
	approvalRetryInterval = 2 * time.Second
	approvalTimeout       = 5 * time.Minute
)

// onCSRCreated records a CSR that the certificate manager has just created, and approves it if so configured. Approving
// it here avoids watching the signer's CSRs, and so never considers those of other requesters.
func (c *Certificate) onCSRCreated(ctx context.Context, csr *certificatesv1.CertificateSigningRequest) {
	c.csrName.Store(&csr.Name)
	if !c.cfg.Approve {
		return
	}

	approved := csr.DeepCopy()
	approved.Status.Conditions = append(approved.Status.Conditions, certificatesv1.CertificateSigningRequestCondition{
		Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue, Reason: "SpillwayApproved",
		Message: "created and approved by spillwayd for its virtual nodes", LastUpdateTime: metav1.Now(),
	})

	var lastErr error
	err := wait.PollUntilContextTimeout(ctx, approvalRetryInterval, approvalTimeout, true, func(ctx context.Context) (bool, error) {
		_, lastErr = c.cfg.Client.CertificatesV1().CertificateSigningRequests().
			UpdateApproval(ctx, csr.Name, approved, metav1.UpdateOptions{FieldManager: fieldManager})
		if apierrors.IsForbidden(lastErr) || apierrors.IsConflict(lastErr) {
			return true, nil // not permitted, or another approver was faster
		}
		return lastErr == nil, nil
	})
	if err != nil || lastErr != nil {
		c.cfg.Log.Warn("certificate signing request not approved", zap.String("name", csr.Name), zap.NamedError("error", lastErr))
	}
}

const fieldManager = "spillway"

// csrHookClient is a client that calls onCreate for each CSR created through it.
type csrHookClient struct {
	kubernetes.Interface
	onCreate func(context.Context, *certificatesv1.CertificateSigningRequest)
}

func (c csrHookClient) CertificatesV1() certificatesclient.CertificatesV1Interface {
	return csrHookGroupClient{c.Interface.CertificatesV1(), c.onCreate}
}

// IsWatchListSemanticsUnSupported forwards the optional method that client-go's fake clients implement.
func (c csrHookClient) IsWatchListSemanticsUnSupported() bool {
	inner, ok := c.Interface.(interface{ IsWatchListSemanticsUnSupported() bool })
	return ok && inner.IsWatchListSemanticsUnSupported()
}

type csrHookGroupClient struct {
	certificatesclient.CertificatesV1Interface
	onCreate func(context.Context, *certificatesv1.CertificateSigningRequest)
}

func (a csrHookGroupClient) CertificateSigningRequests() certificatesclient.CertificateSigningRequestInterface {
	return csrHookResourceClient{a.CertificatesV1Interface.CertificateSigningRequests(), a.onCreate}
}

type csrHookResourceClient struct {
	certificatesclient.CertificateSigningRequestInterface
	onCreate func(context.Context, *certificatesv1.CertificateSigningRequest)
}

// Create creates a CSR and passes it to onCreate.
func (r csrHookResourceClient) Create(ctx context.Context, csr *certificatesv1.CertificateSigningRequest,
	o metav1.CreateOptions) (*certificatesv1.CertificateSigningRequest, error) {
	created, err := r.CertificateSigningRequestInterface.Create(ctx, csr, o)
	if err == nil {
		r.onCreate(ctx, created)
	}
	return created, err
}
