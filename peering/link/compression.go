package link

import (
	"net/http"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

// disableWatchCompression asks for uncompressed watches. An API server compresses each event by itself, which saves
// little and costs CPU at both ends, and the client holds a gzip reader for each open watch. Lists stay compressed.
func disableWatchCompression(config *rest.Config) {
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &uncompressedWatchTransport{next} })
}

type uncompressedWatchTransport struct{ next http.RoundTripper }

func (t *uncompressedWatchTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("watch") {
		r = utilnet.CloneRequest(r)
		r.Header.Set("Accept-Encoding", "identity")
	}
	return t.next.RoundTrip(r)
}

// WrappedRoundTripper implements utilnet.RoundTripperWrapper, which client-go uses to close idle connections.
func (t *uncompressedWatchTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
