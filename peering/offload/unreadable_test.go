package offload

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// fakeAPIServer lists and watches the given JSON policies, and forwards events to the policy watch. All other resources
// are empty.
type fakeAPIServer struct {
	policies []string
	events   chan string
}

func (s *fakeAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	policies := s.policies
	version := "spillway.dev/v1alpha1"
	kind := "OffloadPolicy"
	events := s.events
	switch path.Base(r.URL.Path) {
	case "migrations":
		policies = nil
		kind = "Migration"
		events = nil
	case "peerings":
		policies = nil
		kind = "Peering"
		events = nil
	case "persistentvolumeclaims":
		policies = nil
		version = "v1"
		kind = "PersistentVolumeClaim"
		events = nil
	case "storageclasses":
		policies = nil
		version = "storage.k8s.io/v1"
		kind = "StorageClass"
		events = nil
	case "namespaces", "secrets", "configmaps", "persistentvolumes":
		policies = nil
		version = "meta.k8s.io/v1"
		kind = "PartialObjectMetadata"
		events = nil
	}

	if r.URL.Query().Get("watch") == "" {
		fmt.Fprintf(w, `{"apiVersion":%q,"kind":"%sList","metadata":{"resourceVersion":"1"},"items":[%s]}`, version,
			kind, strings.Join(policies, ","))
		return
	}

	if r.URL.Query().Get("sendInitialEvents") == "true" {
		for _, p := range policies {
			fmt.Fprintf(w, `{"type":"ADDED","object":%s}`, p)
		}
		fmt.Fprintf(w, `{"type":"BOOKMARK","object":{"apiVersion":%q,"kind":%q,"metadata":{"resourceVersion":"1","annotations":{"k8s.io/initial-events-end":"true"}}}}`, version, kind)
	}

	for {
		w.(http.Flusher).Flush()
		select {
		case <-r.Context().Done():
			return
		case event := <-events:
			fmt.Fprint(w, event)
		}
	}
}

func policyJSON(name, version, when, after string) string {
	return fmt.Sprintf(`{"apiVersion":"spillway.dev/v1alpha1","kind":"OffloadPolicy","metadata":{"name":%q,"namespace":%[1]q,"uid":%[1]q,"resourceVersion":%q,"generation":%[2]s},
		"spec":{"when":%q,"burst":{"after":%q}}}`, name, version, when, after)
}

// An unreadable policy does not affect those of other namespaces, at startup or later.
func TestPolicies_OneIsUnreadable(t *testing.T) {
	s := &fakeAPIServer{policies: []string{policyJSON("shop", "1", "Burst", "3s"), policyJSON("typo", "1", "Burst", "1d")},
		events: make(chan string)}
	server := httptest.NewServer(s)
	policies, err := NewPolicies(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { policies.Run(ctx) })
	defer func() {
		cancel()
		running.Wait()
		server.Close()
	}()

	expectBursts := func(want string) {
		t.Helper()
		got := ""
		for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); <-time.After(5 * time.Millisecond) {
			got = ""
			for _, namespace := range []string{"blog", "shop", "typo"} {
				if len(policies.Set(namespace).BurstPolicies()) > 0 {
					got += namespace + " "
				}
			}
			if policies.Synced() && strings.TrimSpace(got) == want {
				return
			}
		}
		t.Fatalf("synced %t; policies are in effect in %q, want %q", policies.Synced(), got, want)
	}

	expectBursts("shop")
	s.events <- `{"type":"MODIFIED","object":` + policyJSON("shop", "2", "Burst", "30") + `}`
	s.events <- `{"type":"ADDED","object":` + policyJSON("blog", "3", "Burst", "3s") + `}`
	expectBursts("blog")
	s.events <- `{"type":"MODIFIED","object":` + policyJSON("typo", "4", "Burst", "24h") + `}`
	expectBursts("blog typo")
}

// The condition is written once, with one Event, and is removed when the object is fixed.
func TestUnreadableReporter(t *testing.T) {
	client := informertest.NewClientset()
	var written []string
	p := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: "typo", Namespace: "shop", UID: "u",
		ResourceVersion: "1", Generation: 2}}
	p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionFits, Status: metav1.ConditionTrue}}

	var patchErr error
	u := &unreadableReporter{client: client, log: zaptest.NewLogger(t),
		patchStatus: func(_ context.Context, s statusObject, conditions []metav1.Condition) error {
			if patchErr != nil {
				return patchErr
			}
			p.Status.Conditions = conditions
			written = append(written, fmt.Sprintf("%s@%s: %d conditions", s.kind, s.GetResourceVersion(), len(conditions)))
			return nil
		}}

	report := func() {
		t.Helper()
		if err := u.report(t.Context(), statusObject{p, "OffloadPolicy", p.Status.Conditions}); err != nil {
			t.Fatal(err)
		}
	}

	report()
	if err := v1alpha1.SetUnreadable(p, map[string]string{"spec.burst.after": `"1d" is not a duration`}); err != nil {
		t.Fatal(err)
	}

	patchErr = apierrors.NewConflict(v1alpha1.OffloadPolicyResource.GroupResource(), "typo", nil)
	report()
	patchErr = nil
	report()
	report()

	c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReadable)
	if c == nil || c.Status != metav1.ConditionFalse || c.Message != `spec.burst.after: "1d" is not a duration` ||
		c.ObservedGeneration != 2 {
		t.Errorf("condition: %+v", c)
	}

	p.Annotations = nil
	report()
	report()
	if diff := cmp.Diff([]string{"OffloadPolicy@1: 2 conditions", "OffloadPolicy@1: 1 conditions"}, written); diff != "" {
		t.Error(diff)
	}

	events, err := client.CoreV1().Events("shop").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(events.Items) != 1 || events.Items[0].Type != corev1.EventTypeWarning ||
		events.Items[0].InvolvedObject.Name != "typo" {
		t.Errorf("%v: events %+v", err, events.Items)
	}
}
