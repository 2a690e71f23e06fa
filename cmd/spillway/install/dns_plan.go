package install

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// minMulticlusterVersion is the first version of CoreDNS that reads ServiceImports. Older ones forward queries to
	// the agents.
	minMulticlusterVersion = "1.12.2"

	dnsName     = "coredns" // of its Deployment, ConfigMap and ServiceAccount
	corefileKey = "Corefile"
	// Distributions that restore the Corefile, such as k3s and AKS, import server blocks from this ConfigMap.
	customDNSName = "coredns-custom"
	customDNSKey  = "spillway.server"
)

// coreDNS is the cluster's CoreDNS installation.
type coreDNS struct {
	deployment *appsv1.Deployment
	config     *corev1.ConfigMap
	custom     *corev1.ConfigMap // without data or resource version if it does not exist
}

// dnsEdit sets one key of a ConfigMap.
type dnsEdit struct {
	configMap  *corev1.ConfigMap // as it was read
	key, value string
	restart    bool
}

// plan returns the edit that makes CoreDNS serve the zone, or nil if it does already. The error says why no lasting
// edit is safe.
//
// The zone always gets its own server block, without the plugin ready. In the main block, the option multicluster would
// keep new pods of CoreDNS unready once the ServiceImport CRD or the permission to list it is gone.
func (c coreDNS) plan(agentAddress string) (*dnsEdit, error) {
	corefile := c.config.Data[corefileKey]
	servers := parseCorefile(corefile)
	importsCustom, importsOther := c.imports(servers)
	main := slices.IndexFunc(servers, func(s directive) bool {
		zone, _ := s.address()
		return zone != "" && s.block.has("kubernetes")
	})
	switch {
	case importsCustom && mentionsClusterset(corefile):
		return nil, fmt.Errorf("the zone is in the ConfigMap %s, which the distribution may restore, and belongs in %s",
			dnsName, customDNSName)
	case mentionsClusterset(corefile), c.mountsCustom() && configuresClusterset(c.custom):
		return nil, nil
	case main < 0:
		return nil, errors.New("the layout of the Corefile is not recognized")
	case !importsCustom && c.config.Labels["addonmanager.kubernetes.io/mode"] == "Reconcile":
		return nil, fmt.Errorf("the add-on manager restores the ConfigMap %s", dnsName)
	}

	server := servers[main]
	// A restart proves the configuration, but may stop a single replica before its successor runs. Unknown imports need
	// the proof.
	replicas := c.deployment.Spec.Replicas

	restart := (replicas != nil && *replicas > 1) || !server.block.has("reload") || importsOther
	// The limit bounds the memory that queries take while no agent answers.
	block := clustersetBlock(server, "forward . "+agentAddress, "max_concurrent 1000")
	if importsCustom {
		return &dnsEdit{c.custom, customDNSKey, block, restart}, nil
	}
	if c.readsServiceImports(server.block.get("kubernetes")) {
		// The selector keeps this second instance of the plugin from caching all Services and EndpointSlices again.
		block = clustersetBlock(server, "kubernetes "+clusterset.Domain, "multicluster "+clusterset.Domain,
			"labels "+v1alpha1.LabelExchange)
	}

	return &dnsEdit{c.config, corefileKey, strings.TrimRight(corefile, "\r\n") + "\n" + block, restart}, nil
}

// imports reports whether the Corefile imports server blocks from the custom ConfigMap, and whether it does from
// elsewhere.
func (c coreDNS) imports(servers directives) (custom, other bool) {
	for _, d := range servers {
		switch {
		case d.words[0] != "import":
		case strings.HasSuffix(d.String(), "custom/*.server") && c.mountsCustom():
			custom = true
		default:
			other = true
		}
	}
	return custom, other
}

func (c coreDNS) mountsCustom() bool {
	return slices.ContainsFunc(c.deployment.Spec.Template.Spec.Volumes, func(v corev1.Volume) bool {
		return v.ConfigMap != nil && v.ConfigMap.Name == customDNSName && len(v.ConfigMap.Items) == 0
	})
}

// readsServiceImports reports whether CoreDNS has the option multicluster, and uses the ServiceAccount that the chart
// authorizes.
func (c coreDNS) readsServiceImports(plugin directive) bool {
	pod := c.deployment.Spec.Template.Spec
	imageSupported := len(pod.Containers) > 0 && supportsMulticluster(pod.Containers[0].Image)
	return imageSupported && pod.ServiceAccountName == dnsName && !plugin.block.has("kubeconfig") && !plugin.block.has("endpoint")
}

// supportsMulticluster is false for an image whose tag is no full version.
func supportsMulticluster(image string) bool {
	_, tag, _ := strings.Cut(image[strings.LastIndex(image, "/")+1:], ":")
	tag, _, _ = strings.Cut(tag, "@")
	v, err := version.ParseGeneric(tag)
	return err == nil && len(v.Components()) >= 3 && v.AtLeast(version.MustParseGeneric(minMulticlusterVersion))
}

func configuresClusterset(config *corev1.ConfigMap) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(config.Data)), mentionsClusterset)
}

// nodeLocalBlock returns the server block with which NodeLocal DNSCache forwards the zone to the cluster's DNS, as it
// does the reverse zone. missing is false if the cache forwards the zone already. The block is empty if the Corefile is
// not recognized.
func nodeLocalBlock(corefile string) (block string, missing bool) {
	if mentionsClusterset(corefile) {
		return "", false
	}

	servers := map[string]directive{}
	for _, server := range parseCorefile(corefile) {
		zone, _ := server.address()
		servers[zone] = server
	}

	reverse := servers["in-addr.arpa"]
	toCluster := reverse.block.get("forward")
	byDefault := servers["."].block.get("forward")
	switch {
	case byDefault.words != nil && (len(servers) == 1 || slices.Equal(byDefault.words, toCluster.words)):
		return "", false
	case toCluster.words == nil:
		return "", true
	}
	return clustersetBlock(reverse, toCluster.String(), toCluster.options()...), true
}
