//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

const (
	loadBalancerInterval = 2 * time.Second
	healthCheckTimeout   = 10 * time.Second
)

// loadBalancerController gives the cloud's Services of type LoadBalancer an address, and listeners in the router.
type loadBalancerController struct {
	client    kubernetes.Interface
	nodes     *realnode.Nodes
	plan      realnode.ClusterPlan
	services  []types.UID // the index selects the address
	listeners []realnode.Listener
}

// startLoadBalancers runs the controller until stop is called.
func (c *Cluster) startLoadBalancers(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	controller := &loadBalancerController{client: c.client(), nodes: c.lab.RealNodes(), plan: c.lab.real.plan.Clusters[c.index]}

	var running sync.WaitGroup
	running.Go(func() {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			if err := controller.sync(ctx); err != nil && ctx.Err() == nil {
				fmt.Fprintf(os.Stderr, "load balancers of cluster %s: %v\n", c.Name(), err)
			}
		}, loadBalancerInterval)
	})

	return func() {
		cancel()
		running.Wait()
	}
}

func (c *loadBalancerController) sync(ctx context.Context) error {
	services, err := c.client.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: "spec.type=LoadBalancer"})
	if err != nil {
		return err
	}

	nodes, err := c.client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}

	var listeners []realnode.Listener
	var errs []error
	for i := range services.Items {
		own, err := c.syncService(ctx, &services.Items[i], nodes.Items)
		if err != nil {
			errs = append(errs, fmt.Errorf("sync Service %s: %w", services.Items[i].Name, err))
		}
		listeners = append(listeners, own...)
	}

	if !reflect.DeepEqual(listeners, c.listeners) {
		if err := c.nodes.SetListeners(ctx, listeners); err != nil {
			return err
		}
		c.listeners = listeners
	}
	return errors.Join(errs...)
}

// syncService publishes the address of a Service, and returns its listeners. An internal load balancer has none, because
// no other cluster could reach them.
func (c *loadBalancerController) syncService(ctx context.Context, service *corev1.Service, nodes []corev1.Node) ([]realnode.Listener, error) {
	lb, err := planLoadBalancer(service)
	if err != nil {
		return nil, err
	}

	if !slices.Contains(c.services, service.UID) {
		c.services = append(c.services, service.UID)
	}
	addr, ok := c.plan.LoadBalancerAddress(slices.Index(c.services, service.UID), lb.public)
	if !ok {
		return nil, errors.New("no address is left")
	}
	if err := c.publish(ctx, service, addr); err != nil || !lb.public {
		return nil, err
	}

	targets := lb.pickTargets(nodes, func(node string, addr netip.Addr) bool { return c.isHealthy(ctx, lb, node, addr) })
	var listeners []realnode.Listener
	for _, port := range service.Spec.Ports {
		listeners = append(listeners, realnode.Listener{
			Address: netip.AddrPortFrom(addr, uint16(port.Port)), Targets: targets, TargetPort: uint16(port.NodePort),
		})
	}
	return listeners, nil
}

func (c *loadBalancerController) publish(ctx context.Context, service *corev1.Service, addr netip.Addr) error {
	if ingress := service.Status.LoadBalancer.Ingress; len(ingress) == 1 && ingress[0].IP == addr.String() {
		return nil
	}

	service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: addr.String(), IPMode: new(corev1.LoadBalancerIPModeProxy)}}
	_, err := c.client.CoreV1().Services(service.Namespace).UpdateStatus(ctx, service, metav1.UpdateOptions{})
	return err
}

// isHealthy runs the health check from inside the node, which the host cannot reach. A simulated node fails it.
func (c *loadBalancerController) isHealthy(ctx context.Context, lb loadBalancer, node string, addr netip.Addr) bool {
	ctx, cancel := context.WithTimeout(ctx, healthCheckTimeout)
	defer cancel()

	address := netip.AddrPortFrom(addr, uint16(lb.healthPort)).String()
	conn, err := c.nodes.Dial(ctx, node, address)
	if err != nil {
		return false
	}
	defer conn.Close()

	if lb.healthPath == "" {
		return true
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+lb.healthPath, nil)
	if err != nil {
		return false
	}

	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()

	return response.StatusCode == http.StatusOK
}
