// Command policies enforces the NetworkPolicies of a cluster on the connections of one node's pods. What it allows is decided by
// kube-network-policies, whose own program gets packets only where nftables has `queue`. Not every kernel does, so here the target NFQUEUE
// of iptables hands them over, which needs no iptables.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	networkinginformers "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/kube-network-policies/pkg/networkpolicy"
)

// queue is the number of the queue between kernel and program.
const queue = 100

// rules choose the packets that somebody has to decide: the first of each connection from or to a pod, before its addresses change. What
// the node's own programs say to its pods, such as the probes of kubelet, always passes. While this program does not run, new connections
// wait in vain.
const rules = `table ip policies
delete table ip policies
table ip policies {
  chain decided {
  }
  chain connections {
    type filter hook postrouting priority srcnat - 5
    ct state established,related accept
    meta skuid 0 accept
    ip saddr %[1]s jump decided
    ip daddr %[1]s jump decided
  }
}
`

func main() {
	kubeconfig := flag.String("kubeconfig", "", "way to the API server")
	pods := flag.String("pods", "", "range of the pods' addresses")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *kubeconfig, *pods); err != nil {
		fmt.Fprintln(os.Stderr, "policies:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, kubeconfig, pods string) error {
	node, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("find the node's name: %w", err)
	}

	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return err
	}

	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}

	caches := informers.NewSharedInformerFactory(client, 0)
	controller, err := networkpolicy.NewController(client, quietPolicies{caches.Networking().V1().NetworkPolicies()}, caches.Core().V1().Namespaces(),
		quietPods{caches.Core().V1().Pods()}, nil, nil, nil, nil, networkpolicy.Config{QueueID: queue, NodeName: node})
	if err != nil {
		return err
	}

	caches.Start(ctx.Done())
	caches.WaitForCacheSync(ctx.Done())
	if err := divert(ctx, pods); err != nil {
		return fmt.Errorf("get the pods' packets: %w", err)
	}
	return controller.Run(ctx) // which logs, where the kernel has no queue for nftables, that its own rules fail
}

// quietInformer calls no event handler. Those of the controller only rewrite its own rules, which divert replaces. Each
// attempt removes a netfilter hook, and the kernel then drops all packets that wait in a queue.
type quietInformer struct{ cache.SharedIndexInformer }

func (quietInformer) AddEventHandler(cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	return nil, nil
}

type quietPods struct{ coreinformers.PodInformer }

func (q quietPods) Informer() cache.SharedIndexInformer {
	return quietInformer{q.PodInformer.Informer()}
}

type quietPolicies struct {
	networkinginformers.NetworkPolicyInformer
}

func (q quietPolicies) Informer() cache.SharedIndexInformer {
	return quietInformer{q.NetworkPolicyInformer.Informer()}
}

// divert sends packets into the queue.
func divert(ctx context.Context, pods string) error {
	load := exec.CommandContext(ctx, "nft", "-f", "-")
	load.Stdin = strings.NewReader(fmt.Sprintf(rules, pods))
	if out, err := load.CombinedOutput(); err != nil {
		return fmt.Errorf("load rules: %w: %s", err, out)
	}

	conn, err := nftables.New()
	if err != nil {
		return err
	}

	info := make(xt.Unknown, 8) // the target's revision 0 has the queue's number and nothing else, and the kernel wants 8 bytes of it
	binary.NativeEndian.PutUint16(info, queue)
	table := &nftables.Table{Name: "policies", Family: nftables.TableFamilyIPv4}
	conn.AddRule(&nftables.Rule{
		Table: table, Chain: &nftables.Chain{Name: "decided", Table: table},
		Exprs: []expr.Any{&expr.Target{Name: "NFQUEUE", Info: &info}},
	})
	return conn.Flush()
}
