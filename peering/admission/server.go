package admission

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	registrationac "k8s.io/client-go/applyconfigurations/admissionregistration/v1"
	metaac "k8s.io/client-go/applyconfigurations/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	steerPath = "/steer"
	// webhookTimeoutSeconds is how long the API server waits for a response.
	webhookTimeoutSeconds = 5
	// resyncInterval is how often the webhook configurations are checked for drift.
	resyncInterval  = 5 * time.Minute
	retryInterval   = 2 * time.Second
	shutdownTimeout = 5 * time.Second
	// maxConnections limits concurrent connections. Each API server keeps 25 and briefly uses more. There is no fixed
	// limit per address, because all API servers may connect through one proxy; package httpserver shares the
	// connections among addresses.
	maxConnections = 128
	// idleTimeout is longer than the API server's, so that it never sends a request on a connection that is being
	// closed. It also applies before the first request, because the API server pools connections that it has not used.
	// The write timeout limits the TLS handshake.
	idleTimeout = 3 * time.Minute
)

// ServiceHost is the DNS name of the webhook's Service, which API servers also use as the TLS server name.
const ServiceHost = v1alpha1.WebhookName + "." + v1alpha1.SystemNamespace + ".svc"

// Config configures a Server.
type Config struct {
	Client   kubernetes.Interface
	Policies Policies
	// Peerings provides the aliases for the endpoints that offloaded pods write. If nil, endpoints are not translated, and
	// namespaces are not labeled.
	Peerings peeringclient.Peerings
	// Address is the listen address, for example 127.0.0.1:0. It is ignored if Listener is set.
	Address  string
	Listener net.Listener
	// URL is where the API server reaches a webhook that runs outside the cluster. If empty, the API server uses the
	// Service WebhookName when InCluster is set, and the listen address otherwise.
	URL       string
	InCluster bool
	// Leader returns the leader's address, or "" if there is none or this replica leads. If nil, reviews are never
	// forwarded.
	Leader func() string
	Log    *zap.Logger
}

// Server serves Spillway's admission webhooks. Create it with New and call Run once.
type Server struct {
	cfg      Config
	listener net.Listener
	url      *url.URL // nil if the API server uses the Service
	cert     *certManager
	peerings *informer.Cache[*v1alpha1.Peering] // nil without Config.Peerings
	changed  chan struct{}                      // signals a change of policies, aliases or the certificate
	draining atomic.Bool
	shares   atomic.Pointer[Shares] // nil unless this replica leads

	mu          sync.Mutex
	announced   map[string]announcement // guarded by mu; by namespace
	lastAwaited map[string]time.Time    // guarded by mu; by namespace: when a pod last waited for its policy
	leader      leaderClient            // guarded by mu
}

// New opens the listener, and fails if the address is in use. No request is served before Run.
func New(cfg Config) (*Server, error) {
	listener := cfg.Listener
	err := error(nil)
	if listener == nil {
		listener, err = net.Listen("tcp", cfg.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for the webhook: %w", err)
	}

	s := &Server{cfg: cfg, listener: listener, changed: make(chan struct{}, 1), announced: map[string]announcement{},
		lastAwaited: map[string]time.Time{}}
	host := ServiceHost
	if cfg.URL != "" || !cfg.InCluster {
		rawURL := cfg.URL
		if rawURL == "" {
			rawURL = "https://" + listener.Addr().String()
		}
		if s.url, err = url.Parse(rawURL); err != nil || s.url.Scheme != "https" || s.url.Hostname() == "" {
			_ = listener.Close()
			return nil, fmt.Errorf("the webhook URL must be https://HOST:PORT, not %q", rawURL)
		}

		s.url.Path = steerPath
		host = s.url.Hostname()
	}

	s.cert = newCertManager(cfg.Client, host, s.wake)
	if cfg.Peerings != nil {
		s.peerings = newPeeringCache(cfg.Peerings, s.wake)
	}
	return s, nil
}

// aliases returns aliasesByNode of all Peerings, and whether their cache has synced.
func (s *Server) aliases() (map[string][]address.Alias, bool) {
	if s.peerings == nil {
		return nil, true
	}
	synced := s.peerings.HasSynced()
	return aliasesByNode(s.peerings.List()...), synced
}

func (s *Server) wake() { loop.Trigger(s.changed) }

// Ready reports whether the caches have synced and there is a certificate.
func (s *Server) Ready() bool {
	return s.cert.current.Load() != nil && s.cfg.Policies.Synced() && (s.peerings == nil || s.peerings.HasSynced())
}

// Drain prepares for shutdown. The server keeps serving, but closes each connection after its response. Otherwise a
// request could race with the closing of an idle connection, and its pod be rejected.
func (s *Server) Drain() { s.draining.Store(true) }

// Run serves until ctx is done, then finishes the requests in flight.
func (s *Server) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	wg.Go(func() { s.cert.secrets.Run(ctx) })
	if s.peerings != nil {
		wg.Go(func() { s.peerings.Run(ctx) })
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST "+steerPath, s.handle)
	mux.HandleFunc("POST "+sharePath+"{key}", s.handleShare)
	err := httpserver.Run(ctx, s.listener, httpserver.Config{
		// the API server retries slower requests on another replica
		Handler: mux, Log: s.cfg.Log.Named("webhook"), ShutdownTimeout: shutdownTimeout,
		Limits: httpserver.Limits{
			ReadHeaderTimeout: idleTimeout, IdleTimeout: idleTimeout,
			BodyTimeout: webhookTimeoutSeconds * time.Second, WriteTimeout: 2 * webhookTimeoutSeconds * time.Second,
			MaxHeaderBytes: maxHeaderBytes, MaxConns: maxConnections,
		},
		TLS: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: s.cert.getCertificate},
	})
	if err != nil {
		s.cfg.Log.Error("webhook server stopped", zap.Error(err))
	}
}

// Register reconciles the certificate and the MutatingWebhookConfiguration until ctx is done. Only one process may run
// it at a time. It leaves the configuration in place, because other replicas keep serving.
func (s *Server) Register(ctx context.Context) {
	defer s.cfg.Policies.Notify(func(string) { s.wake() })()
	timer := time.NewTimer(0)
	defer timer.Stop()

	var last appliedConfig
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			if !last.isCurrent(s.cfg.Client.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(ctx,
				v1alpha1.WebhookName, metav1.GetOptions{})) {
				last = appliedConfig{}
			}
		case <-s.changed:
		}

		err := s.cert.ensure(ctx, time.Now())
		if err == nil {
			last, err = s.applyConfig(ctx, last)
		}
		if err != nil {
			s.cfg.Log.Warn("webhook not registered", zap.Error(err))
		}
		if err != nil || last.inputs == "" {
			timer.Reset(retryInterval)
		} else {
			timer.Reset(resyncInterval)
		}
	}
}

// applyConfig updates the MutatingWebhookConfiguration, which is installed empty, unless its inputs are unchanged since
// the write last. It returns the zero value until the certificate exists and the caches have synced.
func (s *Server) applyConfig(ctx context.Context, last appliedConfig) (appliedConfig, error) {
	cert := s.cert.current.Load()
	aliases, synced := s.aliases()
	if cert == nil || !s.cfg.Policies.Synced() || !synced {
		return appliedConfig{}, nil
	}

	matches := s.podMatches(time.Now())
	pvcNamespaces := s.pvcNamespaces()
	inputs := fmt.Sprintf("%+v %v %v %s", matches, pvcNamespaces, aliases, cert.ca)
	if inputs == last.inputs {
		return last, nil
	}

	configs := s.cfg.Client.AdmissionregistrationV1().MutatingWebhookConfigurations()
	want := registrationac.MutatingWebhookConfiguration(v1alpha1.WebhookName).WithWebhooks(s.policyWebhook(cert.ca))
	for _, match := range matches {
		want.WithWebhooks(s.podWebhook(match, cert.ca))
	}

	if len(pvcNamespaces) > 0 {
		want.WithWebhooks(s.pvcWebhook(pvcNamespaces, cert.ca))
	}
	if len(aliases) > 0 {
		want.WithWebhooks(s.endpointsWebhook(aliases, cert.ca))
	}
	if s.peerings != nil {
		want.WithWebhooks(s.namespaceWebhook(cert.ca))
	}

	applied, err := configs.Apply(ctx, want, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return appliedConfig{}, fmt.Errorf("apply MutatingWebhookConfiguration %s: %w", v1alpha1.WebhookName, err)
	}
	return appliedConfig{inputs: inputs, resourceVersion: applied.ResourceVersion}, nil
}

// policyWebhook matches new policies (see announce). It fails open, so that policies can be created while Spillway is
// down.
func (s *Server) policyWebhook(ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	return s.webhook("announce.spillway.dev", ca).WithFailurePolicy(admissionregistrationv1.Ignore).
		WithSideEffects(admissionregistrationv1.SideEffectClassNoneOnDryRun).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create).
			WithAPIGroups(v1alpha1.GroupName).WithAPIVersions(v1alpha1.GroupVersion.Version).
			WithResources(v1alpha1.OffloadPolicyResource.Resource))
}

// podWebhook returns the webhook for a podMatch.
func (s *Server) podWebhook(match podMatch, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	failure := admissionregistrationv1.Ignore
	if match.strict {
		failure = admissionregistrationv1.Fail
	}

	out := s.webhook(match.name, ca).WithFailurePolicy(failure).
		WithSideEffects(admissionregistrationv1.SideEffectClassNone).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create).
			WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources("pods")).
		WithNamespaceSelector(openNamespaces(match.namespaces))

	if len(match.pods) > 0 {
		selector := metaac.LabelSelector()
		for _, r := range match.pods {
			selector.WithMatchExpressions(metaac.LabelSelectorRequirement().WithKey(r.Key).WithOperator(r.Operator).WithValues(r.Values...))
		}
		out.WithObjectSelector(selector)
	}
	return out
}

// openNamespaces selects the named namespaces, except those that have opted out of pod offloading.
func openNamespaces(names []string) *metaac.LabelSelectorApplyConfiguration {
	return metaac.LabelSelector().WithMatchExpressions(
		metaac.LabelSelectorRequirement().WithKey(corev1.LabelMetadataName).WithOperator(metav1.LabelSelectorOpIn).WithValues(names...),
		metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelOffload).WithOperator(metav1.LabelSelectorOpNotIn).
			WithValues(v1alpha1.OffloadDisabled, v1alpha1.OffloadServices))
}

func (s *Server) webhook(name string, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	client := registrationac.WebhookClientConfig().WithCABundle(ca...)
	if s.url != nil {
		client.WithURL(s.url.String())
	} else {
		client.WithService(registrationac.ServiceReference().WithNamespace(v1alpha1.SystemNamespace).WithName(v1alpha1.WebhookName).WithPath(steerPath))
	}
	return registrationac.MutatingWebhook().WithName(name).
		WithClientConfig(client).WithTimeoutSeconds(webhookTimeoutSeconds).WithAdmissionReviewVersions("v1")
}
