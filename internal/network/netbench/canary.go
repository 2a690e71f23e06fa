package netbench

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	canaryAttemptTimeout = 5 * time.Second
	canaryRetryInterval  = 500 * time.Millisecond
)

// Canary tests, from inside a twin, the paths that a workload uses.
type Canary struct {
	Pod        netip.AddrPort // a Server at home
	Service    string         // the DNS name of a Service of that Server, with the same port
	APIServer  string         // HOST:PORT
	AccountDir string         // has the ServiceAccount's token and ca.crt
	HostIP     string
	// Wait is how long each test is retried, because endpoints and routes can follow the pod's start.
	Wait time.Duration
}

// CanaryResult has the last error of each test, or "" if it passed. The CLI of another version may read it.
type CanaryResult struct {
	HostIP       string `json:"hostIP"`
	PodError     string `json:"podError,omitempty"`
	DNSError     string `json:"dnsError,omitempty"`
	ServiceError string `json:"serviceError,omitempty"`
	APIError     string `json:"apiError,omitempty"`
	// NoToken means that the API server was not called. Without a token, its address in a twin is the provider's.
	NoToken bool `json:"noToken,omitempty"`
}

// Run runs all tests concurrently. Their combination shows the cause of a failure.
func (c Canary) Run(ctx context.Context) CanaryResult {
	_, err := os.Stat(filepath.Join(c.AccountDir, "token"))
	result := CanaryResult{HostIP: c.HostIP, NoToken: errors.Is(err, fs.ErrNotExist)}

	var group sync.WaitGroup
	group.Go(func() {
		result.PodError = c.retry(ctx, func(ctx context.Context) error { return echoOnce(ctx, c.Pod) })
	})
	group.Go(func() { result.DNSError, result.ServiceError = c.callService(ctx) })
	if !result.NoToken {
		group.Go(func() { result.APIError = c.retry(ctx, c.callAPIServer) })
	}

	group.Wait()
	return result
}

// retry returns "" once attempt succeeds, or its last error after c.Wait.
func (c Canary) retry(ctx context.Context, attempt func(context.Context) error) string {
	deadline := time.Now().Add(c.Wait)
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, canaryAttemptTimeout)
		err := attempt(attemptCtx)
		cancel()
		if err == nil {
			return ""
		}
		if !time.Now().Before(deadline) {
			return err.Error()
		}

		select {
		case <-ctx.Done():
			return err.Error()
		case <-time.After(canaryRetryInterval):
		}
	}
}

func echoOnce(ctx context.Context, target netip.AddrPort) error {
	_, err := measureTCPLatency(ctx, Options{Target: target, Count: 1})
	return err
}

func (c Canary) callService(ctx context.Context) (dnsError, serviceError string) {
	var addresses []netip.Addr
	dnsError = c.retry(ctx, func(ctx context.Context) (err error) {
		addresses, err = net.DefaultResolver.LookupNetIP(ctx, "ip", c.Service)
		return err
	})
	if dnsError != "" {
		return dnsError, ""
	}

	target := netip.AddrPortFrom(addresses[0].Unmap(), c.Pod.Port())
	return "", c.retry(ctx, func(ctx context.Context) error { return echoOnce(ctx, target) })
}

// callAPIServer checks that the API server has home's certificate and accepts the pod's token.
func (c Canary) callAPIServer(ctx context.Context) error {
	token, tokenErr := os.ReadFile(filepath.Join(c.AccountDir, "token"))
	ca, caErr := os.ReadFile(filepath.Join(c.AccountDir, "ca.crt"))
	if err := errors.Join(tokenErr, caErr); err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.APIServer+"/api", nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("get %s: %w", request.URL, err)
	}
	defer response.Body.Close()

	// Authorization follows authentication, so Forbidden also shows that the token is valid.
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusForbidden {
		return fmt.Errorf("get %s: %s", request.URL, response.Status)
	}
	return nil
}
