package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
)

// maxTime is later than any line.
const maxTime = int64(math.MaxInt64)

const (
	// minRetryDelay and maxRetryDelay bound the backoff between retries.
	minRetryDelay = 500 * time.Millisecond
	maxRetryDelay = 30 * time.Second
	// staleStreamTimeout is how long a stream may continue after the status shows that its container was replaced,
	// since it may have a backlog.
	staleStreamTimeout = 5 * time.Second
)

// chunk is the lines that a reader passes to the sender in one turn.
type chunk struct {
	source *source
	lines  []line
	size   int
	// checkpoint advances to spans once these lines are sent.
	checkpoint *checkpoint
	spans      []span
}

// containerReader reads the log of one container of one pod, across restarts.
type containerReader struct {
	collector  *Collector
	container  string
	checkpoint *checkpoint
	openSlots  chan struct{} // the semaphore of the pod's node
	changed    chan struct{} // capacity 1; signaled when pod or deleted changes

	mu      sync.Mutex
	pod     *corev1.Pod    // guarded by mu; the latest version
	deleted bool           // guarded by mu
	stream  followedStream // guarded by mu; the latest followed stream
}

// update passes the latest version of the pod to the reader, or nil if the pod was deleted.
func (r *containerReader) update(pod *corev1.Pod) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pod == nil {
		r.deleted = true
	} else {
		r.pod = pod
		r.cancelStaleStreamLocked()
	}
	loop.Trigger(r.changed)
}

func (r *containerReader) latest() (pod *corev1.Pod, deleted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pod, r.deleted
}

// run reads until the pod is deleted and its log has been read, or ctx is done.
func (r *containerReader) run(ctx context.Context) {
	var done completedLogs
	backoff := newBackoff()
	for ctx.Err() == nil {
		pod, deleted := r.latest()
		request, ok := r.pendingRequest(pod, done)
		if !ok {
			if deleted {
				return
			}
			r.wait(ctx, nil)
			continue
		}

		n, err := r.read(ctx, pod, request)
		switch {
		case ctx.Err() != nil:
			return
		case isLogExhausted(request, err):
			done.add(request)
		case deleted:
			return
		default:
			if n > 0 {
				backoff = newBackoff()
			}
			r.waitToRetry(ctx, pod, err, backoff.Step())
		}
	}
}

// pendingRequest returns the request for the container's next unread log, or false if there is none yet.
func (r *containerReader) pendingRequest(pod *corev1.Pod, done completedLogs) (logRequest, bool) {
	status := findContainerStatus(pod, r.container)
	if status == nil {
		return logRequest{}, false
	}
	return nextRequest(status, done)
}

// isLogExhausted reports whether a request that ended with err need not be repeated: its container has terminated, and
// the log was either read to its end or deleted at the peer.
func isLogExhausted(request logRequest, err error) bool {
	if request.follow {
		return false
	}
	return err == nil || apierrors.IsBadRequest(err) || apierrors.IsNotFound(err)
}

// add marks the log that a request asked for as completed.
func (c *completedLogs) add(request logRequest) {
	if request.previous {
		c.previous = request.containerID
	} else {
		c.current = request.containerID
	}
}

// waitToRetry logs the error of a request, if any, and blocks until the delay has passed, the pod changes or ctx is done.
func (r *containerReader) waitToRetry(ctx context.Context, pod *corev1.Pod, err error, delay time.Duration) {
	if err != nil {
		r.collector.cfg.Log.Debug("retrying log request", zap.String("namespace", pod.Namespace), zap.String("pod", pod.Name),
			zap.String("container", r.container), zap.Error(err))
	}

	timer := time.NewTimer(delay)
	defer timer.Stop()
	r.wait(ctx, timer.C)
}

func newBackoff() wait.Backoff {
	return wait.Backoff{Duration: minRetryDelay, Cap: maxRetryDelay, Steps: math.MaxInt, Factor: 2, Jitter: 0.5}
}

// wait blocks until the pod changes, the timer fires or ctx is done.
func (r *containerReader) wait(ctx context.Context, timer <-chan time.Time) {
	select {
	case <-ctx.Done():
	case <-r.changed:
	case <-timer:
	}
}

// read opens one stream, passes its new lines to the sender, and returns their number.
func (r *containerReader) read(ctx context.Context, pod *corev1.Pod, request logRequest) (n int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	known := r.checkpoint.read
	options := &corev1.PodLogOptions{Container: r.container, Previous: request.previous, Follow: request.follow, Timestamps: true}
	before := maxTime
	if request.previous {
		before = request.startedAt
	}
	if since := lastEndBefore(known, before); since > 0 {
		options.SinceTime = &metav1.Time{Time: time.Unix(0, since)} // sinceTime is truncated to seconds
	}

	in, err := r.open(ctx, pod, options)
	if err != nil {
		return 0, err
	}
	defer in.Close()

	if request.follow {
		r.setStream(followedStream{request.containerID, cancel})
	}

	streams := streamsOpen.WithLabelValues(pod.Spec.NodeName)
	streams.Inc()
	defer streams.Dec()

	forwarder := streamForwarder{reader: r, dedup: newDeduplicator(known), source: newSource(pod, r.container, request.restarts)}
	return forwarder.forward(ctx, newLineScanner(in), !request.follow)
}

// open requests a log. It limits concurrent requests, so that startup does not overload the API server.
func (r *containerReader) open(ctx context.Context, pod *corev1.Pod, options *corev1.PodLogOptions) (io.ReadCloser, error) {
	select {
	case r.openSlots <- struct{}{}:
		defer func() { <-r.openSlots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	in, err := r.collector.cfg.Client.CoreV1().Pods(pod.Namespace).GetLogs(pod.Name, options).Stream(ctx)
	if err != nil {
		return nil, fmt.Errorf("read log of container %s of %s/%s: %w", r.container, pod.Namespace, pod.Name, err)
	}
	return in, nil
}

// followedStream is an open stream that continues until its container terminates.
type followedStream struct {
	containerID string
	cancel      func()
}

// setStream records the open stream, and the container instance that it is assumed to belong to.
func (r *containerReader) setStream(f followedStream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stream = f
	r.cancelStaleStreamLocked()
}

// cancelStaleStreamLocked cancels a stream that outlives its container. Such a stream was opened before the status
// showed a restart, and actually follows the next instance.
func (r *containerReader) cancelStaleStreamLocked() {
	if r.stream.cancel == nil {
		return
	}
	if s := findContainerStatus(r.pod, r.container); s != nil && s.State.Running != nil && s.ContainerID != r.stream.containerID {
		time.AfterFunc(staleStreamTimeout, r.stream.cancel)
		r.stream.cancel = nil
	}
}

// streamForwarder passes the new lines of one stream to the sender, in chunks.
type streamForwarder struct {
	reader    *containerReader
	dedup     *deduplicator
	source    *source
	chunk     *chunk
	lineCount int

	midLine   bool // the last fragment did not end its line
	lineIsNew bool // the current line has not been forwarded before
}

// forward consumes a stream and returns the number of new lines. It forwards an unterminated last line only if the
// container has terminated.
func (f *streamForwarder) forward(ctx context.Context, in *lineScanner, terminated bool) (int, error) {
	for {
		l, err := in.next()
		unterminated := errors.Is(err, errUnterminatedLine)
		switch {
		case unterminated && terminated:
			f.addIfNew(l)
			return f.lineCount, f.flush(ctx)
		case unterminated || errors.Is(err, io.EOF):
			return f.lineCount, f.flush(ctx)
		case err != nil:
			return f.lineCount, errors.Join(err, f.flush(ctx))
		}

		f.addIfNew(l)

		// Without a buffered line, the next read may block, and the chunk must not wait for it.
		if f.chunk != nil && (f.chunk.size >= maxChunkSize || !in.hasBufferedLine()) {
			if err := f.flush(ctx); err != nil {
				return f.lineCount, err
			}
		}
	}
}

// addIfNew adds a line to the chunk unless it is a duplicate. The first fragment of a long line decides for all of them.
func (f *streamForwarder) addIfNew(l line) {
	if !f.midLine {
		f.lineIsNew = f.dedup.isNew(l.timestamp)
	}
	f.midLine = l.partial

	if f.lineIsNew {
		f.add(l)
	}
}

func (f *streamForwarder) add(l line) {
	if f.chunk == nil {
		f.chunk = &chunk{source: f.source, checkpoint: f.reader.checkpoint}
	}
	f.chunk.lines = append(f.chunk.lines, l)
	f.chunk.size += len(l.text) + lineOverhead
	if !l.partial {
		f.dedup.record(l.timestamp)
		f.lineCount++
	}
}

// flush blocks until the sender takes the current chunk.
func (f *streamForwarder) flush(ctx context.Context) error {
	if f.chunk == nil {
		return nil
	}

	f.chunk.spans = f.dedup.latestSpans()
	select {
	case f.reader.collector.chunks <- f.chunk:
		f.reader.checkpoint.read = f.chunk.spans
		f.chunk = nil
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
