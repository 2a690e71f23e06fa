package logs

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStore_Request(t *testing.T) {
	var got *http.Request
	var body []byte
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		zip, err := gzip.NewReader(r.Body)
		if err == nil {
			body, err = io.ReadAll(zip)
		}
		if err != nil {
			t.Error(err)
		}
		got = r
	}))
	defer server.Close()

	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	ca := write("..ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	write("Authorization", "Bearer one\n")
	write("X-Scope-OrgID", "shop")
	store, err := NewStore(StoreConfig{URL: server.URL, Format: Loki, HeadersDir: dir, CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}

	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "shop", Name: "web-5d4f-x", UID: "u", Labels: map[string]string{"app": "web", "pod-template-hash": "5d4f"},
			OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-5d4f", Controller: new(true)}},
		},
		Spec: corev1.PodSpec{NodeName: "spillway-cloud"},
	}

	src := newSource(pod, "main", 1)
	for _, token := range []string{"Bearer one", "Bearer two"} {
		write("Authorization", token)
		outcome, err := store.Send(t.Context(),
			[]*chunk{{source: src, lines: []line{{timestamp: 5, text: "a"}, {timestamp: 6, text: "b \"c\""}}}})
		if outcome != Taken || err != nil {
			t.Fatal(outcome, err)
		}
		if got.URL.Path != "/loki/api/v1/push" || got.Header.Get("Authorization") != token || got.Header.Get("X-Scope-OrgID") != "shop" {
			t.Errorf("%s %v", got.URL, got.Header)
		}
	}

	var sent, want any
	const text = `{"streams": [{
		"stream": {"namespace": "shop", "pod": "web-5d4f-x", "container": "main", "node_name": "spillway-cloud", "app": "web", "job": "shop/web"},
		"values": [["5", "a"], ["6", "b \"c\""]]}]}`
	if err := json.Unmarshal(body, &sent); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(text), &want); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, sent); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}

	var names []string
	for _, a := range resourceAttributes(src) {
		names = append(names, a.Key+"="+a.Value.GetStringValue())
	}

	if diff := cmp.Diff([]string{
		"service.name=web", "k8s.namespace.name=shop", "k8s.pod.name=web-5d4f-x", "k8s.pod.uid=u", "k8s.container.name=main",
		"k8s.container.restart_count=", "k8s.node.name=spillway-cloud", "k8s.deployment.name=web", "k8s.pod.label.app=web",
	}, names); diff != "" {
		t.Errorf("attributes: -want +got:\n%s", diff)
	}
}

func TestNewStore_InvalidConfig(t *testing.T) {
	for name, row := range map[string]struct {
		cfg  StoreConfig
		want string
	}{
		"no scheme":      {StoreConfig{URL: "loki:3100", Format: OTLP}, "must be a URL"},
		"another scheme": {StoreConfig{URL: "grpc://loki:3100", Format: OTLP}, "must be a URL"},
		"nothing":        {StoreConfig{Format: OTLP}, "must be a URL"},
		"a format":       {StoreConfig{URL: "http://loki", Format: "gelf"}, "must be otlp or loki"},
		"no such file":   {StoreConfig{URL: "http://loki", Format: OTLP, CAFile: "/none"}, "read the CA file"},
		"no certificate": {StoreConfig{URL: "http://loki", Format: OTLP, CAFile: "store_test.go"}, "no PEM certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := NewStore(row.cfg); err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("got %v, want %q", err, row.want)
			}
		})
	}
}

func TestStore_Classify(t *testing.T) {
	store, err := NewStore(StoreConfig{URL: "http://store", Format: OTLP})
	if err != nil {
		t.Fatal(err)
	}

	for code, want := range map[int]Outcome{
		200: Taken, 204: Taken, 301: Failed, 400: Refused, 401: Failed, 403: Failed, 404: Failed, 408: Failed,
		413: TooLarge, 422: Refused, 429: Failed, 500: Failed, 503: Failed,
	} {
		t.Run(fmt.Sprint(code), func(t *testing.T) {
			if got, _ := store.classify(code, nil); got != want {
				t.Errorf("%d: %s, want %s", code, got, want)
			}
		})
	}
}

// A batch that is too large is split, and only a line that is too large by itself is dropped.
func TestSender_TooLarge(t *testing.T) {
	var got []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Streams []lokiStream }
		zip, err := gzip.NewReader(r.Body)
		if err == nil {
			err = json.NewDecoder(zip).Decode(&request)
		}
		if err != nil {
			t.Error(err)
		}

		size := 0
		for _, s := range request.Streams {
			for _, v := range s.Values {
				size += len(v[1])
			}
		}

		if size > 10 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return
		}

		for _, s := range request.Streams {
			for _, v := range s.Values {
				got = append(got, v[1])
			}
		}
	}))
	defer server.Close()

	store, err := NewStore(StoreConfig{URL: server.URL, Format: Loki})
	if err != nil {
		t.Fatal(err)
	}

	s := &sender{store: store, checkpoints: newCheckpointStore(Config{}), log: zap.NewNop()}
	cp := s.checkpoints.claim("web")
	src := &source{}
	spans := []span{{1, 9, 1}}
	s.deliver(t.Context(), []*chunk{
		{source: src, lines: []line{{text: "aaaa"}, {text: "bbbb"}, {text: strings.Repeat("x", 11)}, {text: "cccc"}},
			checkpoint: cp, spans: spans},
		{source: src, lines: []line{{text: "dddd"}}, checkpoint: s.checkpoints.claim("other"), spans: spans},
	})

	if want := []string{"aaaa", "bbbb", "cccc", "dddd"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if diff := cmp.Diff(spans, cp.sent); diff != "" {
		t.Errorf("checkpoint: -want +got:\n%s", diff)
	}
}

// The checkpoints of 3000 containers fit easily. Above the limit, the least recently active ones are dropped.
func TestCheckpoints_SizeLimit(t *testing.T) {
	all := map[string][]span{}
	now := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC).UnixNano()
	for i := range 3000 {
		at := now + int64(i)*1_234_567_891
		all[fmt.Sprintf("%08x-%04x-4fff-8fff-%012x/main", uint32(i)*2654435761, i*40503&0xffff,
			int64(i)*11400714819323&0xffffffffffff)] = []span{
			{at, at + 777_777_777, 1}, {at + 888_888_888, at + 999_999_999, 2}}
	}

	text, dropped, err := encodeCheckpoints(all, maxCheckpointSize)
	if err != nil || dropped > 0 || len(text) > maxCheckpointSize/3 {
		t.Errorf("%d bytes, %d dropped, %v", len(text), dropped, err)
	}

	decoded, err := decodeCheckpoints(text)
	if diff := cmp.Diff(all, decoded); err != nil || diff != "" {
		t.Errorf("%v, -want +got:\n%s", err, diff)
	}

	text, dropped, err = encodeCheckpoints(all, 50_000)
	if err != nil || len(text) > 50_000 || len(text) < 35_000 {
		t.Errorf("%d bytes of 50000, %v", len(text), err)
	}
	if decoded, err = decodeCheckpoints(text); err != nil || len(decoded) != 3000-dropped {
		t.Errorf("%d checkpoints, %d dropped, %v", len(decoded), dropped, err)
	}

	for _, spans := range decoded {
		if spans[0].From < now+int64(dropped)*1_234_567_891 {
			t.Fatal("a less recently active checkpoint was kept")
		}
	}

	if _, err := decodeCheckpoints(bytes.Repeat([]byte("x"), 10)); err == nil {
		t.Error("invalid data was decoded")
	}
}

func BenchmarkEncodeOTLP(b *testing.B) {
	src := &source{namespace: "shop", pod: "web", container: "main"}
	c := &chunk{source: src}
	for i := range 10_000 {
		c.lines = append(c.lines, line{timestamp: int64(i), text: strings.Repeat("x", 100)})
	}

	b.SetBytes(10_000 * 100)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := encodeOTLP([]*chunk{c}); err != nil {
			b.Fatal(err)
		}
	}
}
