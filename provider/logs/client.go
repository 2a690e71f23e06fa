package logs

import (
	"fmt"
	"net/http"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// streamReceiveBufferSize limits the unread data of an HTTP/2 stream. Go's default of 4 MiB is too much for a thousand
// containers.
const streamReceiveBufferSize = 64 << 10

// Client returns a clientset with small per-stream buffers, suited to many log streams that may be blocked.
func Client(config *rest.Config) (*kubernetes.Clientset, error) {
	tls, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}

	proxy := config.Proxy
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}

	transport, err := rest.HTTPWrappersForConfig(config, &http.Transport{
		Proxy: proxy, TLSClientConfig: tls, ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second, IdleConnTimeout: time.Minute,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: streamReceiveBufferSize, SendPingTimeout: 30 * time.Second,
			PingTimeout: 15 * time.Second},
	})
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}

	client, err := kubernetes.NewForConfigAndClient(config, &http.Client{Transport: transport})
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}
	return client, nil
}
