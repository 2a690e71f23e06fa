package link

import (
	"fmt"
	"io"
	"net/http"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

// maxResponseBytes limits a response from a peer, so that one peer cannot exhaust the memory of the process. It is
// enough for a list of 20,000 pods. Watches are exempt; the client limits each of their events.
const maxResponseBytes = 256 << 20

// limitResponses makes responses longer than limit bytes fail.
func limitResponses(config *rest.Config, limit int64) {
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &limitingTransport{next, limit} })
}

type limitingTransport struct {
	next  http.RoundTripper
	limit int64
}

func (b *limitingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.next.RoundTrip(r)
	if err != nil || r.URL.Query().Has("watch") {
		return resp, err
	}
	resp.Body = &limitedBody{ReadCloser: resp.Body, remaining: b.limit, limit: b.limit}
	return resp, nil
}

// WrappedRoundTripper implements utilnet.RoundTripperWrapper, which client-go uses to close idle connections.
func (b *limitingTransport) WrappedRoundTripper() http.RoundTripper { return b.next }

var _ utilnet.RoundTripperWrapper = &limitingTransport{}

// limitedBody returns an error at the limit, so that a truncated response is not mistaken for a complete one.
type limitedBody struct {
	io.ReadCloser
	remaining, limit int64
}

func (b *limitedBody) Read(buf []byte) (int, error) {
	if b.remaining < 0 {
		return 0, fmt.Errorf("the peer's response exceeds %d MiB", b.limit>>20)
	}
	if int64(len(buf)) > b.remaining+1 {
		buf = buf[:b.remaining+1]
	}

	n, err := b.ReadCloser.Read(buf)
	b.remaining -= int64(n)
	if b.remaining < 0 && err == nil {
		return n - 1, nil
	}
	return n, err
}
