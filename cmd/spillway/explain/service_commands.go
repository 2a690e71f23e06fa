package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// What a user types to change how a Service is exported.

func (f serviceFacts) ref() cluster.KubeconfigRef { return f.flags.WithContext(f.context) }

func (f serviceFacts) howToExport() string {
	return f.ref().Spillway("export", f.name, "-n", f.namespace)
}

// howToEnd says how the ServiceExport goes for good.
func (f serviceFacts) howToEnd() string {
	if f.implied() {
		return "To delete the ServiceExport, remove the labels or annotations of the Service that ask for it."
	}
	return "To delete the ServiceExport: " + f.ref().Spillway("unexport", f.name, "-n", f.namespace)
}

// howToExchange adds the namespace to those whose Services are exchanged with a peer.
func (f serviceFacts) howToExchange(p *v1alpha1.Peering) string {
	namespaces := []string{f.namespace}
	if p.Spec.Services != nil {
		namespaces = slices.Concat(p.Spec.Services.Namespaces, namespaces)
	}
	list := strings.Join(namespaces, ",")
	if strings.Contains(list, "*") {
		list = "'" + list + "'"
	}
	consumer, provider := f.ref(), f.peerRef(p)
	if p.Spec.Borrow == nil {
		consumer, provider = provider, consumer
	}
	text := fmt.Sprintf("To exchange Services of namespace %s with %s: %s --services %s",
		f.namespace, p.Name, consumer.SpillwayWithRemote(provider, "peer"), list)
	if peerings.ModeOf(p) != v1alpha1.TunnelModeTunnel {
		text += " --tunnel " + string(v1alpha1.TunnelModeTunnel)
	}
	return text
}

// peerRef refers to the context that leads to a peer, or to a placeholder if the kubeconfig has none.
func (f serviceFacts) peerRef(p *v1alpha1.Peering) cluster.KubeconfigRef {
	return f.flags.WithContext(cmp.Or(f.contexts[p.Name], "PEER"))
}

// kubectl is a command for the Service's namespace.
func (f serviceFacts) kubectl(rest string) string {
	return f.ref().Kubectl("-n", f.namespace, rest)
}

// logs is the command that shows what the controller says.
func (f serviceFacts) logs() string {
	return f.ref().ControllerLogs()
}
