// Package clustertest provides fake clusters for CLI tests: in-memory API servers, and controllers that reconcile
// Peerings like spillwayd.
//
// The servers validate no schema and run no pods. New starts two clusters, home and cloud, and writes a kubeconfig for
// both.
package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/spillway-dev/spillway/tunnel/report"
)

// Token is the bearer token that Server accepts, also as the signature of a JSON Web Token.
const Token = "let-me-in"

// Server is a schemaless in-memory API server. It supports objects of any kind, list, watch, patch and finalizers.
type Server struct {
	*httptest.Server
	denied      []string // forbidden requests, as "verb resource"
	NoCRDs      bool
	NoTransfers bool // discovery is that of a version without VolumeTransfers
	NoMCS       bool // do not serve the Multi-Cluster Services API
	// ReportToken is the token that agents require for their reports, and that the TokenRequest API issues. If it is
	// empty, reports are unauthenticated.
	ReportToken string
	// reports whether to reject an eviction, given the number so far; nil allows all
	BlockEviction func(pod string, evictions int) bool

	mu      sync.Mutex
	objects map[string]map[string]any // keyed by path without /status
	version int
	log     []apiEvent
	changed chan struct{} // closed on the next event
	writes  []string      // "METHOD path" of each write request
	reads   []string
	evicted int
}

type apiEvent struct {
	Type   string         `json:"type"`
	Object map[string]any `json:"object"`
	path   string
}

// NewServer starts a server with the given cluster ID. It stops when the test ends.
func NewServer(t *testing.T, id string) *Server {
	s := &Server{objects: map[string]map[string]any{}, changed: make(chan struct{})}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(s.serve))
	s.Config.ErrorLog = zap.NewStdLog(zap.NewNop()) // silence errors from clients that disconnect
	s.StartTLS()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	s.Put("/api/v1/namespaces/kube-system", map[string]any{"metadata": map[string]any{"name": "kube-system", "uid": id}})
	return s
}

// Deny replaces the set of forbidden requests, each given as "verb resource".
func (s *Server) Deny(permissions ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denied = permissions
}

func (s *Server) isDenied(permission string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.denied, permission)
}

// Put stores an object without recording a write.
func (s *Server) Put(path string, object map[string]any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store(path, object)
}

// Drop deletes an object as another client would, without recording a write.
func (s *Server) Drop(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(path, s.objects[path])
}

// Written returns the writes since the last call.
func (s *Server) Written() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	writes := s.writes
	s.writes = nil
	return writes
}

func (s *Server) Paths() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects))
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if header := r.Header.Get("Authorization"); header != "Bearer "+Token && !strings.HasSuffix(header, "."+Token) {
		writeError(w, http.StatusUnauthorized, metav1.StatusReasonUnauthorized, "Unauthorized")
		return
	}

	s.recordRead(r)
	if r.URL.Path == "/apis" { // discovery, if a test has stored it
		s.get(w, r.URL.Path)
		return
	}

	path, isStatus := strings.CutSuffix(r.URL.Path, "/status")
	collection, named := splitPath(path)
	resource := collection[strings.LastIndex(collection, "/")+1:]
	switch {
	case r.URL.Path == "/apis/spillway.dev/v1alpha1" && !s.NoCRDs:
		WriteJSON(w, s.resources())
	case r.URL.Path == "/apis/spillway.dev/v1alpha1", r.URL.Path == "/apis/about.k8s.io",
		s.NoMCS && strings.HasPrefix(r.URL.Path, "/apis/multicluster.x-k8s.io/"):
		writeError(w, http.StatusNotFound, metav1.StatusReasonNotFound, "the server could not find the requested resource")
	case r.URL.Path == "/apis/cilium.io/v2", r.URL.Path == "/apis/crd.projectcalico.org/v1": // discovery, if a test has stored it
		s.get(w, path)
	case strings.HasSuffix(r.URL.Path, "/eviction"):
		s.evict(w, strings.TrimSuffix(r.URL.Path, "/eviction"))
	case resource == "selfsubjectaccessreviews":
		s.reviewAccess(w, r)
	case s.isDenied(strings.ToLower(r.Method) + " " + resource):
		writeError(w, http.StatusForbidden, metav1.StatusReasonForbidden, "user may not "+strings.ToLower(r.Method)+" "+resource)
	case strings.HasSuffix(path, "/serviceaccounts/"+report.Reader+"/token"):
		s.issueToken(w)
	case resource == "invited" && strings.HasSuffix(path, "/token"):
		s.issueInvitationToken(w, r)
	case strings.HasSuffix(path, "/proxy/report"):
		s.proxyReport(w, r)
	case r.URL.Query().Has("sendInitialEvents"): // informers then list
		writeError(w, http.StatusBadRequest, metav1.StatusReasonBadRequest, "streaming lists are not supported")
	case r.Method == http.MethodGet && !named && r.URL.Query().Has("watch"):
		s.watch(w, r, collection, resource)
	case r.Method == http.MethodGet && !named:
		s.list(w, r, collection, resource)
	case r.Method == http.MethodGet:
		s.get(w, path)
	case r.Method == http.MethodDelete && !named:
		s.deleteCollection(w, r, collection, resource)
	default:
		s.write(w, r, path, isStatus)
	}
}

// splitPath returns the collection path of path, and whether path names an object.
func splitPath(path string) (collection string, named bool) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	rest := parts[2:] // api/v1/…
	if parts[0] == "apis" && len(parts) > 3 {
		rest = parts[3:]
	}
	if len(rest) > 2 && rest[0] == "namespaces" {
		rest = rest[2:]
	}
	if len(rest) > 1 {
		return path[:strings.LastIndex(path, "/")], true
	}

	return path, false
}

func (s *Server) reviewAccess(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r)
	if err != nil {
		writeError(w, http.StatusBadRequest, metav1.StatusReasonBadRequest, err.Error())
		return
	}
	attributes := body["spec"].(map[string]any)["resourceAttributes"].(map[string]any)
	denied := s.isDenied(fmt.Sprintf("%s %s", attributes["verb"], attributes["resource"]))
	WriteJSON(w, map[string]any{"status": map[string]any{"allowed": !denied}})
}

// issueToken serves the TokenRequest for agent reports.
func (s *Server) issueToken(w http.ResponseWriter) {
	switch {
	case s.isDenied("create token"):
		writeError(w, http.StatusForbidden, metav1.StatusReasonForbidden, "user may not create token")
	case s.ReportToken == "":
		writeError(w, http.StatusNotFound, metav1.StatusReasonNotFound, "serviceaccounts "+report.Reader+" not found")
	default:
		WriteJSON(w, map[string]any{"status": map[string]any{"token": s.ReportToken}})
	}
}

// proxyReport serves a node agent's report. The agent uses HTTPS if and only if it requires a token.
func (s *Server) proxyReport(w http.ResponseWriter, r *http.Request) {
	path := strings.Replace(r.URL.Path, "/nodes/https:", "/nodes/", 1)
	switch secure := path != r.URL.Path; {
	case s.ReportToken == "" && secure:
		http.Error(w, "server gave HTTP response to HTTPS client", http.StatusBadGateway)
	case s.ReportToken != "" && (!secure || r.Header.Get(report.TokenHeader) != "Bearer "+s.ReportToken):
		http.Error(w, "Unauthorized", http.StatusUnauthorized)
	default:
		s.get(w, path)
	}
}

// readBody decodes a JSON or protobuf request body. It returns nil for an empty body.
func readBody(r *http.Request) (map[string]any, error) {
	data, err := io.ReadAll(r.Body)
	if err != nil || len(data) == 0 {
		return nil, err
	}

	if bytes.HasPrefix(data, []byte("k8s\x00")) {
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(data, nil, nil)
		if err != nil {
			return nil, err
		}
		if data, err = json.Marshal(object); err != nil {
			return nil, err
		}
	}

	var body map[string]any
	return body, json.Unmarshal(data, &body)
}

func (s *Server) get(w http.ResponseWriter, path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if object, ok := s.objects[path]; ok {
		WriteJSON(w, object)
		return
	}
	writeError(w, http.StatusNotFound, metav1.StatusReasonNotFound, path+" not found")
}

// inCollection reports whether path is in collection. A cluster-wide collection includes the resource's objects in
// every namespace.
func inCollection(path, collection, resource string) bool {
	parent := path[:strings.LastIndex(path, "/")]
	prefix := strings.TrimSuffix(collection, resource)
	return parent == collection || (strings.HasPrefix(parent, prefix+"namespaces/") && strings.HasSuffix(parent, "/"+resource))
}

func matchesSelectors(r *http.Request, object map[string]any) bool {
	meta, _ := object["metadata"].(map[string]any)
	set := labels.Set{}
	have, _ := meta["labels"].(map[string]any)
	for key, value := range have {
		set[key] = fmt.Sprint(value)
	}

	node := ""
	if spec, ok := object["spec"].(map[string]any); ok {
		node, _ = spec["nodeName"].(string)
	}

	involved, _ := object["involvedObject"].(map[string]any)
	byLabel, _ := labels.Parse(r.URL.Query().Get("labelSelector"))
	byField, _ := fields.ParseSelector(r.URL.Query().Get("fieldSelector"))
	return byLabel.Matches(set) && byField.Matches(fields.Set{"metadata.name": fmt.Sprint(meta["name"]), "spec.nodeName": node,
		"involvedObject.uid": fmt.Sprint(involved["uid"])})
}

func (s *Server) list(w http.ResponseWriter, r *http.Request, collection, resource string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	items := []any{}
	for _, path := range slices.Sorted(maps.Keys(s.objects)) {
		if inCollection(path, collection, resource) && matchesSelectors(r, s.objects[path]) {
			items = append(items, s.objects[path])
		}
	}

	list := map[string]any{"metadata": map[string]any{"resourceVersion": fmt.Sprint(s.version)}, "items": items}
	if wantsMetadata(r) {
		list["apiVersion"] = "meta.k8s.io/v1"
		list["kind"] = "PartialObjectMetadataList"
	}
	WriteJSON(w, list)
}

// deleteCollection deletes the objects of a collection that match the request's selectors.
func (s *Server) deleteCollection(w http.ResponseWriter, r *http.Request, collection, resource string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(s.objects)) {
		if inCollection(path, collection, resource) && matchesSelectors(r, s.objects[path]) {
			s.writes = append(s.writes, r.Method+" "+path)
			s.remove(path, s.objects[path])
		}
	}
	WriteJSON(w, map[string]any{})
}

func (s *Server) watch(w http.ResponseWriter, r *http.Request, collection, resource string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	var next int
	_, _ = fmt.Sscan(r.URL.Query().Get("resourceVersion"), &next)

	for {
		s.mu.Lock()
		events := slices.Clone(s.log[next:])
		changed := s.changed
		next = len(s.log)
		s.mu.Unlock()

		for _, event := range events {
			if inCollection(event.path, collection, resource) && matchesSelectors(r, event.Object) {
				_ = json.NewEncoder(w).Encode(event)
			}
		}

		w.(http.Flusher).Flush()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// evict deletes a pod if its budget allows it.
func (s *Server) evict(w http.ResponseWriter, path string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	old, exists := s.objects[path]
	switch {
	case !exists:
		writeError(w, http.StatusNotFound, metav1.StatusReasonNotFound, path+" not found")
	case s.isTerminating(path[:strings.Index(path, "/pods/")]):
		s.remove(path, old) // as the namespace controller does
		status := apierrors.NewForbidden(corev1.Resource("pods"), path, errors.New("the namespace is being terminated")).ErrStatus
		status.APIVersion = "v1"
		status.Kind = "Status"
		status.Details.Causes = []metav1.StatusCause{{Type: corev1.NamespaceTerminatingCause}}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusForbidden)
		_ = json.NewEncoder(w).Encode(status)
	case s.BlockEviction != nil && s.BlockEviction(path[strings.LastIndex(path, "/")+1:], s.evicted):
		writeError(w, http.StatusTooManyRequests, metav1.StatusReasonTooManyRequests,
			"Cannot evict pod as it would violate the pod's disruption budget.")
	default:
		s.evicted++
		s.writes = append(s.writes, "EVICT "+path)
		s.remove(path, old)
		w.WriteHeader(http.StatusCreated)
	}
}

func (s *Server) isTerminating(path string) bool {
	metadata, _ := s.objects[path]["metadata"].(map[string]any)
	return metadata["deletionTimestamp"] != nil
}

// write creates, updates, patches or deletes the object at path.
func (s *Server) write(w http.ResponseWriter, r *http.Request, path string, isStatus bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	body, err := readBody(r)
	if err != nil {
		writeError(w, http.StatusBadRequest, metav1.StatusReasonBadRequest, err.Error())
		return
	}
	if r.Method == http.MethodPost {
		path += "/" + body["metadata"].(map[string]any)["name"].(string)
	}

	old, exists := s.objects[path]
	if !exists && (r.Method == http.MethodDelete || r.Method == http.MethodPut ||
		r.Header.Get("Content-Type") == "application/merge-patch+json") {
		writeError(w, http.StatusNotFound, metav1.StatusReasonNotFound, path+" not found")
		return
	}
	if exists && r.Method == http.MethodPost {
		writeError(w, http.StatusConflict, metav1.StatusReasonAlreadyExists, path+" already exists")
		return
	}

	s.writes = append(s.writes, r.Method+" "+r.URL.Path)
	if r.Method == http.MethodDelete {
		WriteJSON(w, s.remove(path, old))
		return
	}

	object := copyObject(old)
	switch {
	case isStatus:
		object["status"] = body["status"]
	case r.Method == http.MethodPatch:
		mergeInto(object, body)
	default:
		object = body
	}
	WriteJSON(w, s.store(path, object))
}

// remove deletes the object at path, or sets its deletionTimestamp if it has finalizers.
func (s *Server) remove(path string, old map[string]any) map[string]any {
	object := copyObject(old)
	meta := object["metadata"].(map[string]any)
	if finalizers, _ := meta["finalizers"].([]any); len(finalizers) == 0 {
		delete(s.objects, path)
		s.record("DELETED", path, object)
		return object
	}
	meta["deletionTimestamp"] = time.Now().UTC().Format(time.RFC3339)
	return s.store(path, object)
}

// store saves a copy of object, sets its UID, generation and resource version, and notifies watchers.
func (s *Server) store(path string, object map[string]any) map[string]any {
	object = copyObject(object)
	old, exists := s.objects[path]
	meta := object["metadata"].(map[string]any)
	if meta["uid"] == nil {
		meta["uid"] = fmt.Sprintf("uid-%d", s.version+1)
	}

	generation, _ := meta["generation"].(float64)
	if !exists || fmt.Sprint(old["spec"]) != fmt.Sprint(object["spec"]) {
		meta["generation"] = generation + 1
	}
	if finalizers, _ := meta["finalizers"].([]any); exists && len(finalizers) == 0 && meta["deletionTimestamp"] != nil {
		delete(s.objects, path)
		s.record("DELETED", path, object)
		return object
	}

	s.objects[path] = object
	kind := "ADDED"
	if exists {
		kind = "MODIFIED"
	}

	s.record(kind, path, object)
	return object
}

func (s *Server) record(kind, path string, object map[string]any) {
	s.version++
	object["metadata"].(map[string]any)["resourceVersion"] = fmt.Sprint(s.version)
	s.log = append(s.log, apiEvent{kind, object, path})
	close(s.changed)
	s.changed = make(chan struct{})
}

// mergeInto applies an RFC 7386 merge patch, which approximates server-side apply for objects with one writer per
// field.
func mergeInto(object, patch map[string]any) {
	for key, value := range patch {
		inner, isMap := value.(map[string]any)
		have, hasMap := object[key].(map[string]any)
		switch {
		case value == nil:
			delete(object, key)
		case isMap && hasMap:
			mergeInto(have, inner)
		default:
			object[key] = value
		}
	}
}

func copyObject(object map[string]any) map[string]any {
	data, _ := json.Marshal(object)
	clone := map[string]any{}
	_ = json.Unmarshal(data, &clone)
	if clone == nil {
		clone = map[string]any{}
	}
	return clone
}

func WriteJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value)
}

func writeError(w http.ResponseWriter, code int, reason metav1.StatusReason, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(metav1.Status{
		TypeMeta: metav1.TypeMeta{Kind: "Status", APIVersion: "v1"},
		Status:   metav1.StatusFailure, Code: int32(code), Reason: reason, Message: message,
	})
}

// Report creates the Node of r and serves r as its agent's report through the node proxy.
func (s *Server) Report(t *testing.T, r report.Node, ready bool, labels map[string]any) {
	data, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}

	var object map[string]any
	if err := json.Unmarshal(data, &object); err != nil {
		t.Fatal(err)
	}

	object["metadata"] = map[string]any{"name": r.Node}
	s.Put(fmt.Sprintf("/api/v1/nodes/%s:9640/proxy/report", r.Node), object)
	status := map[string]any{"conditions": []any{map[string]any{"type": "Ready",
		"status": map[bool]string{true: "True", false: "False"}[ready]}}}
	s.Put("/api/v1/nodes/"+r.Node, map[string]any{"metadata": map[string]any{"name": r.Node, "labels": labels}, "status": status})
}
