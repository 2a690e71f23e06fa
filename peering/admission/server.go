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

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/httpserver"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// path of the webhook.
	path = "/steer"
	// answerWithin is how long the API server waits for an answer, in seconds.
	answerWithin = 5
	// registerEvery is how often the registration is looked at although nothing has changed.
	registerEvery = 5 * time.Minute
	// registerAgain is how soon after a failure.
	registerAgain = 2 * time.Second
	shutdown      = 5 * time.Second
	// maxConnections is how many connections are answered at once. API servers keep 25 each, and use more for moments. There is no fixed
	// limit for each address, since all API servers may come through one proxy: package serve shares the connections among addresses.
	maxConnections = 128
	// idle is how long a connection may be unused: longer than API servers keep one, so that none sends a question on one that is closed.
	idle = 3 * time.Minute
)

// ServiceHost is the name by which API servers call a Service, also in TLS.
const ServiceHost = v1alpha1.WebhookName + "." + v1alpha1.SystemNamespace + ".svc"

// Config says where the webhook is reached.
type Config struct {
	Client   kubernetes.Interface
	Policies Policies
	// Peerings gives the aliases for the endpoints that offloaded pods write. Nil: endpoints are not translated.
	Peerings peeringclient.Peerings
	// Address is where it listens, for example 127.0.0.1:0. With a Listener it is not read: that listens already.
	Address  string
	Listener net.Listener
	// URL is how the API server reaches it, for a process beside the cluster. Empty with InCluster: by the Service WebhookName. Empty
	// without: by the address it listens on.
	URL       string
	InCluster bool
	// Leader gives the address of the replica that leads; empty: that is none, or this one. Nil: always.
	Leader func() string
	Log    *zap.Logger
}

// Server answers the API server's questions about new pods. Make it with New, then Run it once.
type Server struct {
	cfg      Config
	listener net.Listener
	url      *url.URL // nil: by Service
	cert     *certificate
	peerings *informer.Cache[*v1alpha1.Peering] // nil without Config.Peerings
	changed  chan struct{}                      // has one when policies or the certificate have changed
	leaving  atomic.Bool
	shares   atomic.Pointer[Shares] // nil: another replica leads

	mu        sync.Mutex
	announced map[string]announcement // guarded by mu; by namespace
	asked     map[string]time.Time    // guarded by mu; by namespace: when a pod last waited for its policy
	leader    leaderClient            // guarded by mu
}

// New listens. Nothing is answered before Run. An address that is taken is an error.
func New(cfg Config) (*Server, error) {
	listener, err := cfg.Listener, error(nil)
	if listener == nil {
		listener, err = net.Listen("tcp", cfg.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for the webhook: %w", err)
	}
	s := &Server{cfg: cfg, listener: listener, changed: make(chan struct{}, 1), announced: map[string]announcement{}, asked: map[string]time.Time{}}
	host := ServiceHost
	if cfg.URL != "" || !cfg.InCluster {
		at := cfg.URL
		if at == "" {
			at = "https://" + listener.Addr().String()
		}
		if s.url, err = url.Parse(at); err != nil || s.url.Scheme != "https" || s.url.Hostname() == "" {
			_ = listener.Close()
			return nil, fmt.Errorf("the URL of the webhook must be https://HOST:PORT, not %q", at)
		}
		s.url.Path = path
		host = s.url.Hostname()
	}
	s.cert = newCertificate(cfg.Client, host, s.wake)
	if cfg.Peerings != nil {
		s.peerings = newPeeringCache(cfg.Peerings, s.wake)
	}
	return s, nil
}

// aliases returns aliasesByNode of all Peerings, and false until they are known.
func (s *Server) aliases() (map[string][]address.Alias, bool) {
	if s.peerings == nil {
		return nil, true
	}
	synced := s.peerings.HasSynced()
	return aliasesByNode(s.peerings.List()...), synced
}

func (s *Server) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// Ready says whether the API server's questions can be answered: the policies are known, and there is a certificate.
func (s *Server) Ready() bool {
	return s.cert.current.Load() != nil && s.cfg.Policies.Synced() && (s.peerings == nil || s.peerings.HasSynced())
}

// Leave says that this replica will end soon. It goes on answering, and has the API server give up each connection after an answer: a
// question on one that the server closes at that very moment would be lost, and the pod refused.
func (s *Server) Leave() { s.leaving.Store(true) }

// Run answers until ctx ends, and those who have asked by then.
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
	mux.HandleFunc("POST "+path, s.handle)
	mux.HandleFunc("POST "+sharePath+"{key}", s.handleShare)
	err := httpserver.Run(ctx, s.listener, httpserver.Config{
		Handler: mux, Log: s.cfg.Log.Named("webhook"), Leave: shutdown, // who takes longer asks another replica
		Limits: httpserver.Limits{
			Read: answerWithin * time.Second, Write: 2 * answerWithin * time.Second, Idle: idle, MaxHeader: maxHeader, Connections: maxConnections,
		},
		TLS: &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: s.cert.get},
	})
	if err != nil {
		s.cfg.Log.Error("the webhook no longer answers", zap.Error(err))
	}
}

// Register keeps the certificate and the registration until ctx ends. One process at a time may run it. The registration stays: other
// replicas go on answering, and a restart finds it.
func (s *Server) Register(ctx context.Context) {
	defer s.cfg.Policies.Notify(func(string) { s.wake() })()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var before written
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			if !before.stands(s.cfg.Client.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(ctx, v1alpha1.WebhookName, metav1.GetOptions{})) {
				before = written{}
			}
		case <-s.changed:
		}
		err := s.cert.ensure(ctx, time.Now())
		if err == nil {
			before, err = s.register(ctx, before)
		}
		if err != nil {
			s.cfg.Log.Warn("webhook not registered", zap.Error(err))
		}
		if err != nil || before.what == "" {
			timer.Reset(registerAgain)
		} else {
			timer.Reset(registerEvery)
		}
	}
}

// register makes the registration, which comes with the installation and is empty at first, be as the policies say, unless that is what before, a result of it, was for. Empty: not yet.
func (s *Server) register(ctx context.Context, before written) (written, error) {
	cert := s.cert.current.Load()
	aliases, synced := s.aliases()
	if cert == nil || !s.cfg.Policies.Synced() || !synced {
		return written{}, nil
	}
	questions := s.questions(time.Now())
	now := fmt.Sprintf("%+v %v %s", questions, aliases, cert.ca)
	if now == before.what {
		return before, nil
	}
	registrations := s.cfg.Client.AdmissionregistrationV1().MutatingWebhookConfigurations()
	want := registrationac.MutatingWebhookConfiguration(v1alpha1.WebhookName).WithWebhooks(s.policies(cert.ca))
	for _, q := range questions {
		want.WithWebhooks(s.pods(q, cert.ca))
	}
	if len(aliases) > 0 {
		want.WithWebhooks(s.endpointsWebhook(aliases, cert.ca))
	}
	have, err := registrations.Apply(ctx, want, metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true})
	if err != nil {
		return written{}, fmt.Errorf("apply MutatingWebhookConfiguration %s: %w", v1alpha1.WebhookName, err)
	}
	return written{what: now, version: have.ResourceVersion}, nil
}

// policies asks about new policies: see announce. Spillway being away does not keep anybody from making one.
func (s *Server) policies(ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	return s.webhook("announce.spillway.dev", ca).WithFailurePolicy(admissionregistrationv1.Ignore).
		WithSideEffects(admissionregistrationv1.SideEffectClassNoneOnDryRun).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create).
			WithAPIGroups(v1alpha1.GroupName).WithAPIVersions(v1alpha1.GroupVersion.Version).
			WithResources(v1alpha1.OffloadPolicyResource.Resource))
}

// pods asks a question about new pods, but in namespaces that are closed.
func (s *Server) pods(q question, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	failure := admissionregistrationv1.Ignore
	if q.strict {
		failure = admissionregistrationv1.Fail
	}
	out := s.webhook(q.name, ca).WithFailurePolicy(failure).
		WithSideEffects(admissionregistrationv1.SideEffectClassNone).
		WithRules(registrationac.RuleWithOperations().WithOperations(admissionregistrationv1.Create).
			WithAPIGroups(corev1.GroupName).WithAPIVersions("v1").WithResources("pods")).
		WithNamespaceSelector(metaac.LabelSelector().WithMatchExpressions(
			metaac.LabelSelectorRequirement().WithKey(corev1.LabelMetadataName).WithOperator(metav1.LabelSelectorOpIn).WithValues(q.namespaces...),
			metaac.LabelSelectorRequirement().WithKey(v1alpha1.LabelOffload).WithOperator(metav1.LabelSelectorOpNotIn).WithValues(v1alpha1.OffloadDisabled, v1alpha1.OffloadServices)))
	if len(q.pods) > 0 {
		selector := metaac.LabelSelector()
		for _, r := range q.pods {
			selector.WithMatchExpressions(metaac.LabelSelectorRequirement().WithKey(r.Key).WithOperator(r.Operator).WithValues(r.Values...))
		}
		out.WithObjectSelector(selector)
	}
	return out
}

func (s *Server) webhook(name string, ca []byte) *registrationac.MutatingWebhookApplyConfiguration {
	client := registrationac.WebhookClientConfig().WithCABundle(ca...)
	if s.url != nil {
		client.WithURL(s.url.String())
	} else {
		client.WithService(registrationac.ServiceReference().WithNamespace(v1alpha1.SystemNamespace).WithName(v1alpha1.WebhookName).WithPath(path))
	}
	return registrationac.MutatingWebhook().WithName(name).
		WithClientConfig(client).WithTimeoutSeconds(answerWithin).WithAdmissionReviewVersions("v1")
}
