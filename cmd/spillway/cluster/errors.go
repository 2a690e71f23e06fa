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

// Explain turns an error of c's API server into a problem. deed says what was tried, for example "read Peering x".
// A problem stays as it is; nil stays nil.
func Explain(c *Cluster, deed string, err error) error {
	var p *console.Problem
	switch {
	case err == nil:
		return nil
	case errors.As(err, &p):
		return err
	case apierrors.IsUnauthorized(err):
		p = console.Problemf("Log in again or repair the user of that context; `"+c.Ref().Kubectl("auth whoami")+"` shows whether it works.",
			"the API server of %s at %s does not accept your credential: it is missing, expired or invalid", c.Title(), c.Server)
	case apierrors.IsForbidden(err):
		p = console.Problemf("Ask an administrator of that cluster for this right, or use a context that has it.",
			"you may not %s in %s: %s", deed, c.Title(), ServerWords(err))
	case errors.Is(err, context.Canceled):
		p = console.Problemf("Run the same command again to continue.", "interrupted while trying to %s", deed)
	case Unreachable(err):
		p = console.Problemf("Check that the cluster is running and that the server address in the kubeconfig is right.",
			"the API server of %s at %s does not answer: %s", c.Title(), c.Server, networkWords(err))
	case untrusted(err):
		p = console.Problemf("Check the server address and certificate-authority-data of that context in the kubeconfig.",
			"the certificate of %s at %s is not trusted: %s", c.Title(), c.Server, networkWords(err))
	default:
		p = console.Problemf("", "cannot %s in %s: %s", deed, c.Title(), ServerWords(err))
	}
	p.Cause = err
	return p
}

// Unreachable says whether err means that nothing answered at all.
func Unreachable(err error) bool {
	if untrusted(err) {
		return false
	}
	var netErr net.Error
	var opErr *net.OpError
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &opErr) || errors.As(err, &netErr) && netErr.Timeout()
}

func untrusted(err error) bool {
	var authority x509.UnknownAuthorityError
	var host x509.HostnameError
	var invalid x509.CertificateInvalidError
	return errors.As(err, &authority) || errors.As(err, &host) || errors.As(err, &invalid)
}

// networkWords is the innermost useful text of a network error, without the request around it.
func networkWords(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("no answer within %d s", int(ReachTimeout/time.Second))
	}
	var urlErr *url.Error
	if errors.As(err, &urlErr) {
		err = urlErr.Err
	}
	return err.Error()
}

// ServerWords is the message of an API server's error, or the text of any other.
func ServerWords(err error) string {
	var status apierrors.APIStatus
	if errors.As(err, &status) && status.Status().Message != "" {
		return status.Status().Message
	}
	return err.Error()
}
