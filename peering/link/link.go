package link

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
	"k8s.io/client-go/util/connrotation"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/internal/runtime/tracing"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	probeInterval      = 5 * time.Second // after a successful probe
	probeRetryInterval = time.Second     // after a failed probe
	probeTimeout       = 3 * time.Second
	LostAfter          = 10 * time.Second // time without a response until the peer is considered lost
	watchdogInterval   = 500 * time.Millisecond
)

// ErrCredentialMissing means that the Secret named in spec.api does not exist or has no token, and that the
// controller has received no credential either.
var ErrCredentialMissing = errors.New("credential missing")

// Link is a consumer's connection to one peer.
type Link struct {
	name     string
	endpoint v1alpha1.APIEndpoint
	Renewal  string // the first of the long-lived credentials that the link was created with
	tokens   *tokenSource
	log      *zap.Logger
	onChange func() // called when State may have changed; does not block

	Access       *rest.Config // includes the credential; read-only
	Client       kubernetes.Interface
	dialer       *connrotation.Dialer // for Client; its connections are closed when the peer is lost and when it recovers
	streamDialer *connrotation.Dialer // for Access; log and exec streams survive an outage if TCP does
	Peering      *informer.Cache[*v1alpha1.Peering]
	cancel       context.CancelFunc
	wg           sync.WaitGroup

	mu           sync.Mutex
	started      time.Time // guarded by mu
	lastResponse time.Time // guarded by mu; zero before the first response
	err          error     // guarded by mu; result of the last probe
	lost         bool      // guarded by mu
	version      string    // guarded by mu; the peer's Kubernetes version
	requested    *requests // guarded by mu; the requests stored in the peer; nil while unknown
	address      string    // guarded by mu; the API server's address in the tunnel; empty while unknown
	publisher    networkPublisher
	requester    namespaceRequester
}

// Dial creates a Link and starts its goroutines without waiting for the peer. credential is the token from
// spec.api.secretName; if it is empty, every request fails with ErrCredentialMissing. The caller must call Close.
func Dial(ctx context.Context, p *v1alpha1.Peering, credential string, log *zap.Logger, onChange func()) (*Link, error) {
	var credentials []string
	if credential != "" {
		credentials = []string{credential}
	}
	return DialWithCredentials(ctx, p, credentials, log, onChange)
}

// DialWithCredentials is like Dial, but uses the first of several credentials that the peer accepts.
func DialWithCredentials(ctx context.Context, p *v1alpha1.Peering, credentials []string, log *zap.Logger, onChange func()) (*Link, error) {
	ctx, cancel := context.WithCancel(ctx)
	l := &Link{
		name: p.Name, endpoint: *p.Spec.API.DeepCopy(), Renewal: cmp.Or(credentials...), log: log, onChange: onChange,
		cancel: cancel, started: time.Now(),
		address: network.APIAddress(&p.Spec), publisher: newNetworkPublisher(),
		requester: namespaceRequester{updated: make(chan struct{}, 1)},
	}

	l.dialer = connrotation.NewDialer(l.dialPeer)
	l.streamDialer = connrotation.NewDialer(l.dialPeer)
	base := l.config()
	config := rest.CopyConfig(base)
	tokenConfig := rest.CopyConfig(base)
	instrument(tokenConfig, p.Name)
	limitResponses(tokenConfig, maxResponseBytes)

	var err error
	if l.tokens, err = newTokenSource(ctx, tokenConfig, &l.endpoint, credentials); err != nil {
		cancel()
		return nil, fmt.Errorf("create client for peer %s: %w", p.Name, err)
	}

	config.WrapTransport = transport.ResettableTokenSourceWrapTransport(l.tokens)
	l.Access = rest.CopyConfig(config) // no response limit, because logs may exceed it
	limitResponses(config, maxResponseBytes)
	disableWatchCompression(config)
	l.Access.Dial = l.streamDialer.DialContext
	instrument(config, p.Name)

	peerings, err := peeringclient.New(config)
	if err != nil {
		cancel()
		return nil, err
	}

	config.ContentType = runtime.ContentTypeProtobuf
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	if l.Client, err = kubernetes.NewForConfig(config); err != nil {
		cancel()
		return nil, fmt.Errorf("create client for peer %s: %w", p.Name, err)
	}

	l.Peering = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peering at " + p.Name,
		ListWatch: informer.ListWatch(peerings, peerings, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", l.endpoint.PeeringName).String()
		}),
		Changed: func(_, _ *v1alpha1.Peering) { onChange() },
	})

	l.wg.Go(func() { l.probeLoop(ctx) })
	l.wg.Go(func() { l.watchdog(ctx) })
	l.wg.Go(func() { l.watchPeering(ctx) })
	l.wg.Go(func() { l.publishLoop(ctx) })
	l.wg.Go(func() { l.requestLoop(ctx) })
	l.wg.Go(func() { l.heartbeatLoop(ctx) })
	return l, nil
}

// Close closes the link and waits for its goroutines.
func (l *Link) Close() {
	l.Stop()
	l.streamDialer.CloseAll()
}

// Stop is like Close, but leaves open the streams of logs and commands.
func (l *Link) Stop() {
	l.cancel()
	l.dialer.CloseAll()
	l.wg.Wait()
}

// Same reports whether api still describes this link's endpoint.
func (l *Link) Same(api *v1alpha1.APIEndpoint) bool {
	sameServer := l.endpoint.Server == api.Server && bytes.Equal(l.endpoint.CABundle, api.CABundle) &&
		l.endpoint.TLSServerName == api.TLSServerName
	sameTenant := l.endpoint.SecretName == api.SecretName && l.endpoint.TenantNamespace == api.TenantNamespace &&
		l.endpoint.PeeringName == api.PeeringName
	sameRoute := (l.endpoint.Via == v1alpha1.APIViaTunnel) == (api.Via == v1alpha1.APIViaTunnel)
	return sameServer && sameTenant && sameRoute
}

// watchPeering watches the peer's Peering after the first successful probe. Before that, the watch would only repeat
// the probe's errors.
func (l *Link) watchPeering(ctx context.Context) {
	for {
		l.mu.Lock()
		responded := !l.lastResponse.IsZero()
		l.mu.Unlock()

		if responded {
			l.Peering.Run(ctx)
			return
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(watchdogInterval / 5):
		}
	}
}

// probeLoop checks periodically that the peer is reachable and accepts the credential.
func (l *Link) probeLoop(ctx context.Context) {
	for ctx.Err() == nil {
		err := l.probe(ctx)
		l.recordProbe(err, time.Now())
		wait := probeInterval
		if err != nil {
			wait = probeRetryInterval
		}

		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

func (l *Link) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	l.mu.Lock()
	known := l.version != ""
	l.mu.Unlock()

	if known {
		return l.Client.Discovery().RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
	}

	var version struct{ GitVersion string }
	body, err := l.Client.Discovery().RESTClient().Get().AbsPath("/version").
		SetHeader("Accept", runtime.ContentTypeJSON).Do(ctx).Raw()
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, &version); err != nil {
		return fmt.Errorf("read version of %s: %w", l.endpoint.Server, err)
	}

	l.mu.Lock()
	l.version = version.GitVersion
	l.mu.Unlock()
	return nil
}

func (l *Link) recordProbe(err error, now time.Time) {
	l.mu.Lock()
	before := l.err
	wasLost := l.lost
	first := l.lastResponse.IsZero()
	l.err = err
	if err == nil {
		l.lastResponse = now
		l.lost = false
	}
	l.mu.Unlock()
	if err == nil && wasLost {
		l.log.Info("peer is reachable again", zap.String("peer", l.name))
		l.dialer.CloseAll() // connections opened during the outage may hang for minutes
	}
	if (err == nil) != (before == nil) || first || (wasLost && err == nil) {
		l.onChange()
	}
}

// watchdog marks the peer as lost after LostAfter without a response, even if a probe hangs.
func (l *Link) watchdog(ctx context.Context) {
	ticker := time.NewTicker(watchdogInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if l.declareLost(now) {
				l.log.Info("peer lost", zap.String("peer", l.name), zap.String("server", l.Server()), zap.Error(l.State().Err))
				l.dialer.CloseAll()
				l.onChange()
			}
		}
	}
}

func (l *Link) declareLost(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	last := l.lastResponse
	if last.IsZero() {
		last = l.started
	}
	if l.lost || (l.err == nil && now.Sub(last) < LostAfter+probeInterval) || now.Sub(last) < LostAfter {
		return false
	}

	l.lost = true
	return true
}

// State is the observed state of a peer. Its objects are shared and read-only.
type State struct {
	Started  time.Time
	Last     time.Time // time of the last response, or Started before the first
	Answered bool      // the peer has responded at least once
	Lost     bool      // the peer has not responded for LostAfter
	Err      error     // result of the last probe
	Version  string
	Remote   *v1alpha1.Peering // the peer's Peering for this cluster; nil while unknown
}

// State returns the current state of the peer.
func (l *Link) State() State {
	l.mu.Lock()
	s := State{Started: l.started, Last: l.lastResponse, Answered: !l.lastResponse.IsZero(), Lost: l.lost, Err: l.err, Version: l.version}
	if !s.Answered {
		s.Last = s.Started
	}
	l.mu.Unlock()
	s.Remote, _ = l.Peering.Get("", l.endpoint.PeeringName)
	return s
}

// Unusable reports whether waiting for the peer is pointless: it is lost, has failed its probes for several seconds, or
// denies access.
func (l *Link) Unusable(now time.Time) bool {
	s := l.State()
	l.mu.Lock()
	defer l.mu.Unlock()
	unresponsive := s.Err != nil && now.Sub(l.lastResponse) > probeInterval+probeTimeout && now.Sub(l.started) > probeTimeout
	return s.Lost || unresponsive || IsAccessDenied(s.Err)
}

// IsAccessDenied reports whether err means that the peer denies access or that the credential is missing.
func IsAccessDenied(err error) bool {
	return apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) || errors.Is(err, ErrCredentialMissing)
}

// RenewalToken reads the long-lived credential that spec.api names. A rotation may have replaced it.
func RenewalToken(ctx context.Context, client kubernetes.Interface, api *v1alpha1.APIEndpoint) (string, error) {
	secret, err := client.CoreV1().Secrets(v1alpha1.SystemNamespace).Get(ctx, api.SecretName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return "", noCredential(api)
	case err != nil:
		return "", fmt.Errorf("get Secret %s/%s: %w", v1alpha1.SystemNamespace, api.SecretName, err)
	case len(secret.Data[corev1.ServiceAccountTokenKey]) == 0:
		return "", noCredential(api)
	}
	return string(secret.Data[corev1.ServiceAccountTokenKey]), nil
}

func noCredential(api *v1alpha1.APIEndpoint) error {
	return fmt.Errorf("%w: neither Secret %s/%s nor the Peering's Secret %sNAME has a key %s", ErrCredentialMissing, v1alpha1.SystemNamespace,
		api.SecretName, v1alpha1.CredentialSecretPrefix, corev1.ServiceAccountTokenKey)
}

// Refused reports whether the credential is missing or was rejected, so that another one could help.
func (l *Link) Refused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return apierrors.IsUnauthorized(l.err) || errors.Is(l.err, ErrCredentialMissing)
}

// instrument adds metrics and tracing to requests to a peer's API server. Streams are counted where they are served.
func instrument(config *rest.Config, peer string) {
	config.Wrap(metrics.Transport(metrics.Peer, peer))
	config.Wrap(tracing.Transport(metrics.Peer, peer))
}
