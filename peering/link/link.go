package link

import (
	"bytes"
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

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/metrics"
	"github.com/spillway-dev/spillway/internal/tracing"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	probeEvery    = 5 * time.Second // while the peer answers
	probeAgain    = time.Second     // while it does not
	probeTimeout  = 3 * time.Second
	LostAfter     = 10 * time.Second // without an answer: the hysteresis of the virtual node
	watchdogEvery = 500 * time.Millisecond
)

// ErrCredentialMissing: the Secret that spec.api names is not there or has no token.
var ErrCredentialMissing = errors.New("credential missing")

// Link is the consumer's way to one peer: client, credential, liveness, and the peer's own Peering for us.
type Link struct {
	name     string
	endpoint v1alpha1.APIEndpoint
	Renewal  string // the long-lived credential it was made with
	log      *zap.Logger
	note     func() // called when anything below may have changed; does not block

	Access  *rest.Config // with the credential; never changed
	Client  kubernetes.Interface
	dialer  *connrotation.Dialer // of client: its connections end when the peer is lost, and again when it is back
	streams *connrotation.Dialer // of access: logs and execs outlast an outage, as TCP does
	Peering *informer.Cache[*v1alpha1.Peering]
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu        sync.Mutex
	started   time.Time // guarded by mu
	answered  time.Time // guarded by mu; zero before the first answer
	err       error     // guarded by mu; of the last probe
	lost      bool      // guarded by mu
	version   string    // guarded by mu; of the peer
	requested *requests // guarded by mu; what the peer is asked for; nil while not known
	address   string    // guarded by mu; of the peer's API server in the tunnel; empty while not known
	courier   courier
	asking    asking
}

// Dial makes a link and starts its probe and watch. It does not wait for the peer. The renewal credential is that of
// spec.api.secretName; without one every request fails and says so. End it with Close.
func Dial(ctx context.Context, p *v1alpha1.Peering, renewal string, log *zap.Logger, note func()) (*Link, error) {
	ctx, cancel := context.WithCancel(ctx)
	l := &Link{
		name: p.Name, endpoint: *p.Spec.API.DeepCopy(), Renewal: renewal, log: log, note: note, cancel: cancel, started: time.Now(),
		address: network.APIAddress(&p.Spec), courier: newCourier(), asking: asking{woken: make(chan struct{}, 1)},
	}
	l.dialer, l.streams = connrotation.NewDialer(l.dialPeer), connrotation.NewDialer(l.dialPeer)
	bare := l.config()
	config, counted := rest.CopyConfig(bare), rest.CopyConfig(bare)
	measure(counted, p.Name)
	source := &tokens{ctx: ctx, config: counted, namespace: l.endpoint.TenantNamespace, renewal: renewal}
	if renewal == "" {
		source.missing = noCredential(&l.endpoint)
	}
	config.WrapTransport = transport.ResettableTokenSourceWrapTransport(source)
	l.Access = rest.CopyConfig(config) // logs may be longer
	bound(config, mostAnswer)
	l.Access.Dial = l.streams.DialContext
	measure(config, p.Name)
	peerings, err := peeringclient.New(config)
	if err != nil {
		cancel()
		return nil, err
	}
	config.ContentType = runtime.ContentTypeProtobuf
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	if l.Client, err = kubernetes.NewForConfig(config); err != nil {
		cancel()
		return nil, fmt.Errorf("make client for peer %s: %w", p.Name, err)
	}
	l.Peering = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peering at " + p.Name,
		ListWatch: informer.ListWatch(peerings, peerings, func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", l.endpoint.PeeringName).String()
		}),
		Changed: func(_, _ *v1alpha1.Peering) { note() },
	})
	l.wg.Go(func() { l.probe(ctx) })
	l.wg.Go(func() { l.watchdog(ctx) })
	l.wg.Go(func() { l.follow(ctx) })
	l.wg.Go(func() { l.deliver(ctx) })
	l.wg.Go(func() { l.keepAsking(ctx) })
	return l, nil
}

// Close ends the link and waits for its goroutines.
func (l *Link) Close() {
	l.cancel()
	l.dialer.CloseAll()
	l.streams.CloseAll()
	l.wg.Wait()
}

// Same says whether a Peering still means this link.
func (l *Link) Same(api *v1alpha1.APIEndpoint) bool {
	return l.endpoint.Server == api.Server && bytes.Equal(l.endpoint.CABundle, api.CABundle) && l.endpoint.TLSServerName == api.TLSServerName &&
		l.endpoint.SecretName == api.SecretName && l.endpoint.TenantNamespace == api.TenantNamespace &&
		l.endpoint.PeeringName == api.PeeringName && (l.endpoint.Via == v1alpha1.APIViaTunnel) == (api.Via == v1alpha1.APIViaTunnel)
}

// follow watches the peer's Peering, once the peer has answered a first time: until then every try would be an error
// that the probe reports better.
func (l *Link) follow(ctx context.Context) {
	for {
		l.mu.Lock()
		answered := !l.answered.IsZero()
		l.mu.Unlock()
		if answered {
			l.Peering.Run(ctx)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(watchdogEvery / 5):
		}
	}
}

// probe asks the peer again and again whether it is there and knows us.
func (l *Link) probe(ctx context.Context) {
	for ctx.Err() == nil {
		err := l.ask(ctx)
		l.answer(err, time.Now())
		wait := probeEvery
		if err != nil {
			wait = probeAgain
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

func (l *Link) ask(ctx context.Context) error {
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

// answer takes the result of a probe.
func (l *Link) answer(err error, now time.Time) {
	l.mu.Lock()
	before, wasLost, first := l.err, l.lost, l.answered.IsZero()
	l.err = err
	if err == nil {
		l.answered, l.lost = now, false
	}
	l.mu.Unlock()
	if err == nil && wasLost {
		l.log.Info("peer answers again", zap.String("peer", l.name))
		l.dialer.CloseAll() // what was opened during the outage may hang for minutes
	}
	if (err == nil) != (before == nil) || first || wasLost && err == nil {
		l.note()
	}
}

// watchdog declares the peer lost when it has not answered for LostAfter, however long a probe hangs.
func (l *Link) watchdog(ctx context.Context) {
	ticker := time.NewTicker(watchdogEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if l.declareLost(now) {
				l.log.Info("peer lost", zap.String("peer", l.name), zap.String("server", l.Server()), zap.Error(l.State().Err))
				l.dialer.CloseAll()
				l.note()
			}
		}
	}
}

func (l *Link) declareLost(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.answered
	if last.IsZero() {
		last = l.started
	}
	if l.lost || l.err == nil && now.Sub(last) < LostAfter+probeEvery || now.Sub(last) < LostAfter {
		return false
	}
	l.lost = true
	return true
}

// State is what is known of a peer. Plain values; objects are shared and must not be changed.
type State struct {
	Started  time.Time
	Last     time.Time // of the last answer; started before the first
	Answered bool      // at least once
	Lost     bool      // not for LostAfter
	Err      error     // of the last probe
	Version  string
	Remote   *v1alpha1.Peering // the peer's Peering for us; nil while not known
}

// State says what is known now.
func (l *Link) State() State {
	l.mu.Lock()
	s := State{Started: l.started, Last: l.answered, Answered: !l.answered.IsZero(), Lost: l.lost, Err: l.err, Version: l.version}
	if !s.Answered {
		s.Last = s.Started
	}
	l.mu.Unlock()
	s.Remote, _ = l.Peering.Get("", l.endpoint.PeeringName)
	return s
}

// Unusable says whether there is no use in waiting for the peer: it is lost, it has not answered for some seconds
// after the start, or it does not let us in.
func (l *Link) Unusable(now time.Time) bool {
	s := l.State()
	l.mu.Lock()
	defer l.mu.Unlock()
	silent := s.Err != nil && now.Sub(l.answered) > probeEvery+probeTimeout && now.Sub(l.started) > probeTimeout
	return s.Lost || silent || Barred(s.Err)
}

// Barred says that the peer does not let us in, or would not if it were asked.
func Barred(err error) bool {
	return apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) || errors.Is(err, ErrCredentialMissing)
}

// RenewalToken reads the long-lived credential that spec.api names.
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
	return fmt.Errorf("%w: there is no Secret %s/%s with a key %s", ErrCredentialMissing, v1alpha1.SystemNamespace, api.SecretName,
		corev1.ServiceAccountTokenKey)
}

// Refused says whether another credential could help.
func (l *Link) Refused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return apierrors.IsUnauthorized(l.err) || errors.Is(l.err, ErrCredentialMissing)
}

// measure counts and traces what a client asks of a peer's API server. Streams are counted where they are served.
func measure(config *rest.Config, peer string) {
	config.Wrap(metrics.Transport(metrics.Peer, peer))
	config.Wrap(tracing.Transport(metrics.Peer, peer))
}
