//go:build linux

package lab

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
)

// auditPolicy logs requests at the Metadata level, without the RequestReceived stage.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: Metadata
`

// AuditLog returns the path of the API server's audit log, which exists only with Options.Audit.
func (c *Cluster) AuditLog() string { return c.layout.auditLog() }

// auditCounter counts the requests in an audit log incrementally.
type auditCounter struct {
	mu      sync.Mutex // guards the following
	offset  int64
	counts  map[RequestKey]int64
	markers int
}

// markerAgent is the user agent of a request that marks a position in the log.
const markerAgent = userAgent + "-marker"

// read counts all requests that completed before the call. The log is written asynchronously but in order, so once the
// marker request appears, all earlier requests are in the log.
func (a *auditCounter) read(ctx context.Context, c *Cluster) ([]RequestCount, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.counts == nil {
		a.counts = map[RequestKey]int64{}
	}

	a.markers++
	marker := fmt.Sprintf("%s/%d", markerAgent, a.markers)
	config := c.Config()
	config.UserAgent = marker

	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", c.Name(), err)
	}
	if err := client.Discovery().RESTClient().Get().AbsPath("/version").Do(ctx).Error(); err != nil {
		return nil, fmt.Errorf("mark the audit log of %s: %w", c.Name(), err)
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	err = poll(ctx, 20*time.Millisecond, func(context.Context) (bool, error) {
		return a.readToMarkerLocked(c.layout.auditLog(), marker)
	})
	if err != nil {
		return nil, fmt.Errorf("read the audit log of %s: %w", c.Name(), err)
	}
	return sortedCounts(a.counts), nil
}

// readToMarkerLocked counts new complete lines up to the marker and reports whether it reached the marker.
func (a *auditCounter) readToMarkerLocked(path, marker string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()

	if _, err := f.Seek(a.offset, io.SeekStart); err != nil {
		return false, err
	}

	lines := bufio.NewReaderSize(f, 1<<20)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return false, errors.New("the marker has not been logged yet")
		}
		if err != nil {
			return false, err
		}

		a.offset += int64(len(line))
		key, agent, err := parseAudit(line)
		if err != nil {
			return false, fmt.Errorf("line %q: %w", bytes.TrimSpace(line), err)
		}
		if agent == marker {
			return true, nil
		}
		if key != (RequestKey{}) {
			a.counts[key]++
		}
	}
}

// auditEvent is the required subset of an audit.k8s.io/v1 Event.
type auditEvent struct {
	Stage      string `json:"stage"`
	RequestURI string `json:"requestURI"`
	Verb       string `json:"verb"`
	UserAgent  string `json:"userAgent"`
	ObjectRef  *struct {
		APIGroup    string `json:"apiGroup"`
		Resource    string `json:"resource"`
		Subresource string `json:"subresource"`
	} `json:"objectRef"`
	ResponseStatus struct {
		Code int `json:"code"`
	} `json:"responseStatus"`
}

// parseAudit returns the request key and the full user agent of one line. The key is empty if the event is not counted.
func parseAudit(line []byte) (RequestKey, string, error) {
	var e auditEvent
	if err := json.Unmarshal(line, &e); err != nil {
		return RequestKey{}, "", err
	}

	longRunning := e.Verb == "watch"
	counted := e.ObjectRef != nil && e.ObjectRef.Resource != "" &&
		(e.Stage == "Panic" || longRunning == (e.Stage == "ResponseStarted"))
	if !counted {
		return RequestKey{}, e.UserAgent, nil
	}

	verb := e.Verb
	if u, err := url.Parse(e.RequestURI); err == nil && verb == "patch" && u.Query().Has("force") {
		verb = "apply" // only server-side apply has this parameter
	}

	return RequestKey{
		Verb: verb, Group: e.ObjectRef.APIGroup, Resource: e.ObjectRef.Resource,
		Subresource: e.ObjectRef.Subresource, Client: clientName(e.UserAgent), Code: e.ResponseStatus.Code,
	}, e.UserAgent, nil
}

// clientName returns the program name from a user agent such as "kubectl/v1.36.3 (linux/amd64) kubernetes/abc".
func clientName(agent string) string {
	if end := strings.IndexAny(agent, "/ "); end >= 0 {
		return agent[:end]
	}
	return agent
}
