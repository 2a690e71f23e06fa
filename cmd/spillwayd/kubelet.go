//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/server/dynamiccertificates"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/provider/kubelet"
)

const (
	// defaultKubeletPort is the first port of the virtual nodes. It is above the ports of the kubelet and other node
	// components.
	defaultKubeletPort = 10350
	// authenticationConfigMap is where the API server publishes its client CA.
	authenticationConfigMap = "extension-apiserver-authentication"
	clientCAKey             = "client-ca-file"
)

// kubeletOptions are the flags of the virtual nodes' kubelet APIs.
type kubeletOptions struct {
	address           string
	port              uint16
	certFile, keyFile string
	approve           bool
	internalIP        bool
	signer            string
	sharedPort        uint16 // one port for all virtual nodes; if 0, each gets its own, starting at port
}

func (o *kubeletOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.address, "kubelet-address", "",
		"IP address of this host or pod on which to serve the kubelet APIs of virtual nodes, for example $(POD_IP); the API server and metrics scrapers must be able to reach it, and pods on virtual nodes report it as their hostIP unless the cluster uses Cilium (default: no kubelet API, so no logs, exec or metrics)")
	f.BoolVar(&o.internalIP, "kubelet-internal-ip", false,
		"publish kubelet-address as the InternalIP of virtual nodes, for a metrics-server or API server that accepts no Hostname (default: only on OpenShift, because other programs take an InternalIP for a real machine)")
	f.Uint16Var(&o.port, "kubelet-port", defaultKubeletPort,
		"first port on kubelet-address; each virtual node gets the next free port and keeps it")
	f.StringVar(&o.certFile, "kubelet-cert-file", "",
		"PEM certificate for kubelet-address, signed by a CA that the API server trusts for kubelets; reloaded when it changes (default: requested from the signer kubernetes.io/kubelet-serving)")
	f.StringVar(&o.keyFile, "kubelet-key-file", "", "PEM key of kubelet-cert-file")
	f.StringVar(&o.signer, "kubelet-signer", certificatesv1.KubeletServingSignerName,
		"signer of the certificate for kubelet-address, for example beta.eks.amazonaws.com/app-serving on EKS, whose kubelet signer rejects pod IPs")
	f.BoolVar(&o.approve, "kubelet-approve", true,
		"approve this controller's own CertificateSigningRequests; if false, an administrator or another controller must approve each one, including renewals")
}

// parse validates the flags and returns the listen address. The zero address disables the kubelet API.
func (o *kubeletOptions) parse() (addr netip.Addr, err error) {
	if (o.certFile == "") != (o.keyFile == "") {
		return addr, fmt.Errorf("--kubelet-cert-file and --kubelet-key-file must be set together")
	}

	if o.address == "" {
		if o.certFile != "" {
			return addr, fmt.Errorf("--kubelet-cert-file needs --kubelet-address")
		}
		return addr, nil
	}

	addr, err = netip.ParseAddr(o.address)
	addr = addr.Unmap()
	switch {
	case err != nil:
		return netip.Addr{}, fmt.Errorf("--kubelet-address %q: use an IP address such as 192.0.2.7", o.address)
	case addr.IsUnspecified() || addr.IsMulticast() || addr.Zone() != "":
		return netip.Addr{}, fmt.Errorf("--kubelet-address %s: use the unicast address at which the API server reaches this process; it is published in the Node objects", o.address)
	case o.port == 0:
		return netip.Addr{}, fmt.Errorf("--kubelet-port 0: set it to the first port to use")
	}

	return addr, nil
}

// kubeletAPI holds what the kubelet APIs of all virtual nodes share.
type kubeletAPI struct {
	cfg   kubelet.ServerConfig
	auth  *kubelet.Auth
	usage kubelet.Usage
	log   *zap.Logger
}

// start keeps the serving certificate and the client CA up to date until ctx is done. Every replica does this, so that
// a new leader can serve immediately. It returns nil if the kubelet API is disabled.
func (o *kubeletOptions) start(ctx context.Context, client kubernetes.Interface, log *zap.Logger) (*kubeletAPI, error) {
	addr, err := o.parse()
	if err != nil || !addr.IsValid() {
		return nil, err
	}

	certificate, err := kubelet.NewCertificate(kubelet.CertificateConfig{
		CertFile: o.certFile, KeyFile: o.keyFile, Client: client, Name: "spillway", Address: addr, Approve: o.approve,
		Signer: o.signer, Log: log,
	})
	if err != nil {
		return nil, err
	}

	clientCA, err := dynamiccertificates.NewDynamicCAFromConfigMapController(
		"client-ca", metav1.NamespaceSystem, authenticationConfigMap, clientCAKey, client)
	if err != nil {
		return nil, fmt.Errorf("watch ConfigMap %s/%s: %w", metav1.NamespaceSystem, authenticationConfigMap, err)
	}

	go clientCA.Run(ctx, 1)
	go func() {
		if err := certificate.Run(ctx); err != nil {
			log.Error("cannot get a certificate for the kubelet API", zap.Error(err))
		}
	}()

	auth, err := kubelet.NewAuth(kubelet.AuthConfig{Client: client, ClientCA: clientCA})
	if err != nil {
		return nil, err
	}

	k := &kubeletAPI{auth: auth, usage: kubelet.NewUsage(kubelet.UsageConfig{Log: log}), log: log}
	k.cfg = kubelet.ServerConfig{Address: addr, FirstPort: o.port, Certificate: certificate.Get, Handler: k.handler, Log: log}
	if o.sharedPort != 0 {
		k.cfg.Shared = kubelet.NewShared(o.sharedPort, auth.Node, log)
	}
	return k, nil
}

// newServer returns a server for one term as the leader, or nil if the kubelet API is disabled.
func (k *kubeletAPI) newServer() *kubelet.Server {
	if k == nil {
		return nil
	}
	return kubelet.NewServer(k.cfg)
}

// drainAfter lets requests continue for a period once ctx is done. The result waits for them.
func (k *kubeletAPI) drainAfter(ctx context.Context, period time.Duration) (wait func()) {
	if k == nil {
		return func() {}
	}
	k.cfg.Drain = kubelet.NewDrain(ctx.Done())
	deadline := make(chan time.Time, 1)
	context.AfterFunc(ctx, func() { deadline <- time.Now().Add(period) })
	return func() { k.cfg.Drain.Wait(<-deadline) }
}

// shared returns the certificate and the handler for serving all virtual nodes on one port. The certificate is nil if
// the kubelet API is disabled.
func (k *kubeletAPI) shared() (certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error), nodes http.Handler) {
	if k == nil {
		return nil, http.NotFoundHandler()
	}
	return k.cfg.Certificate, k.cfg.Shared
}

// handler returns the kubelet API of one node.
func (k *kubeletAPI) handler(node kubelet.Node) (http.Handler, error) {
	return kubelet.NewHandler(kubelet.HandlerConfig{Node: node, Auth: k.auth.Node(node.Name()), Usage: k.usage, Log: k.log}), nil
}
