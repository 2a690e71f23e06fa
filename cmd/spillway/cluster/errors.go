package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// WrapError converts an error from c's API server to a console.Problem. operation describes the request, for example
// "read Peering x". nil and Problems are returned unchanged.
func WrapError(c *Cluster, operation string, err error) error {
	var p *console.Problem
	switch {
	case err == nil:
		return nil
	case errors.As(err, &p):
		return err
	case apierrors.IsUnauthorized(err):
		p = console.Problemf("Log in again or fix the user of that context; `"+c.Ref().Kubectl("auth whoami")+"` shows whether it works.",
			"the API server of %s at %s does not accept your credential: it is missing, expired or invalid", c.Title(), c.Server)
	case apierrors.IsForbidden(err):
		p = console.Problemf("Ask an administrator of that cluster for this permission, or use a context that has it.",
			"you may not %s in %s: %s", operation, c.Title(), StatusMessage(err))
	case errors.Is(err, context.Canceled):
		p = console.Problemf("Run the same command again to continue.", "interrupted while trying to %s", operation)
	case IsUnreachable(err):
		p = console.Problemf("Check that the cluster is running and that the server address in the kubeconfig is correct.",
			"the API server of %s at %s does not answer: %s", c.Title(), c.Server, networkMessage(err))
	case isUntrustedCertificate(err):
		p = console.Problemf("Check the server address and certificate-authority-data of that context in the kubeconfig.",
			"the certificate of %s at %s is not trusted: %s", c.Title(), c.Server, networkMessage(err))
	default:
		p = console.Problemf("", "cannot %s in %s: %s", operation, c.Title(), StatusMessage(err))
	}

	p.Cause = err
	return p
}

// IsUnreachable reports whether err is a connection error or a timeout.
func IsUnreachable(err error) bool {
	if isUntrustedCertificate(err) {
		return false
	}
	var netErr net.Error
	var opErr *net.OpError
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &opErr) || (errors.As(err, &netErr) && netErr.Timeout())
}

func isUntrustedCertificate(err error) bool {
	var authority x509.UnknownAuthorityError
	var host x509.HostnameError
	var invalid x509.CertificateInvalidError
	return errors.As(err, &authority) || errors.As(err, &host) || errors.As(err, &invalid)
}

// networkMessage returns the message of a network error without the request's method and URL.
func networkMessage(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("no answer within %d s", int(RequestTimeout/time.Second))
	}
	var urlErr *url.Error
	if errors.As(err, &urlErr) {
		err = urlErr.Err
	}
	return err.Error()
}

// StatusMessage returns the message of an API status error, or err.Error() for other errors.
func StatusMessage(err error) string {
	var status apierrors.APIStatus
	if errors.As(err, &status) && status.Status().Message != "" {
		return status.Status().Message
	}
	return err.Error()
}
