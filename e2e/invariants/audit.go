package invariants

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
)

// Write is a successful request that changed a namespaced object.
type Write struct {
	// At is when the API server received the request.
	At time.Time
	// Client is the program in the user agent.
	Cluster, Client string
	// Verb is that of the audit log, or evict.
	Verb                      string
	Resource, Namespace, Name string
}

func (w Write) String() string { return w.Verb + " by " + w.Client }

func (w Write) isBySpillway() bool { return w.Client == "spillwayd" || w.Client == "spillway" }

func (w Write) removes(pod *Pod) bool {
	isTarget := w.Name == pod.Name && w.Namespace == pod.Namespace && w.Cluster == pod.Cluster && w.Resource == "pods"
	return isTarget && (w.Verb == "delete" || w.Verb == "evict")
}

// auditLog reads a growing audit log.
type auditLog struct {
	cluster, path string
	offset        int64
}

// auditEvent is the required subset of an audit.k8s.io/v1 Event.
type auditEvent struct {
	Verb, UserAgent, RequestURI string
	RequestReceivedTimestamp    time.Time
	ObjectRef                   struct{ Resource, Subresource, Namespace, Name string }
	ResponseStatus              struct{ Code int }
}

// read returns the writes in the lines that were completed since the last call.
func (a *auditLog) read() ([]Write, error) {
	file, err := os.Open(a.path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	if _, err := file.Seek(a.offset, io.SeekStart); err != nil {
		return nil, err
	}

	var writes []Write
	lines := bufio.NewReader(file)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return writes, nil
		}
		if err != nil {
			return nil, err
		}

		a.offset += int64(len(line))
		if !strings.HasPrefix(string(line), `{"kind":"Event"`) { // the first offset can be inside a line
			continue
		}

		var event auditEvent
		if err := json.Unmarshal(line, &event); err != nil {
			return nil, fmt.Errorf("parse %q: %w", line, err)
		}
		if event.isWrite() {
			writes = append(writes, event.toWrite(a.cluster))
		}
	}
}

func (e auditEvent) isWrite() bool {
	tookEffect := e.ResponseStatus.Code < http.StatusMultipleChoices && !strings.Contains(e.RequestURI, "dryRun=")
	return tookEffect && e.ObjectRef.Namespace != "" && !slices.Contains([]string{"get", "list", "watch"}, e.Verb)
}

func (e auditEvent) toWrite(cluster string) Write {
	client, _, _ := strings.Cut(e.UserAgent, "/")
	w := Write{
		At: e.RequestReceivedTimestamp.Local(), Cluster: cluster, Client: client, Verb: e.Verb,
		Resource: e.ObjectRef.Resource, Namespace: e.ObjectRef.Namespace, Name: e.ObjectRef.Name,
	}

	if e.ObjectRef.Subresource == "eviction" {
		w.Verb = "evict"
	}
	return w
}
