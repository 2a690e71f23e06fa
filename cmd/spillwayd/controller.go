//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/cmd/spillwayd/internal/resolvconf"
	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/internal/runtime/leader"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/admission"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/peering/ready"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// controllerOptions are the flags of spillwayd controller.
type controllerOptions struct {
	client       clientOptions
	identity     string
	debugAddress string
	logLevel     string
	network      networkOptions
	webhook      webhookOptions
	kubelet      kubeletOptions
	usage        usageOptions
	transfers    transferOptions
	onePort      uint16
	services     bool
	ready        readyOptions
	health       healthOptions
	tracing      tracingOptions
}

func controllerCommand() *cobra.Command {
	var o controllerOptions
	cmd := &cobra.Command{
		Use:   "controller",
		Short: "Manage peerings, virtual nodes and their pods",
		Long: "Reconcile the cluster's Peerings: as a provider, the identities, namespaces and quotas of tenants; as a consumer, the\n" +
			"virtual nodes and their pods.",
		Example: "  spillwayd controller                                          # in a cluster\n" +
			"  spillwayd controller --kubeconfig ~/.kube/config --context east   # outside a cluster",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runController(cmd.Context(), o) },
	}

	f := cmd.Flags()
	o.client.addFlags(f)
	f.StringVar(&o.identity, "identity", defaultIdentity(),
		"name of this replica in the leader election; a leader that restarts with the same name resumes immediately (default: $POD_NAME, or the hostname)")
	f.StringVar(&o.debugAddress, "debug-address", "", "serve profiles (/debug/pprof) on this address, for example 127.0.0.1:6060 (default: off)")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	o.network.addFlags(f)
	o.webhook.addFlags(f)
	o.kubelet.addFlags(f)
	o.usage.addFlags(f)
	o.transfers.addFlags(f)
	addOnePortFlag(f, &o.onePort)
	f.BoolVar(&o.services, "exchange-services", false,
		"exchange exported Services (multicluster.x-k8s.io) with the peers whose Peerings have spec.services; needs the ServiceExport and ServiceImport CRDs")
	o.ready.addFlags(f)
	o.health.addFlags(f)
	o.tracing.addFlags(f)
	return cmd
}

func runController(ctx context.Context, o controllerOptions) error {
	log, err := newLogger(o.logLevel)
	if err != nil {
		return err
	}
	defer func() { _ = log.Sync() }() // Sync fails if stderr is a pipe

	network, err := o.network.parse()
	if err != nil {
		return err
	}
	if _, err := o.usage.parse(); err != nil {
		return err
	}

	config, err := o.client.restConfig()
	if err != nil {
		return err
	}
	if len(network.DNS.Upstream) == 0 {
		network.DNS.Upstream = resolvconf.ClusterNameservers(config)
	}

	client, err := newProtobufClient(config)
	if err != nil {
		return err
	}
	if o.debugAddress != "" {
		go serveDebug(ctx, o.debugAddress, log)
	}

	clusterID, err := peeringclient.OwnID(ctx, client)
	if err != nil {
		return err
	}
	if err := ensureSystemNamespace(ctx, client); err != nil {
		return err
	}

	flush, err := o.tracing.start(ctx, o.identity, clusterID)
	if err != nil {
		return err
	}
	defer flush()

	return o.serveAndElect(ctx, peering.Config{
		REST: config, Client: client, ClusterID: clusterID, Network: network, Services: o.services, Log: log.With(zap.String("cluster", clusterID)),
	})
}

// serveAndElect starts the servers that every replica runs, and runs the controllers while this replica leads, until
// ctx is done. It then keeps serving for the drain period, because the API server's list of endpoints lags behind,
// and until the streams have finished.
func (o *controllerOptions) serveAndElect(ctx context.Context, cfg peering.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var servers sync.WaitGroup
	defer servers.Wait()

	serveCtx, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()

	listener, err := o.health.listen()
	if err != nil {
		return err
	}

	guard, err := newGuard(o.health.access, cfg.REST, cfg.Log)
	if err != nil {
		return err
	}

	candidate := o.newCandidate(cfg, replicaPort(listener))
	onePort, err := o.listenOnePort()
	if err != nil {
		return err
	}

	policies, webhook, err := o.webhook.start(serveCtx, cfg, candidate.Leader, &servers)
	if err != nil {
		return err
	}

	cfg.Policies = policies
	if webhook != nil {
		defer context.AfterFunc(ctx, webhook.Drain)()
	}

	kubelets, err := o.kubelet.start(serveCtx, cfg.Client, cfg.Log)
	if err != nil {
		return err
	}

	drainStreams := kubelets.drainAfter(ctx, o.health.drainStreams)
	servers.Go(func() { serveOnePort(serveCtx, onePort, kubelets, cfg.Log) })
	services, err := o.ready.start(serveCtx, cfg, &servers)
	if err != nil {
		return err
	}

	var healthErr error // written before ctx is cancelled
	if listener != nil {
		server := newHealthServer(candidate, readinessCheck(ctx, policies, webhook, services), guard, cfg.Log)
		servers.Go(func() {
			if healthErr = server.Run(serveCtx, listener); healthErr != nil {
				cancel() // other replicas take a closed port as evidence of termination
			}
		})
	}

	err = candidate.Run(ctx, func(ctx context.Context) error { return o.runControllers(ctx, webhook, kubelets, cfg) })
	if err != nil {
		return err
	}

	select {
	case <-time.After(o.health.drain):
	case <-serveCtx.Done():
	}

	drainStreams()
	stopServing()
	servers.Wait()
	return healthErr
}

func (o *controllerOptions) newCandidate(cfg peering.Config, port uint16) *leader.Candidate {
	return leader.New(leader.Config{
		Client: cfg.Client, Namespace: v1alpha1.SystemNamespace, Lease: v1alpha1.ControllerLease, Identity: o.identity, Port: port, Log: cfg.Log,
	})
}

// readinessCheck returns a check that passes while the replica can serve the API server and take over, and is not
// shutting down.
func readinessCheck(ctx context.Context, policies *offload.Policies, webhook *admission.Server, services *ready.Services) health.Check {
	return func(*http.Request) error {
		switch {
		case ctx.Err() != nil:
			return errors.New("shutting down")
		case !policies.Synced():
			return errors.New("the OffloadPolicy and Migration caches have not synced yet")
		case webhook != nil && !webhook.Ready():
			return errors.New("the webhook has no certificate yet: the leader creates it")
		case !services.Synced():
			return errors.New("the cache of Services with public DNS names has not synced yet")
		}

		return nil
	}
}

// defaultIdentity returns the default of --identity.
func defaultIdentity() string {
	if pod := os.Getenv("POD_NAME"); pod != "" {
		return pod
	}
	if host, err := os.Hostname(); err == nil {
		return host
	}
	return "spillwayd"
}

func ensureSystemNamespace(ctx context.Context, client kubernetes.Interface) error {
	_, err := client.CoreV1().Namespaces().Get(ctx, v1alpha1.SystemNamespace, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return err
	}
	_, err = client.CoreV1().Namespaces().Create(ctx,
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: v1alpha1.SystemNamespace}}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create namespace %s: %w", v1alpha1.SystemNamespace, err)
	}
	return nil
}
