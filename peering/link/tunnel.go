package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// apiServerName is a name in the certificate of every API server, and so is valid for any alias.
const apiServerName = "kubernetes.default.svc"

// errNoAddress means that the peer's API server is reached through the tunnel but has no alias yet.
var errNoAddress = errors.New("the tunnel is down: the address of the peer's API server in it is not known yet")

// config returns the client configuration for the peer's API server, without a credential.
func (l *Link) config() *rest.Config {
	c := &rest.Config{
		Host: l.endpoint.Server, TLSClientConfig: rest.TLSClientConfig{CAData: l.endpoint.CABundle, ServerName: l.endpoint.TLSServerName},
		Dial: l.dialer.DialContext, QPS: -1, UserAgent: "spillwayd",
	}
	if l.endpoint.Via == v1alpha1.APIViaTunnel {
		c.Host = "https://" + apiServerName
		c.ServerName = apiServerName
		c.Proxy = func(*http.Request) (*url.URL, error) { return nil, nil } // a proxy cannot reach addresses in the tunnel
	}
	return c
}

// dialPeer connects to the peer, directly or at its API server's current address in the tunnel. It never falls back
// from the tunnel to a direct connection, because the administrator chose the tunnel deliberately.
func (l *Link) dialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	if l.endpoint.Via == v1alpha1.APIViaTunnel {
		l.mu.Lock()
		addr = l.address
		l.mu.Unlock()
		if addr == "" {
			return nil, errNoAddress
		}
	}
	return (&net.Dialer{Timeout: probeTimeout, KeepAlive: 10 * time.Second}).DialContext(ctx, network, addr)
}

// SetTunnelAddress sets the address of the peer's API server in the tunnel and closes connections to the previous
// address.
func (l *Link) SetTunnelAddress(address string) {
	l.mu.Lock()
	before := l.address
	l.address = address
	l.mu.Unlock()
	if before != address && before != "" && l.endpoint.Via == v1alpha1.APIViaTunnel {
		l.dialer.CloseAll()
		l.streamDialer.CloseAll()
	}
}

// Server describes the peer's API server for messages.
func (l *Link) Server() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ServerName(&l.endpoint, l.address)
}

// ServerName describes a peer's API server for messages. address is its address in the tunnel, if known.
func ServerName(api *v1alpha1.APIEndpoint, address string) string {
	switch {
	case api.Via != v1alpha1.APIViaTunnel:
		return api.Server
	case address == "":
		return "the API server of the peer, through the tunnel,"
	}
	return "the API server of the peer, through the tunnel at " + address + ","
}

// networkPublisher holds the network announcement that a link publishes to the peer.
type networkPublisher struct {
	mu      sync.Mutex
	payload []byte        // guarded by mu; a ClusterNetwork as JSON
	updated chan struct{} // capacity 1
}

func newNetworkPublisher() networkPublisher { return networkPublisher{updated: make(chan struct{}, 1)} }

// PublishNetwork sets the network to announce to the peer. It does not block, and the peer is written to only if its
// copy differs.
func (l *Link) PublishNetwork(network *v1alpha1.ClusterNetwork) {
	payload, err := json.Marshal(network)
	if err != nil {
		panic(err) // plain strings always marshal
	}

	l.publisher.mu.Lock()
	same := string(payload) == string(l.publisher.payload)
	l.publisher.payload = payload
	l.publisher.mu.Unlock()

	if same {
		return
	}
	loop.Trigger(l.publisher.updated)
}

// networkResyncInterval is how often the peer's copy of the announcement is checked.
const networkResyncInterval = 5 * time.Minute

// publishLoop writes the latest announcement to the peer until ctx is canceled, retrying with exponential backoff.
func (l *Link) publishLoop(ctx context.Context) {
	const (
		initialBackoff = time.Second
		maxBackoff     = time.Minute
	)
	timer := time.NewTimer(maxBackoff)
	timer.Stop()

	wait := initialBackoff
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.publisher.updated:
			wait = initialBackoff
		case <-timer.C:
		}

		l.publisher.mu.Lock()
		payload := string(l.publisher.payload)
		l.publisher.mu.Unlock()

		if err := l.writeNetwork(ctx, payload); err != nil {
			if ctx.Err() == nil {
				l.log.Warn("failed to publish the local network to the peer", zap.String("peer", l.name), zap.Error(err))
			}
			timer.Reset(wait)
			wait = min(2*wait, maxBackoff)
			continue
		}

		wait = initialBackoff
		timer.Reset(networkResyncInterval)
	}
}

// writeNetwork stores the announcement in the tenant's network ConfigMap, unless it is up to date.
func (l *Link) writeNetwork(ctx context.Context, payload string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	configMaps := l.Client.CoreV1().ConfigMaps(l.endpoint.TenantNamespace)
	have, err := configMaps.Get(ctx, v1alpha1.NetworkConfigMap, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get the network ConfigMap from peer %s: %w", l.name, err)
	}
	if have.Data[v1alpha1.NetworkKey] == payload {
		return nil
	}

	patch, err := json.Marshal(map[string]any{"data": map[string]string{v1alpha1.NetworkKey: payload}})
	if err != nil {
		return err
	}
	if _, err := configMaps.Patch(ctx, v1alpha1.NetworkConfigMap, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
		return fmt.Errorf("patch the network ConfigMap in peer %s: %w", l.name, err)
	}
	return nil
}
