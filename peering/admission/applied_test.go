package admission

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A resync writes nothing unless a configuration was modified, in which case it is restored.
func TestWebhookConfigs_WrittenOnlyOnDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meta := metav1.ObjectMeta{Name: v1alpha1.WebhookName, ResourceVersion: "1"}
		client := informertest.NewClientset(
			&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: meta},
			&admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: meta})
		s := newTestServer(staticPolicies{})
		s.cfg.Client = client
		s.cfg.Log = zaptest.NewLogger(t)
		s.cert = newCertManager(client, ServiceHost, s.wake)
		s.cert.current.Store(&keyPair{ca: []byte("ca")})
		l := &fakeShares{}
		l.lends.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { s.Register(ctx) })
		running.Go(func() { s.EnforceShares(ctx, l) })
		writesWithin := func(d time.Duration) (n int) {
			<-time.After(d)
			synctest.Wait()
			for _, a := range client.Actions() {
				if a.GetVerb() == "patch" {
					n++
				}
			}
			client.ClearActions()
			return n
		}
		if n := writesWithin(time.Hour); n != 2 {
			t.Errorf("%d writes in the first hour, want one of each configuration", n)
		}

		meta.ResourceVersion = "2" // the fake client does not increment resource versions
		steering, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().Update(ctx,
			&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: meta}, metav1.UpdateOptions{})
		if err != nil || len(steering.Webhooks) > 0 {
			t.Fatalf("empty the mutating configuration: %v", err)
		}
		shares, err := client.AdmissionregistrationV1().ValidatingWebhookConfigurations().Update(ctx,
			&admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: meta}, metav1.UpdateOptions{})
		if err != nil || len(shares.Webhooks) > 0 {
			t.Fatalf("empty the validating configuration: %v", err)
		}
		if n := writesWithin(resyncInterval + 2*tenantPollInterval); n != 2 {
			t.Errorf("%d writes after both were emptied, want one of each", n)
		}
		if n := writesWithin(time.Hour); n != 0 {
			t.Errorf("%d writes in the hour after that, want none", n)
		}
	})
}
