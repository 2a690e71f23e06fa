package admission

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Pod reviews are not authenticated. The namespaces that they name must not reach the webhook configuration, and must
// use bounded memory.
func TestAwaitAnnounced_RegistersNothing(t *testing.T) {
	s := newTestServer(staticPolicies{})
	disconnected, cancel := context.WithCancel(t.Context())
	cancel()
	for _, namespace := range []string{"", "../shop", "A_b", strings.Repeat("a", 1000)} {
		s.awaitAnnounced(disconnected, namespace)
	}

	if len(s.announced)+len(s.lastAwaited) > 0 {
		t.Errorf("invalid names are kept: %v", s.lastAwaited)
	}

	for i := range maxAwaited + 10 {
		s.awaitAnnounced(disconnected, fmt.Sprint("ns-", i))
	}

	if got := s.podMatches(time.Now()); len(got) > 0 {
		t.Errorf("%d namespaces are registered", len(got[0].namespaces))
	}
	if max(len(s.announced), len(s.lastAwaited)) > maxAwaited {
		t.Errorf("%d and %d names are kept", len(s.announced), len(s.lastAwaited))
	}
	if !s.expectPolicy("ns-0", time.Now()) || len(s.podMatches(time.Now())) != 1 {
		t.Error("a policy in such a namespace is not announced")
	}
}

// Whatever the policies, the webhook configuration fits into etcd and covers every namespace.
func TestRegister_Size(t *testing.T) {
	huge := metav1.LabelSelectorRequirement{Key: "app", Operator: metav1.LabelSelectorOpIn}
	for i := range 15000 {
		huge.Values = append(huge.Values, fmt.Sprintf("%060d", i))
	}

	hugeSet := policySet(v1alpha1.OffloadPolicySpec{PodSelector: metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{huge}}})
	var many []*v1alpha1.OffloadPolicy
	for i := range 15 {
		many = append(many, &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)},
			Spec: v1alpha1.OffloadPolicySpec{PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": fmt.Sprint(i)}}}})
	}

	crowded := staticPolicies{}
	manySet := policy.NewSet(many, nil)
	for i := range 1200 {
		crowded[fmt.Sprintf("%063d", i)] = manySet
	}

	for name, policies := range map[string]staticPolicies{"a huge selector": {"a": hugeSet,
		"b": policySet(v1alpha1.OffloadPolicySpec{})}, "many namespaces with many policies": crowded} {
		t.Run(name, func(t *testing.T) {
			s := newTestServer(policies)
			var webhooks []any
			namespaces := map[string]bool{}
			for _, q := range s.podMatches(time.Now()) {
				webhooks = append(webhooks, s.podWebhook(q, nil))
				for _, namespace := range q.namespaces {
					namespaces[namespace] = true
				}
			}

			text, err := json.Marshal(webhooks)
			if err != nil || len(text) > maxConfigBytes || len(namespaces) != len(policies) {
				t.Errorf("%d bytes for %d of %d namespaces: %v", len(text), len(namespaces), len(policies), err)
			}
		})
	}
}

// firstClientListener reports another address for its first maxConnections connections.
type firstClientListener struct {
	net.Listener
	accepted int
}

type firstClientConn struct{ net.Conn }

func (firstClientConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func (l *firstClientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.accepted++
	if err == nil && l.accepted <= maxConnections {
		conn = firstClientConn{conn}
	}
	return conn, err
}

// TestRun_IdleConnections: the webhook answers while another client holds all its connections idle.
func TestRun_IdleConnections(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	client := informertest.NewClientset(&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.WebhookName}})
	s, err := New(Config{Client: client, Policies: staticPolicies{}, Listener: &firstClientListener{Listener: listener}, Log: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}

	var running sync.WaitGroup
	t.Cleanup(running.Wait)

	running.Go(func() { s.Run(t.Context()) })
	running.Go(func() { s.Register(t.Context()) })
	for deadline := time.Now().Add(time.Minute); !s.Ready(); <-time.After(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the webhook has no certificate")
		}
	}

	for n := range maxConnections + 1 {
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		defer transport.CloseIdleConnections()
		response, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Head("https://" + listener.Addr().String())
		if err != nil {
			t.Fatalf("connection %d: %v", n+1, err)
		}
		_ = response.Body.Close()
	}
}
