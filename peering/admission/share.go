package admission

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
)

const (
	// sharePath is the path prefix of the share webhook. It is followed by a secret that only API servers and replicas
	// know. Admitted pods count against a tenant's share, so an unauthenticated client could otherwise exhaust it.
	sharePath = "/share/"
	// forwardTimeout bounds a request to the leader. It is shorter than the API server's webhook timeout.
	forwardTimeout = time.Second
	// forwardedHeader marks a request that another replica forwarded.
	forwardedHeader = "Spillway-Passed-On"
)

// Shares tracks what the tenants of this cluster may use. Only the leader has this state.
type Shares interface {
	// Lends reports whether the cluster has tenants. known is false until the caches have synced.
	Lends() (lends, known bool)
	// Admit returns the reason to reject the creation or resize of a pod, or "" to admit it.
	Admit(pod *corev1.Pod, dryRun bool) (refusal string)
}

var shareReviewsTotal = metrics.NewCounter(metrics.Spec{
	Name: "spillway_share_reviews_total",
	Help: "Admission reviews of tenant pods on a provider, by decision: admitted; refused because the tenant would exceed its share; passed_on to the " +
		"leader; unjudged (admitted unchecked) because no leader was known or it did not respond.",
	In: metrics.Controller, Labels: []string{"decision"},
})

// shareKey derives the secret path segment from the private key, so that all replicas agree on it.
func shareKey(privateKey []byte) string {
	mac := hmac.New(sha256.New, privateKey)
	mac.Write([]byte(sharePath))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// handleShare checks whether a pod fits into its tenant's share, or forwards the review to the leader. If there is no
// leader, the pod is admitted: ResourceQuotas still limit each namespace.
func (s *Server) handleShare(w http.ResponseWriter, r *http.Request) {
	if s.draining.Load() {
		w.Header().Set("Connection", "close")
	}

	cert := s.cert.current.Load()
	if cert == nil || !hmac.Equal([]byte(r.PathValue("key")), []byte(cert.shareKey)) {
		w.Header().Set("Connection", "close")
		http.NotFound(w, r)
		return
	}

	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxReviewBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	var decision string
	var result []byte
	if shares := s.shares.Load(); shares != nil {
		decision, result, err = reviewShare(*shares, body)
	} else {
		decision = "passed_on"
		if result, err = s.forwardToLeader(r, cert, body); err != nil {
			decision, result, err = reviewShare(nil, body)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	shareReviewsTotal.WithLabelValues(decision).Inc()
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(result) // on failure the API server admits the pod
}

// reviewShare decides an AdmissionReview and returns the encoded response. With nil shares it admits every pod.
func reviewShare(shares Shares, body []byte) (decision string, result []byte, err error) {
	var review admissionv1.AdmissionReview
	if err := json.Unmarshal(body, &review); err != nil || review.Request == nil {
		return "", nil, fmt.Errorf("send an AdmissionReview (admission.k8s.io/v1): %v", err)
	}

	response := &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
	decision = "unjudged"
	if shares != nil {
		decision = "admitted"
		var pod corev1.Pod
		if err := json.Unmarshal(review.Request.Object.Raw, &pod); err != nil {
			return "", nil, fmt.Errorf("decode the pod: %w", err)
		}

		pod.Namespace = review.Request.Namespace
		if reason := shares.Admit(&pod, review.Request.DryRun != nil && *review.Request.DryRun); reason != "" {
			decision = "refused"
			response.Allowed = false
			response.Result = &metav1.Status{Status: metav1.StatusFailure, Code: http.StatusForbidden,
				Reason: metav1.StatusReasonForbidden, Message: reason}
		}
	}

	review.Request = nil
	review.Response = response
	result, err = json.Marshal(review)
	return decision, result, err
}

// leaderClient is an HTTP client for the other replicas, which serve the same certificate.
type leaderClient struct {
	cert *keyPair
	http *http.Client
}

// forwardToLeader sends a review to the leader and returns its response.
func (s *Server) forwardToLeader(incoming *http.Request, cert *keyPair, body []byte) ([]byte, error) {
	leader := ""
	if s.cfg.Leader != nil && incoming.Header.Get(forwardedHeader) == "" {
		leader = s.cfg.Leader()
	}
	if leader == "" {
		return nil, errors.New("no other replica is known to be the leader")
	}

	ctx, cancel := context.WithTimeout(incoming.Context(), forwardTimeout)
	defer cancel()

	port := s.listener.Addr().(*net.TCPAddr).Port // all replicas listen on the same port
	url := "https://" + net.JoinHostPort(leader, strconv.Itoa(port)) + sharePath + cert.shareKey
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}

	request.Header.Set(forwardedHeader, "true")
	response, err := s.clientFor(cert).Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()

	result, err := io.ReadAll(io.LimitReader(response.Body, maxReviewBytes))
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("the leader responded with %s", response.Status)
	}
	if err != nil {
		return nil, err
	}
	return result, nil
}

// clientFor returns the client for the leader. Its connections are reused until the certificate changes.
func (s *Server) clientFor(cert *keyPair) *http.Client {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.leader.cert != cert {
		if s.leader.http != nil {
			s.leader.http.CloseIdleConnections()
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(cert.ca)
		s.leader = leaderClient{cert: cert, http: &http.Client{Transport: &http.Transport{
			TLSClientConfig:     &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, ServerName: s.cert.host},
			MaxIdleConnsPerHost: maxConnections / 2, IdleConnTimeout: idleTimeout / 2,
		}}}
	}

	return s.leader.http
}
