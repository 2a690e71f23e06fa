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

// This file builds the commands that a ServiceReport suggests.

func (f serviceFacts) ref() cluster.KubeconfigRef { return f.flags.WithContext(f.context) }

func (f serviceFacts) exportCommand() string {
	return f.ref().Spillway("export", f.name, "-n", f.namespace)
}

// unexportAdvice explains how to delete the ServiceExport so that it is not recreated.
func (f serviceFacts) unexportAdvice() string {
	if f.isImplied() {
		return "To delete the ServiceExport, remove the labels or annotations of the Service that request it."
	}
	return "To delete the ServiceExport: " + f.ref().Spillway("unexport", f.name, "-n", f.namespace)
}

// exchangeAdvice explains how to add the namespace to those whose Services are exchanged with a peer.
func (f serviceFacts) exchangeAdvice(p *v1alpha1.Peering) string {
	namespaces := []string{f.namespace}
	if p.Spec.Services != nil {
		namespaces = slices.Concat(p.Spec.Services.Namespaces, namespaces)
	}

	list := strings.Join(namespaces, ",")
	if strings.Contains(list, "*") {
		list = "'" + list + "'"
	}

	consumer := f.ref()
	provider := f.peerRef(p)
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

// peerRef returns the kubeconfig context of a peer, or a placeholder if there is none.
func (f serviceFacts) peerRef(p *v1alpha1.Peering) cluster.KubeconfigRef {
	return f.flags.WithContext(cmp.Or(f.contexts[p.Name], "PEER"))
}

// kubectl returns a kubectl command for the Service's namespace.
func (f serviceFacts) kubectl(rest string) string {
	return f.ref().Kubectl("-n", f.namespace, rest)
}

// logsCommand returns the command that prints the controller's logs.
func (f serviceFacts) logsCommand() string {
	return f.ref().ControllerLogs()
}
