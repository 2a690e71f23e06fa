//go:build linux

package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The CRDs of other projects, and the modules that have them.
const (
	profileCRD       = "clusterprofiles.multicluster.x-k8s.io"
	profileCRDFile   = "config/crd/bases/multicluster.x-k8s.io_clusterprofiles.yaml"
	oldProfileModule = "sigs.k8s.io/cluster-inventory-api@v0.1.3" // has only v1alpha1
	profileModule    = "sigs.k8s.io/cluster-inventory-api@v0.2.0" // adds v1alpha2
	clusterCRD       = "clusters.cluster.x-k8s.io"
	clusterCRDFile   = "core/config/crd/bases/cluster.x-k8s.io_clusters.yaml"
	clusterAPIModule = "sigs.k8s.io/cluster-api@v1.14.2"
)

const profilePath = "/apis/multicluster.x-k8s.io/v1alpha1/namespaces/" + v1alpha1.SystemNamespace + "/clusterprofiles/" + west

// TestFleet verifies that the provider has a ClusterProfile whenever that CRD is installed, and that peer and unpeer
// take the provider from a Cluster API Cluster.
func TestFleet(t *testing.T) {
	s := newBareScenario(t, fixtures.Acquire(t))
	s.ensurePeered()
	s.ns = s.createNamespace(false)
	s.installCRD(profileCRD, oldProfileModule, profileCRDFile)
	s.eventually(shortTimeout, "the peer is published as v1alpha1", s.checkClusterProfile)
	s.removeCRD(profileCRD)

	before, err := s.consumer.Requests(s.ctx)
	s.must(err)
	remote := []string{"--context", east, "--remote-cluster", s.ns + "/" + west}
	peer := append([]string{"peer"}, remote...)
	expectRefusal := func(want string) {
		t.Helper()
		if r := s.spillway(s.ctx, peer...); r.code == 0 || !strings.Contains(r.stderr, want) {
			t.Errorf("peer does not fail with %q: %s", want, r)
		}
	}
	expectRefusal("Cluster API is not installed")
	s.installCRD(clusterCRD, clusterAPIModule, clusterCRDFile)
	cluster := s.createClusterAPICluster()
	expectRefusal("is not ready")
	s.must(s.consumer.Kube.Discovery().RESTClient().Patch(types.MergePatchType).AbsPath(cluster, "status").
		Body([]byte(`{"status":{"initialization":{"controlPlaneInitialized":true}}}`)).Do(s.ctx).Error())
	after, err := s.consumer.Requests(s.ctx)
	s.must(err)
	for _, r := range lab.DiffRequests(before, after) {
		if r.Client == "spillwayd" && r.Resource == "clusterprofiles" && r.Code == http.StatusNotFound {
			t.Errorf("%d × %s clusterprofiles after the CRD was removed, want none", r.Count, r.Verb)
		}
	}

	s.installCRD(profileCRD, profileModule, profileCRDFile)
	s.eventually(shortTimeout, "the peer is published again", s.checkClusterProfile)
	if r := s.spillway(s.ctx, append([]string{"unpeer"}, remote...)...); r.code != 0 {
		t.Fatalf("unpeer: %s", r)
	}
	s.must(s.provider.checkClean(s.ctx))
	s.awaitNotFound(profilePath)
	if r := s.spillway(s.ctx, peer...); r.code != 0 {
		t.Fatalf("peer: %s", r)
	}
	s.eventually(shortTimeout, "the new Peering is published", s.checkClusterProfile)
}

// installCRD installs a CRD from a Go module in the consumer, until the test ends.
func (s *scenario) installCRD(name, moduleVersion, file string) {
	s.Helper()
	crd, err := lab.ModuleFile(s.ctx, moduleVersion, file)
	s.must(err)
	s.must(s.consumer.Apply(s.ctx, crd))
	s.Cleanup(func() { s.removeCRD(name) })
}

// removeCRD deletes a CRD from the consumer, if it is installed.
func (s *scenario) removeCRD(name string) {
	s.Helper()
	path := "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + name
	if err := s.consumer.Kube.Discovery().RESTClient().Delete().AbsPath(path).Do(s.ctx).Error(); !apierrors.IsNotFound(err) {
		s.must(err)
	}
	s.awaitNotFound(path)
}

// awaitNotFound waits until the consumer has no object at path.
func (s *scenario) awaitNotFound(path string) {
	s.Helper()
	s.eventually(shortTimeout, path+" is gone", func(ctx context.Context) error {
		if err := s.consumer.Kube.Discovery().RESTClient().Get().AbsPath(path).Do(ctx).Error(); !apierrors.IsNotFound(err) {
			return fmt.Errorf("got %v, want NotFound", err)
		}
		return nil
	})
}

// createClusterAPICluster creates a Cluster and a kubeconfig Secret for the provider, and returns the Cluster's path.
func (s *scenario) createClusterAPICluster() (path string) {
	s.Helper()
	config, err := clientcmd.LoadFromFile(s.lab.Kubeconfig())
	s.must(err)
	config.CurrentContext = west
	kubeconfig, err := clientcmd.Write(*config)
	s.must(err)
	_, err = s.consumer.Kube.CoreV1().Secrets(s.ns).Create(s.ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: west + "-kubeconfig"}, Type: "cluster.x-k8s.io/secret", Data: map[string][]byte{"value": kubeconfig},
	}, metav1.CreateOptions{})
	s.must(err)
	s.eventually(shortTimeout, "the Cluster is created", func(ctx context.Context) error {
		return s.consumer.Apply(ctx, fmt.Appendf(nil,
			"apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {namespace: %s, name: %s}\nspec: {paused: false}", s.ns, west))
	})
	return "/apis/cluster.x-k8s.io/v1beta2/namespaces/" + s.ns + "/clusters/" + west
}

// checkClusterProfile returns an error unless the provider's ClusterProfile is complete, healthy and owned by the Peering.
func (s *scenario) checkClusterProfile(ctx context.Context) error {
	peering, err := s.consumer.Peerings.Get(ctx, west, getOptions())
	if err != nil {
		return err
	}

	version, err := s.provider.Kube.Discovery().ServerVersion()
	if err != nil {
		return err
	}

	data, err := s.consumer.Kube.Discovery().RESTClient().Get().AbsPath(profilePath).Do(ctx).Raw()
	if err != nil {
		return err
	}

	var profile struct {
		metav1.ObjectMeta `json:"metadata"`
		Status            struct {
			Conditions []metav1.Condition
			Version    struct{ Kubernetes string }
			Properties []struct{ Name, Value string }
		}
	}

	if err := json.Unmarshal(data, &profile); err != nil {
		return err
	}

	status := profile.Status
	if !metav1.IsControlledBy(&profile, peering) || profile.Labels["x-k8s.io/cluster-manager"] != "spillway" ||
		status.Version.Kubernetes != version.GitVersion || len(status.Properties) == 0 || status.Properties[0].Value != s.provider.id ||
		!meta.IsStatusConditionTrue(status.Conditions, "ControlPlaneHealthy") || !meta.IsStatusConditionTrue(status.Conditions, "Joined") {
		return fmt.Errorf("the ClusterProfile is %s", data)
	}
	return nil
}
