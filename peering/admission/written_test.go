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

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestRegistrations_AreWrittenWhenTheyDiffer: time alone costs no write, and what somebody took out comes back.
func TestRegistrations_AreWrittenWhenTheyDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meta := metav1.ObjectMeta{Name: v1alpha1.WebhookName, ResourceVersion: "1"}
		client := informertest.NewClientset(
			&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: meta}, &admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: meta})
		s := serving(fixed{})
		s.cfg.Client, s.cfg.Log, s.cert = client, zaptest.NewLogger(t), newCertificate(client, ServiceHost, s.wake)
		s.cert.current.Store(&pair{ca: []byte("ca")})
		l := &lender{}
		l.lends.Store(true)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { s.Register(ctx) })
		running.Go(func() { s.Judge(ctx, l) })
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
			t.Errorf("%d writes in the first hour, want one of each registration", n)
		}

		meta.ResourceVersion = "2" // the fake API server counts no versions
		steering, err := client.AdmissionregistrationV1().MutatingWebhookConfigurations().Update(ctx,
			&admissionregistrationv1.MutatingWebhookConfiguration{ObjectMeta: meta}, metav1.UpdateOptions{})
		if err != nil || len(steering.Webhooks) > 0 {
			t.Fatalf("take the steering out: %v", err)
		}
		shares, err := client.AdmissionregistrationV1().ValidatingWebhookConfigurations().Update(ctx,
			&admissionregistrationv1.ValidatingWebhookConfiguration{ObjectMeta: meta}, metav1.UpdateOptions{})
		if err != nil || len(shares.Webhooks) > 0 {
			t.Fatalf("take the shares out: %v", err)
		}
		if n := writesWithin(registerEvery + 2*lendsEvery); n != 2 {
			t.Errorf("%d writes after both were emptied, want one of each", n)
		}
		if n := writesWithin(time.Hour); n != 0 {
			t.Errorf("%d writes in the hour after that, want none", n)
		}
	})
}
