//go:build linux

package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"
)

// The owner of a lab serves JSON over HTTP on a socket in the state directory, which only the lab's user can access:
//
//	GET  /status                              []ClusterStatus
//	POST /clusters/{cluster}/link             linkRequest
//	POST /clusters/{cluster}/{kill,restart}   nameRequest
//	POST /clusters/{cluster}/blocks           nameRequest for a node; returns the new block
//	GET  /clusters/{cluster}/requests         []RequestCount
//
// An error is a status above 299 with a one-sentence body.

type linkRequest struct {
	Cut     CutMode        `json:"cut,omitempty"`
	RTT     *time.Duration `json:"rtt,omitempty"`
	Restore bool           `json:"restore,omitempty"`
}

type nameRequest struct {
	Name string `json:"name"`
}

// ClusterStatus is the runtime status of a cluster, which only the lab's owner knows.
type ClusterStatus struct {
	Name       string            `json:"name"`
	Link       LinkState         `json:"link"`
	Components []ComponentStatus `json:"components"`
}

// ComponentStatus is the status of one process of a cluster.
type ComponentStatus struct {
	Name       string  `json:"name"`
	PID        int     `json:"pid"`
	Running    bool    `json:"running"`
	CPUSeconds float64 `json:"cpuSeconds"`
	RSS        int64   `json:"rss"` // bytes
	Log        string  `json:"log"`
}

func socketPath(name string) string { return filepath.Join(Dir(name), "control.sock") }

// Serve lets other processes use the lab (see Attach) until ctx is done. It calls ready once it is listening.
func (l *Lab) Serve(ctx context.Context, ready func()) error {
	ln, err := (&net.ListenConfig{}).Listen(ctx, "unix", socketPath(l.Name()))
	if err != nil {
		return fmt.Errorf("listen on the control socket: %w", err)
	}

	server := &http.Server{Handler: l.controlHandler(), ReadHeaderTimeout: 10 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ln) }()
	ready()

	select {
	case err = <-served:
		return fmt.Errorf("serve the control socket: %w", err)
	case <-ctx.Done():
	}

	err = server.Close()
	<-served
	return err
}

func (l *Lab) controlHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { writeResponse(w, l.statuses(), nil) })
	on := func(pattern string, do func(*http.Request, *Cluster) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			c := l.Cluster(r.PathValue("cluster"))
			if c == nil {
				writeResponse(w, nil, fmt.Errorf("lab %s has no cluster %q, only %s", l.Name(), r.PathValue("cluster"), l.clusterNames()))
				return
			}
			result, err := do(r, c)
			writeResponse(w, result, err)
		})
	}

	on("POST /clusters/{cluster}/link", changeLink)
	on("POST /clusters/{cluster}/kill", func(r *http.Request, c *Cluster) (any, error) {
		name, err := decodeBody[nameRequest](r)
		return struct{}{}, errors.Join(err, c.Kill(r.Context(), name.Name))
	})
	on("POST /clusters/{cluster}/restart", func(r *http.Request, c *Cluster) (any, error) {
		name, err := decodeBody[nameRequest](r)
		return struct{}{}, errors.Join(err, c.Restart(r.Context(), name.Name))
	})

	on("POST /clusters/{cluster}/blocks", func(r *http.Request, c *Cluster) (any, error) {
		node, err := decodeBody[nameRequest](r)
		if err != nil {
			return nil, err
		}
		return c.AddBlock(r.Context(), node.Name)
	})

	on("GET /clusters/{cluster}/requests", func(r *http.Request, c *Cluster) (any, error) {
		return c.Requests(r.Context())
	})
	return mux
}

func changeLink(r *http.Request, c *Cluster) (any, error) {
	request, err := decodeBody[linkRequest](r)
	switch {
	case err != nil:
	case request.Restore:
		err = c.Link().Restore()
	case request.RTT != nil:
		err = c.Link().Slow(*request.RTT)
	case request.Cut != "":
		err = c.Link().Cut(request.Cut)
	}

	return c.Link().State(), err
}

func (l *Lab) clusterNames() string {
	var names []string
	for _, c := range l.clusters {
		names = append(names, c.Name())
	}
	return strings.Join(names, ", ")
}

func (l *Lab) statuses() []ClusterStatus {
	var all []ClusterStatus
	for _, c := range l.clusters {
		s := ClusterStatus{Name: c.Name(), Link: c.Link().State()}
		for _, name := range c.Components() {
			p := c.Component(name)
			u, _ := p.Usage() // zero if the process just exited
			s.Components = append(s.Components, ComponentStatus{
				Name: name, PID: p.PID(), Running: p.Running(), CPUSeconds: u.CPU.Seconds(), RSS: u.RSS, Log: p.Log(),
			})
		}
		all = append(all, s)
	}

	return all
}

func decodeBody[T any](r *http.Request) (T, error) {
	var v T
	return v, json.NewDecoder(r.Body).Decode(&v)
}

func writeResponse(w http.ResponseWriter, result any, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
}

// Statuses requests the status of all clusters from the owner of the named lab.
func Statuses(ctx context.Context, name string) ([]ClusterStatus, error) {
	var all []ClusterStatus
	return all, callControl(ctx, name, []string{"status"}, nil, &all)
}

// callControl sends a request to the owner of the named lab: a GET if request is nil, otherwise a POST. result may be
// nil.
func callControl(ctx context.Context, name string, path []string, request, result any) error {
	method := http.MethodGet
	if request != nil {
		method = http.MethodPost
	}

	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socketPath(name))
	}}}
	defer client.CloseIdleConnections()

	data, err := json.Marshal(request)
	if err != nil {
		return err
	}

	for i := range path {
		path[i] = url.PathEscape(path[i])
	}

	r, err := http.NewRequestWithContext(ctx, method, "http://lab/"+strings.Join(path, "/"), bytes.NewReader(data))
	if err != nil {
		return err
	}

	response, err := client.Do(r)
	if err != nil {
		return fmt.Errorf("the owner of lab %s does not respond (%w): is it a test's lab, or has it died? See `lab status`", name, err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		return fmt.Errorf("read from the owner of lab %s: %w", name, err)
	}
	if response.StatusCode >= 300 {
		return errors.New(strings.TrimSpace(string(text)))
	}
	if result == nil {
		return nil
	}

	return json.Unmarshal(text, result)
}
