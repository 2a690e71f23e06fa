//go:build linux

package lab

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

const (
	// MetricsServer is the component that ClusterOptions.Metrics starts, for Component, Kill and Restart.
	MetricsServer = "metrics-server"
	// MetricsResolution is the interval at which metrics-server scrapes the kubelets. It is the minimum allowed.
	MetricsResolution = 10 * time.Second
	// AutoscalerPeriod is the HorizontalPodAutoscaler sync period. The Kubernetes default of 15 s assumes a 15 s
	// metrics resolution.
	AutoscalerPeriod = 5 * time.Second
)

// metricsManifest is the upstream manifest (manifests/base in the module) without the Deployment. metrics-server is not
// a pod here, so the aggregator is given a host address and a CA bundle.
const metricsManifest = `apiVersion: v1
kind: ServiceAccount
metadata: {name: metrics-server, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: system:aggregated-metrics-reader
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- {apiGroups: [metrics.k8s.io], resources: [pods, nodes], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: metrics-server-auth-reader, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader}
subjects: [{kind: ServiceAccount, name: metrics-server, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "metrics-server:system:auth-delegator"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:auth-delegator"}
subjects: [{kind: ServiceAccount, name: metrics-server, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "system:metrics-server"}
rules:
- {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
- {apiGroups: [""], resources: [pods, nodes], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "system:metrics-server"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:metrics-server"}
subjects: [{kind: ServiceAccount, name: metrics-server, namespace: kube-system}]
---
apiVersion: v1
kind: Service
metadata: {name: metrics-server, namespace: kube-system}
spec: {type: ExternalName, externalName: ADDRESS}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.metrics.k8s.io}
spec:
  service: {name: metrics-server, namespace: kube-system, port: PORT}
  caBundle: CABUNDLE
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
`

// metricsHost is the name that the aggregator expects in the certificate.
const metricsHost = "metrics-server.kube-system.svc"

// metricsArgs returns the upstream manifest's arguments, plus those needed outside the cluster.
func (l layout) metricsArgs() []string {
	kubeconfig := l.kubeconfig(MetricsServer)
	return []string{
		"--kubeconfig=" + kubeconfig,
		"--authentication-kubeconfig=" + kubeconfig,
		"--authorization-kubeconfig=" + kubeconfig,
		"--bind-address=" + l.metrics.ip,
		fmt.Sprintf("--secure-port=%d", l.metrics.number),
		"--permit-port-sharing=true",
		"--tls-cert-file=" + l.cert(MetricsServer),
		"--tls-private-key-file=" + l.key(MetricsServer),
		"--kubelet-certificate-authority=" + l.cert("ca"),
		"--kubelet-preferred-address-types=InternalIP,Hostname",
		"--kubelet-use-node-status-port",
		"--node-selector=" + simulatedLabel + "!=true", // simulated nodes have no kubelet
		"--metric-resolution=" + MetricsResolution.String(),
		"--kubelet-request-timeout=" + (MetricsResolution - time.Second).String(), // must be shorter than the resolution
	}
}

func (l layout) metricsObjects(ca []byte) string {
	return strings.NewReplacer(
		"ADDRESS", l.metrics.ip,
		"PORT", fmt.Sprint(l.metrics.number),
		"CABUNDLE", base64.StdEncoding.EncodeToString(ca),
	).Replace(metricsManifest)
}

// startMetrics starts metrics-server as its upstream ServiceAccount and waits until metrics.k8s.io is served. Pod and
// node metrics are available only after two scrapes.
func (c *Cluster) startMetrics(ctx context.Context) error {
	if !c.opts.Metrics {
		return nil
	}

	a, err := newApplier(c.Config())
	if err != nil {
		return err
	}

	// kube-system and its roles are created shortly after /readyz succeeds.
	applyCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	err = poll(applyCtx, 50*time.Millisecond, func(ctx context.Context) (bool, error) {
		err := a.apply(ctx, []byte(c.layout.metricsObjects(c.ca.certPEM)))
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("install metrics-server: %w", err)
	}

	as, err := c.tokenAccess(ctx, metav1.NamespaceSystem, MetricsServer)
	if err != nil {
		return err
	}
	if err := writeKubeconfig(c.layout.kubeconfig(MetricsServer), as); err != nil {
		return err
	}
	if err := c.start(MetricsServer, c.layout.metricsArgs()); err != nil {
		return err
	}
	if err := c.waitFor(ctx, MetricsServer, func(ctx context.Context) error { return waitForMetricsAPI(ctx, a.client) }); err != nil {
		return err
	}

	c.lab.progress("cluster %s: metrics-server ready", c.Name())
	return nil
}

// waitForMetricsAPI waits until the APIService of metrics-server is Available.
func waitForMetricsAPI(ctx context.Context, client dynamic.Interface) error {
	services := client.Resource(schema.GroupVersionResource{Group: "apiregistration.k8s.io", Version: "v1", Resource: "apiservices"})
	err := poll(ctx, 100*time.Millisecond, func(ctx context.Context) (bool, error) {
		s, err := services.Get(ctx, "v1beta1.metrics.k8s.io", metav1.GetOptions{})
		return err == nil && hasCondition(s, "Available"), err
	})
	if err != nil {
		return fmt.Errorf("wait for metrics-server: %w", err)
	}
	return nil
}

// tokenTTL outlasts any lab, because no kubelet renews these tokens.
const tokenTTL = 30 * 24 * time.Hour

// tokenAccess returns credentials for a ServiceAccount.
func (c *Cluster) tokenAccess(ctx context.Context, namespace, account string) (access, error) {
	return c.boundAccess(ctx, namespace, account, nil)
}

// boundAccess is like tokenAccess, but the token is bound to an object and is invalid once that object is deleted.
func (c *Cluster) boundAccess(ctx context.Context, namespace, account string, to *authenticationv1.BoundObjectReference) (access, error) {
	seconds := int64(tokenTTL / time.Second)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds, BoundObjectRef: to}}
	token, err := c.client().CoreV1().ServiceAccounts(namespace).CreateToken(ctx, account, request, metav1.CreateOptions{})
	if err != nil {
		return access{}, fmt.Errorf("request a token for %s: %w", account, err)
	}
	return access{name: c.Name(), server: c.admin.server, ca: c.admin.ca, token: token.Status.Token}, nil
}
