package exchange

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/util/retry"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// publishFixture is a cluster in which the Service web has a load balancer. It runs on virtual time.
type publishFixture struct {
	*fixture
	dns    *fake.FakeDynamicClient
	served atomic.Bool // the DNSEndpoint CRD is installed
}

// runPublishTest runs test against a running Exchange in a synctest bubble.
func runPublishTest(t *testing.T, served bool, test func(*publishFixture)) {
	synctest.Test(t, func(t *testing.T) {
		service := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
			Spec:       corev1.ServiceSpec{ClusterIP: "10.96.0.1", Ports: []corev1.ServicePort{{Port: 80}}},
			Status:     corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: []corev1.LoadBalancerIngress{{IP: "192.0.2.1"}}}},
		}

		s := &publishFixture{fixture: newFixture(t, service, endpoints(3))}
		s.served.Store(served)
		s.dns = fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(),
			map[schema.GroupVersionResource]string{clusterset.DNSEndpoints(): "DNSEndpointList"})
		s.dns.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return !s.served.Load(), nil, apierrors.NewNotFound(clusterset.DNSEndpoints().GroupResource(), "")
		})

		e := newExchange(Config{Client: s.core, ClusterID: "id-own",
			Expected: func() ([]string, bool) { return nil, true }, Log: zap.NewNop()}, s.mcsClient)
		e.publisher = newPublisher(e, s.dns)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { e.Run(ctx) })
		defer running.Wait()
		defer cancel()
		test(s)
	})
}

// endpoints returns five endpoints of web, of which the given number are ready.
func endpoints(ready int) *discoveryv1.EndpointSlice {
	out := &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-1",
			Labels: map[string]string{discoveryv1.LabelServiceName: "web"}}, AddressType: discoveryv1.AddressTypeIPv4,
	}
	for i := range 5 {
		isReady := i < ready
		out.Endpoints = append(out.Endpoints, discoveryv1.Endpoint{Addresses: []string{fmt.Sprintf("10.0.0.%d", i+1)},
			Conditions: discoveryv1.EndpointConditions{Ready: &isReady}})
	}
	return out
}

func (s *publishFixture) scale(ready int) {
	s.Helper()
	if _, err := s.core.DiscoveryV1().EndpointSlices("shop").Update(s.Context(), endpoints(ready), metav1.UpdateOptions{}); err != nil {
		s.Fatal(err)
	}
}

// export creates or updates the ServiceExport of web with the given public names.
func (s *publishFixture) export(names string) {
	s.Helper()
	exports := s.mcsClient.ServiceExports("shop")
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		serviceExport, err := exports.Get(s.Context(), "web", metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			serviceExport, err = exports.Create(s.Context(),
				&mcs.ServiceExport{ObjectMeta: metav1.ObjectMeta{Name: "web"}}, metav1.CreateOptions{})
		}
		if err == nil {
			serviceExport.Annotations = map[string]string{v1alpha1.AnnotationDNSName: names}
			_, err = exports.Update(s.Context(), serviceExport, metav1.UpdateOptions{})
		}
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
}

// expect waits, and then checks the DNSEndpoint's records, formatted as NAME TARGET WEIGHT, and the reason of the
// Published condition.
func (s *publishFixture) expect(what string, after time.Duration, records, reason string) {
	s.Helper()
	<-time.After(after)
	synctest.Wait()
	got := "none"
	have, err := s.dns.Resource(clusterset.DNSEndpoints()).Namespace("shop").Get(s.Context(), "web", metav1.GetOptions{})
	if err == nil {
		got = ""
		for _, r := range clusterset.RecordsOf(have) {
			got += fmt.Sprintf("%s %s %d;", r.DNSName, r.Targets[0], clusterset.WeightOf([]clusterset.Record{r}))
		}
	} else if !apierrors.IsNotFound(err) {
		s.Fatal(err)
	}

	serviceExport, err := s.mcsClient.ServiceExports("shop").Get(s.Context(), "web", metav1.GetOptions{})
	if err != nil {
		s.Fatal(err)
	}

	gotReason := ""
	if c := meta.FindStatusCondition(serviceExport.Status.Conditions, v1alpha1.ConditionPublished); c != nil {
		gotReason = c.Reason
	}
	if strings.TrimSuffix(got, ";") != records || gotReason != reason {
		s.Errorf("%s: %q, %s; want %q, %s", what, got, gotReason, records, reason)
	}
}

// Weights follow the ready pods at a limited rate, but drop to 0 immediately.
func TestPublish_Weights(t *testing.T) {
	runPublishTest(t, true, func(s *publishFixture) {
		s.export("shop.example.com")
		s.expect("at first", time.Second, "shop.example.com 192.0.2.1 3", reasonPublished)
		s.scale(4)
		s.expect("soon after scaling up", time.Second, "shop.example.com 192.0.2.1 3", reasonPublished)
		s.scale(5)
		s.expect("later", minWeightInterval, "shop.example.com 192.0.2.1 5", reasonPublished)
		s.scale(0)
		s.expect("without a pod", 100*time.Millisecond, "shop.example.com 192.0.2.1 0", reasonPublished)
		s.scale(1)
		s.expect("soon after one is back", time.Second, "shop.example.com 192.0.2.1 0", reasonPublished)
		s.expect("later", minWeightInterval, "shop.example.com 192.0.2.1 1", reasonPublished)

		writes := 0
		for _, a := range s.dns.Actions() {
			if a.GetVerb() == "create" || a.GetVerb() == "update" {
				writes++
			}
		}

		if writes != 4 {
			t.Errorf("%d writes, want 4", writes)
		}
	})
}

// Invalid names are reported and do not block valid ones. The DNSEndpoint is deleted with the last name or with the
// Service.
func TestPublish_Names(t *testing.T) {
	runPublishTest(t, true, func(s *publishFixture) {
		s.export("shop_1.example.com,www.example.com")
		s.expect("one is invalid", time.Second, "www.example.com 192.0.2.1 3", reasonInvalid)
		s.export("www.example.com,shop.example.com")
		s.expect("two", time.Second, "www.example.com 192.0.2.1 3;shop.example.com 192.0.2.1 3", reasonPublished)
		s.export("")
		s.expect("none", time.Second, "none", "")
		s.export("www.example.com")
		s.expect("one again", time.Second, "www.example.com 192.0.2.1 3", reasonPublished)
		if err := s.core.CoreV1().Services("shop").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		s.expect("without the Service", time.Second, "none", reasonNoExport)
	})
}

// A DNSEndpoint is deleted with its ServiceExport, even without a garbage collector.
func TestPublish_ExportDeleted(t *testing.T) {
	runPublishTest(t, true, func(s *publishFixture) {
		s.export("shop.example.com")
		s.expect("at first", time.Second, "shop.example.com 192.0.2.1 3", reasonPublished)
		if err := s.mcsClient.ServiceExports("shop").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		s.export("")
		s.expect("exported again, without a name", time.Second, "none", "")
	})
}

// A DNSEndpoint that Spillway did not create is left unchanged.
func TestPublish_NotOwned(t *testing.T) {
	runPublishTest(t, true, func(s *publishFixture) {
		foreign := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "externaldns.k8s.io/v1alpha1", "kind": "DNSEndpoint",
			"metadata": map[string]any{"name": "web", "namespace": "shop"},
			"spec": map[string]any{"endpoints": []any{map[string]any{"dnsName": "a.example.com", "recordType": "A",
				"targets": []any{"192.0.2.7"}}}},
		}}

		endpoints := s.dns.Resource(clusterset.DNSEndpoints()).Namespace("shop")
		if _, err := endpoints.Create(t.Context(), foreign, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}

		s.export("shop.example.com")
		s.expect("with a name", time.Second, "a.example.com 192.0.2.7 0", reasonNotOwned)
		s.export("")
		s.expect("without a name", time.Second, "a.example.com 192.0.2.7 0", "")
		s.export("shop.example.com")
		if err := endpoints.Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		s.expect("when it is gone", time.Second, "shop.example.com 192.0.2.1 3", reasonPublished)
	})
}

// A missing CRD is reported, and the name is published once it is installed. An export without a public name causes no
// requests.
func TestPublish_NotServed(t *testing.T) {
	runPublishTest(t, false, func(s *publishFixture) {
		s.export("")
		s.expect("without a name", time.Minute, "none", "")
		if n := len(s.dns.Actions()); n != 1 { // expect's own request
			t.Errorf("%d requests for DNSEndpoints, want none", n-1)
		}
		s.export("shop.example.com")
		s.expect("without the CRD", time.Minute, "none", reasonNotServed)
		s.served.Store(true)
		s.expect("with the CRD", time.Minute, "shop.example.com 192.0.2.1 3", reasonPublished)
	})
}

func TestPublish_Refused(t *testing.T) {
	runPublishTest(t, true, func(s *publishFixture) {
		var allowed atomic.Bool
		s.dns.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return !allowed.Load(), nil, apierrors.NewBadRequest("webhook denied")
		})
		s.export("shop.example.com")
		s.expect("while admission denies it", time.Second, "none", "WriteRefused")
		allowed.Store(true)
		s.expect("afterwards", time.Minute, "shop.example.com 192.0.2.1 3", reasonPublished)
	})
}
