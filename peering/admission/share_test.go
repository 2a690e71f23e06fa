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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const fullWords = "exceeded quota: spillway, requested: pods=1, used: pods=2, limited: pods=2"

// lender lets two pods in.
type lender struct {
	lends atomic.Bool
	in    atomic.Int32
	slow  time.Duration
}

func (l *lender) Lends() (yes, known bool) { return l.lends.Load(), true }

func (l *lender) Admit(pod *corev1.Pod, dryRun bool) string {
	if l.slow > 0 {
		<-time.After(l.slow)
	}
	if pod.Namespace != "shop" {
		return "the namespace is that of the review"
	}
	if dryRun {
		return ""
	}
	if l.in.Add(1) > 2 {
		return fullWords
	}
	return ""
}

// newReplica returns a Server with a certificate.
func newReplica(t *testing.T, cert *pair, leader func() string) *Server {
	t.Helper()
	client := informertest.NewClientset(&admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	s, err := New(Config{Client: client, Policies: fixed{}, Address: "127.0.0.1:0", URL: "https://127.0.0.1:9443", Leader: leader, Log: zaptest.NewLogger(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.listener.Close() })
	s.cert.take(cert, time.Now())
	return s
}

func newPair(t *testing.T) *pair {
	t.Helper()
	data, err := makeCertificate("127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	cert, err := readPair(&corev1.Secret{Data: data})
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// runReplica runs a replica on loopback until the test ends.
func runReplica(t *testing.T) *Server {
	t.Helper()
	s := newReplica(t, newPair(t), nil)
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	t.Cleanup(func() { stop(); wg.Wait() })
	return s
}

const leadingIP, standingIP = "192.0.2.2", "192.0.2.3"

// podNetwork is an [http.RoundTripper] that calls the handlers of replicas, so that they can run in virtual time.
type podNetwork struct {
	replicas map[string]*Server // by IP
	handlers sync.WaitGroup
}

// newPodNetwork has two replicas with one certificate. The second takes leader for the IP of the one that leads.
func newPodNetwork(t *testing.T, leader string) *podNetwork {
	t.Helper()
	cert := newPair(t)
	n := &podNetwork{replicas: map[string]*Server{leadingIP: newReplica(t, cert, nil), standingIP: newReplica(t, cert, func() string { return leader })}}
	n.replicas[standingIP].leader = leaderClient{cert: cert, http: &http.Client{Transport: n}}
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
	answered := make(chan *http.Response, 1)
	n.handlers.Go(func() {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r.Clone(r.Context()))
		answered <- w.Result()
	})
	select {
	case response := <-answered:
		return response, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// asks sends the review of a new pod to the replica with an IP.
func (n *podNetwork) asks(t *testing.T, ip string) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	url := "https://" + ip + sharePath + n.replicas[ip].cert.current.Load().shareKey
	return postReview(t, &http.Client{Transport: n}, url, review(t, "shop", admissionv1.Create, &corev1.Pod{}))
}

// asks sends a review as an API server does.
func asks(t *testing.T, s *Server, key string, body []byte) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} //nolint:gosec // who answers is not what is tested
	return postReview(t, client, "https://"+s.listener.Addr().String()+sharePath+key, body)
}

func postReview(t *testing.T, client *http.Client, url string, body []byte) (int, *admissionv1.AdmissionResponse) {
	t.Helper()
	answer, err := client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = answer.Body.Close() }()
	var got admissionv1.AdmissionReview
	if answer.StatusCode == http.StatusOK {
		if err := json.NewDecoder(answer.Body).Decode(&got); err != nil || got.Response == nil || got.Response.UID != "u" {
			t.Fatalf("no answer to the review: %v %+v", err, got.Response)
		}
	}
	return answer.StatusCode, got.Response
}

// TestShare: whichever replica is asked, the one that leads counts.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPodNetwork(t, leadingIP)
		shares := Shares(&lender{})
		n.replicas[leadingIP].shares.Store(&shares)
		for i, row := range []struct {
			asked string
			want  bool
		}{{leadingIP, true}, {standingIP, true}, {standingIP, false}, {leadingIP, false}} {
			code, got := n.asks(t, row.asked)
			if code != http.StatusOK || got.Allowed != row.want {
				t.Fatalf("pod %d: code %d, %+v", i, code, got)
			}
			if !row.want && (got.Result.Message != fullWords || got.Result.Reason != metav1.StatusReasonForbidden || got.Result.Code != http.StatusForbidden) {
				t.Errorf("pod %d is not refused as a quota refuses: %+v", i, got.Result)
			}
		}
	})
}

// TestShare_ReplicasTrustEachOther: the client that forwards reviews accepts the certificate that all replicas share, and no other.
func TestShare_ReplicasTrustEachOther(t *testing.T) {
	leading := runReplica(t)
	cert := leading.cert.current.Load()
	standing := newReplica(t, cert, nil)
	url, body := "https://"+leading.listener.Addr().String()+sharePath+cert.shareKey, review(t, "shop", admissionv1.Create, &corev1.Pod{})
	if code, _ := postReview(t, standing.clientFor(cert), url, body); code != http.StatusOK {
		t.Errorf("code %d", code)
	}
	_, err := standing.clientFor(newPair(t)).Post(url, "application/json", bytes.NewReader(body))
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("with another CA: error %v, want a failed verification", err)
	}
}

// TestShare_NobodyLeads: the pod is let in, and soon.
func TestShare_NobodyLeads(t *testing.T) {
	for name, row := range map[string]struct {
		leader string
		shares *lender
	}{
		"none is known":             {"", nil},
		"it has ended":              {"192.0.2.4", nil},
		"it does not lead any more": {leadingIP, nil},
		"it is this one, still":     {standingIP, nil},
		"it hangs":                  {leadingIP, &lender{slow: time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newPodNetwork(t, row.leader)
				if row.shares != nil {
					row.shares.in.Store(2)
					shares := Shares(row.shares)
					n.replicas[leadingIP].shares.Store(&shares)
				}
				began := time.Now()
				code, got := n.asks(t, standingIP)
				if code != http.StatusOK || !got.Allowed {
					t.Errorf("code %d, %+v", code, got)
				}
				if took := time.Since(began); took > shareWithin*time.Second {
					t.Errorf("it took %s: the API server has given up", took)
				}
			})
		})
	}
}

// TestShare_Strangers: whoever reaches the webhook cannot use up the share of a tenant.
func TestShare_Strangers(t *testing.T) {
	leading := runReplica(t)
	l := &lender{}
	shares := Shares(l)
	leading.shares.Store(&shares)
	for _, key := range []string{"x", strings.Repeat("0", len(leading.cert.current.Load().shareKey))} {
		if code, _ := asks(t, leading, key, review(t, "shop", admissionv1.Create, &corev1.Pod{})); code != http.StatusNotFound || l.in.Load() != 0 {
			t.Errorf("key %q: code %d, and %d pods count", key, code, l.in.Load())
		}
	}
	for _, body := range []string{"hello", "{}"} {
		if code, _ := asks(t, leading, leading.cert.current.Load().shareKey, []byte(body)); code != http.StatusBadRequest {
			t.Errorf("%s: code %d", body, code)
		}
	}
}

// TestJudge: the API server is to ask about pods of tenants while there are some, and never waits long.
func TestJudge(t *testing.T) {
	leading := runReplica(t)
	l := &lender{}
	l.lends.Store(true)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); leading.Judge(ctx, l) }()
	registered := func(want int) []admissionregistrationv1.ValidatingWebhook {
		t.Helper()
		for deadline := time.Now().Add(10 * time.Second); ; <-time.After(10 * time.Millisecond) {
			got, err := leading.cfg.Client.AdmissionregistrationV1().ValidatingWebhookConfigurations().Get(t.Context(), v1alpha1.WebhookName, metav1.GetOptions{})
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
		t.Errorf("it asks about namespaces with %q: %v", namespaces, err)
	}
	if *w.FailurePolicy != admissionregistrationv1.Ignore || *w.TimeoutSeconds != shareWithin || *w.SideEffects != admissionregistrationv1.SideEffectClassNoneOnDryRun {
		t.Errorf("the provider's API server waits: %+v", w)
	}
	if want := "https://127.0.0.1:9443" + sharePath + leading.cert.current.Load().shareKey; *w.ClientConfig.URL != want {
		t.Errorf("it asks at %s, want %s", *w.ClientConfig.URL, want)
	}
	l.lends.Store(false)
	registered(0)
	stop()
	<-ended
	if leading.shares.Load() != nil {
		t.Error("a replica that does not lead any more answers")
	}
}
