package admission

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const quotaMessage = "exceeded quota: spillway, requested: pods=1, used: pods=2, limited: pods=2"

// fakeShares admits two pods.
type fakeShares struct {
	lends    atomic.Bool
	admitted atomic.Int32
	delay    time.Duration
}

func (l *fakeShares) Lends() (lends, known bool) { return l.lends.Load(), true }

func (l *fakeShares) Admit(pod *corev1.Pod, dryRun bool) string {
	if l.delay > 0 {
		<-time.After(l.delay)
	}
	if pod.Namespace != "shop" {
		return "the pod does not have the review's namespace"
	}
	if dryRun {
		return ""
	}
	if l.admitted.Add(1) > 2 {
		return quotaMessage
	}

	return ""
}

// newReplica returns a Server with a certificate.
func newReplica(t *testing.T, cert *keyPair, leader func() string) *Server {
	t.Helper()
	client := informertest.NewClientset(&admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	s, err := New(Config{Client: client, Policies: staticPolicies{}, Address: "127.0.0.1:0",
		URL: "https://127.0.0.1:9443", Leader: leader, Log: zaptest.NewLogger(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.listener.Close() })
	s.cert.rotate(cert, time.Now())
	return s
}

func newKeyPair(t *testing.T) *keyPair {
	t.Helper()
	data, err := generateSecretData("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	cert, err := keyPairFromSecret(&corev1.Secret{Data: data})
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// runReplica runs a replica on loopback until the test ends.
func runReplica(t *testing.T) *Server {
	t.Helper()
	s := newReplica(t, newKeyPair(t), nil)
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	t.Cleanup(func() {
		stop()
		wg.Wait()
	})
	return s
}

const (
	leaderIP  = "192.0.2.2"
	standbyIP = "192.0.2.3"
)

// podNetwork is an [http.RoundTripper] that calls the handlers of replicas, so that they can run in virtual time.
type podNetwork struct {
	replicas map[string]*Server // by IP
	handlers sync.WaitGroup
}

// newPodNetwork returns two replicas that share a certificate. The standby believes that the leader has the IP leader.
func newPodNetwork(t *testing.T, leader string) *podNetwork {
	t.Helper()
	cert := newKeyPair(t)
	n := &podNetwork{replicas: map[string]*Server{leaderIP: newReplica(t, cert, nil),
		standbyIP: newReplica(t, cert, func() string { return leader })}}
	n.replicas[standbyIP].leader = leaderClient{cert: cert, http: &http.Client{Transport: n}}
	t.Cleanup(n.handlers.Wait)
	return n
}

func (n *podNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	s := n.replicas[r.URL.Hostname()]
	if s == nil {
		return nil, syscall.ECONNREFUSED
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST "+sharePath+"{key}", s.handleShare)
	responses := make(chan *http.Response, 1)
	n.handlers.Go(func() {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r.Clone(r.Context()))
		responses <- w.Result()
	})

	select {
	case response := <-responses:
		return response, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// reviewPod sends the review of a new pod to the replica with the given IP.
func (n *podNetwork) reviewPod(t *testing.T, ip string) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	url := "https://" + ip + sharePath + n.replicas[ip].cert.current.Load().shareKey
	return postReview(t, &http.Client{Transport: n}, url, podReview(t, "shop", admissionv1.Create, &corev1.Pod{}))
}

// postShareReview sends a review to a running server, as an API server would.
func postShareReview(t *testing.T, s *Server, key string, body []byte) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} //nolint:gosec // the server's identity is not under test
	return postReview(t, client, "https://"+s.listener.Addr().String()+sharePath+key, body)
}

func postReview(t *testing.T, client *http.Client, url string, body []byte) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	response, err := client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	var got admissionv1.AdmissionReview
	if response.StatusCode == http.StatusOK {
		if err := json.NewDecoder(response.Body).Decode(&got); err != nil || got.Response == nil || got.Response.UID != "u" {
			t.Fatalf("invalid response: %v %+v", err, got.Response)
		}
	}
	return response.StatusCode, got.Response
}

// The leader decides, whichever replica receives the review.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPodNetwork(t, leaderIP)
		shares := Shares(&fakeShares{})
		n.replicas[leaderIP].shares.Store(&shares)
		for i, row := range []struct {
			replica string
			want    bool
		}{{leaderIP, true}, {standbyIP, true}, {standbyIP, false}, {leaderIP, false}} {
			code, got := n.reviewPod(t, row.replica)
			if code != http.StatusOK || got.Allowed != row.want {
				t.Fatalf("pod %d: code %d, %+v", i, code, got)
			}
			if !row.want && (got.Result.Message != quotaMessage || got.Result.Reason != metav1.StatusReasonForbidden ||
				got.Result.Code != http.StatusForbidden) {
				t.Errorf("pod %d is not rejected like an exceeded ResourceQuota: %+v", i, got.Result)
			}
		}
	})
}

// TestShare_ReplicasTrustEachOther: the client that forwards reviews accepts the certificate that all replicas share,
// and no other.
func TestShare_ReplicasTrustEachOther(t *testing.T) {
	leader := runReplica(t)
	cert := leader.cert.current.Load()
	standby := newReplica(t, cert, nil)
	url := "https://" + leader.listener.Addr().String() + sharePath + cert.shareKey
	body := podReview(t, "shop", admissionv1.Create, &corev1.Pod{})
	if code, _ := postReview(t, standby.clientFor(cert), url, body); code != http.StatusOK {
		t.Errorf("code %d", code)
	}

	_, err := standby.clientFor(newKeyPair(t)).Post(url, "application/json", bytes.NewReader(body))
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("with another CA: error %v, want a failed verification", err)
	}
}

// Without a working leader, the pod is admitted before the API server times out.
func TestShare_NoLeader(t *testing.T) {
	for name, row := range map[string]struct {
		leader string
		shares *fakeShares
	}{
		"leader unknown":                 {"", nil},
		"leader terminated":              {"192.0.2.4", nil},
		"leader lost its lease":          {leaderIP, nil},
		"stale lease names this replica": {standbyIP, nil},
		"leader hangs":                   {leaderIP, &fakeShares{delay: time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newPodNetwork(t, row.leader)
				if row.shares != nil {
					row.shares.admitted.Store(2)
					shares := Shares(row.shares)
					n.replicas[leaderIP].shares.Store(&shares)
				}

				start := time.Now()
				code, got := n.reviewPod(t, standbyIP)
				if code != http.StatusOK || !got.Allowed {
					t.Errorf("code %d, %+v", code, got)
				}
				if took := time.Since(start); took > shareTimeoutSeconds*time.Second {
					t.Errorf("took %s, longer than the API server waits", took)
				}
			})
		})
	}
}

// A client without the key cannot consume a tenant's share.
func TestShare_WrongKey(t *testing.T) {
	leader := runReplica(t)
	l := &fakeShares{}
	shares := Shares(l)
	leader.shares.Store(&shares)

	for _, key := range []string{"x", strings.Repeat("0", len(leader.cert.current.Load().shareKey))} {
		if code, _ := postShareReview(t, leader, key,
			podReview(t, "shop", admissionv1.Create, &corev1.Pod{})); code != http.StatusNotFound || l.admitted.Load() != 0 {
			t.Errorf("key %q: code %d, and %d pods count", key, code, l.admitted.Load())
		}
	}

	for _, body := range []string{"hello", "{}"} {
		if code, _ := postShareReview(t, leader, leader.cert.current.Load().shareKey, []byte(body)); code != http.StatusBadRequest {
			t.Errorf("%s: code %d", body, code)
		}
	}
}

// The share webhook is registered while there are tenants, fails open and has a short timeout.
func TestEnforceShares(t *testing.T) {
	leader := runReplica(t)
	l := &fakeShares{}
	l.lends.Store(true)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		leader.EnforceShares(ctx, l)
	}()

	registered := func(want int) []admissionregistrationv1.ValidatingWebhook {
		t.Helper()
		for deadline := time.Now().Add(10 * time.Second); ; <-time.After(10 * time.Millisecond) {
			got, err := leader.cfg.Client.AdmissionregistrationV1().ValidatingWebhookConfigurations().Get(t.Context(),
				v1alpha1.WebhookName, metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if len(got.Webhooks) == want {
				return got.Webhooks
			}
			if time.Now().After(deadline) {
				t.Fatalf("%d webhooks, want %d", len(got.Webhooks), want)
			}
		}
	}

	w := registered(1)[0]
	namespaces, err := metav1.LabelSelectorAsSelector(w.NamespaceSelector)
	if err != nil || namespaces.String() != "!"+v1alpha1.LabelSole+","+v1alpha1.LabelTenant {
		t.Errorf("namespace selector %q: %v", namespaces, err)
	}
	if *w.FailurePolicy != admissionregistrationv1.Ignore || *w.TimeoutSeconds != shareTimeoutSeconds ||
		*w.SideEffects != admissionregistrationv1.SideEffectClassNoneOnDryRun {
		t.Errorf("wrong failure policy, timeout or side effects: %+v", w)
	}
	if want := "https://127.0.0.1:9443" + sharePath + leader.cert.current.Load().shareKey; *w.ClientConfig.URL != want {
		t.Errorf("URL %s, want %s", *w.ClientConfig.URL, want)
	}

	l.lends.Store(false)
	registered(0)
	stop()
	<-done
	if leader.shares.Load() != nil {
		t.Error("a former leader still decides reviews")
	}
}
