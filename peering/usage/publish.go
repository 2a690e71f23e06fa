package usage

//lint:file-ignore SA1019 the API server's Service proxy reads only Endpoints (1.36)

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreac "k8s.io/client-go/applyconfigurations/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	servicePort = 443

	// resyncInterval is how often the Service is checked for drift.
	resyncInterval = 5 * time.Minute
	retryInterval  = 2 * time.Second
)

// desiredService has no selector, because it must route to the leader only.
func desiredService() *coreac.ServiceApplyConfiguration {
	return coreac.Service(v1alpha1.UsageService, v1alpha1.SystemNamespace).WithSpec(coreac.ServiceSpec().
		WithType(corev1.ServiceTypeClusterIP).
		WithPorts(coreac.ServicePort().WithName(v1alpha1.UsagePort).WithProtocol(corev1.ProtocolTCP).WithPort(servicePort)))
}

// desiredEndpoints points at a pod. The API server's Service proxy does not read EndpointSlices (1.36), and forwards
// only to the address of a pod in the same namespace. Kubernetes mirrors the Endpoints to an EndpointSlice.
func desiredEndpoints(pod string, addr netip.AddrPort) *coreac.EndpointsApplyConfiguration {
	return coreac.Endpoints(v1alpha1.UsageService, v1alpha1.SystemNamespace).WithSubsets(coreac.EndpointSubset().
		WithAddresses(coreac.EndpointAddress().WithIP(addr.Addr().String()).WithTargetRef(
			coreac.ObjectReference().WithKind("Pod").WithNamespace(v1alpha1.SystemNamespace).WithName(pod))).
		WithPorts(coreac.EndpointPort().WithName(v1alpha1.UsagePort).WithProtocol(corev1.ProtocolTCP).WithPort(int32(addr.Port()))))
}

// publish reconciles the Service until ctx is done.
func (s *Server) publish(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}

		if err := s.ensureService(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("usage Service not published: tenants get no metrics for their pods", zap.Error(err))
			timer.Reset(retryInterval)
		} else {
			timer.Reset(resyncInterval)
		}
	}
}

// ensureService applies the Service and its Endpoints if the fields that Spillway manages differ.
func (s *Server) ensureService(ctx context.Context) error {
	core := s.cfg.Client.CoreV1()
	opts := metav1.ApplyOptions{FieldManager: v1alpha1.FieldManager, Force: true}
	services := core.Services(v1alpha1.SystemNamespace)
	endpoints := core.Endpoints(v1alpha1.SystemNamespace)

	service := desiredService()
	live, err := services.Get(ctx, v1alpha1.UsageService, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get Service %s: %w", v1alpha1.UsageService, err)
	}
	if err != nil || !sameService(live, service) {
		if _, err := services.Apply(ctx, service, opts); err != nil {
			return fmt.Errorf("apply Service %s: %w", v1alpha1.UsageService, err)
		}
	}
	desired := desiredEndpoints(s.cfg.Pod, s.Addr())
	liveEndpoints, err := endpoints.Get(ctx, v1alpha1.UsageService, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get Endpoints %s: %w", v1alpha1.UsageService, err)
	}
	if err != nil || !sameEndpoints(liveEndpoints, desired) {
		if _, err := endpoints.Apply(ctx, desired, opts); err != nil {
			return fmt.Errorf("apply Endpoints %s: %w", v1alpha1.UsageService, err)
		}
	}
	return nil
}

func sameService(live *corev1.Service, want *coreac.ServiceApplyConfiguration) bool {
	applied, err := coreac.ExtractService(live, v1alpha1.FieldManager)
	return err == nil && apiequality.Semantic.DeepEqual(applied, want)
}

func sameEndpoints(live *corev1.Endpoints, want *coreac.EndpointsApplyConfiguration) bool {
	applied, err := coreac.ExtractEndpoints(live, v1alpha1.FieldManager)
	return err == nil && apiequality.Semantic.DeepEqual(applied, want)
}

// Addr returns the address on which the Server is reached.
func (s *Server) Addr() netip.AddrPort {
	if s.listener == nil {
		return s.cfg.Address
	}
	addr, _ := netip.ParseAddrPort(s.listener.Addr().String()) // a TCP listener's address always parses
	return addr
}
