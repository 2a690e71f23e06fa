package kubelet

import (
	"errors"
	"io"
	"sync"
)

const (
	// readAheadChunkSize is the size of a TLS record. maxReadAhead bounds the buffered bytes.
	readAheadChunkSize = 16 << 10
	maxReadAhead       = 64 << 10
)

var errClosed = errors.New("closed")

// readAheadReader keeps reading while its consumer is busy writing. An API server sends logs in chunks as small as one
// line; coalescing them raises the throughput of a fast log without delaying a slow one.
type readAheadReader struct {
	body io.ReadCloser
	done chan struct{}

	mu       sync.Mutex
	changed  sync.Cond // on mu
	buffered []byte    // guarded by mu
	err      error     // guarded by mu; returned once buffered is drained
}

// newReadAheadReader takes ownership of body. The caller must call Close.
func newReadAheadReader(body io.ReadCloser) *readAheadReader {
	a := &readAheadReader{body: body, done: make(chan struct{})}
	a.changed.L = &a.mu
	go a.run()
	return a
}

func (a *readAheadReader) run() {
	defer close(a.done)
	chunk := make([]byte, readAheadChunkSize)
	for {
		n, err := a.body.Read(chunk)
		if !a.put(chunk[:n], err) {
			return
		}
	}
}

// put blocks until chunk fits into the buffer. It returns false if reading should stop.
func (a *readAheadReader) put(chunk []byte, err error) (more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for a.err == nil && len(a.buffered)+len(chunk) > maxReadAhead {
		a.changed.Wait()
	}
	if a.err != nil {
		return false
	}

	a.buffered = append(a.buffered, chunk...)
	a.err = err
	a.changed.Signal()
	return err == nil
}

// Read returns as many buffered bytes as fit into b.
func (a *readAheadReader) Read(b []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for len(a.buffered) == 0 && a.err == nil {
		a.changed.Wait()
	}

	if len(a.buffered) == 0 {
		return 0, a.err
	}

	n := copy(b, a.buffered)
	a.buffered = append(a.buffered[:0], a.buffered[n:]...)
	a.changed.Signal()
	return n, nil
}

// Close closes the body and waits for the reading goroutine.
func (a *readAheadReader) Close() error {
	err := a.body.Close()
	a.mu.Lock()
	if a.err == nil {
		a.err = errClosed
	}
	a.changed.Broadcast()
	a.mu.Unlock()
	<-a.done
	return err
}
