// Package cost computes what the pods in peers cost per hour, from their requests and the prices in a Peering. The
// controller's counters, `spillway cost` and the dashboard share it. It does not access clusters or clocks.
package cost

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podresource "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The metrics that the controller exports and `spillway cost` queries.
const (
	MetricSeconds = "spillway_requested_resource_seconds_total"
	MetricCost    = "spillway_cost_total"
	// MetricFailing has one series for as long as a leader counts.
	MetricFailing = "spillway_cost_checkpoints_failing"
)

// Unknown stands for the currency and the cost of usage without a price.
const Unknown = "unknown"

// maxAmount caps a request. The API server accepts quantities that overflow a float64.
const maxAmount = 1e6

// Resource is one of the constants below, or the name of an extended resource that has no price.
type Resource string

// The resources that have a price, with their units.
const (
	CPU    Resource = "cpu"    // cores
	Memory Resource = "memory" // GiB
	GPU    Resource = "gpu"    // devices
)

// Usage that cannot have a price.
const (
	// NoRequests counts the pods without requests. They use CPU and memory, and a provider may reserve some.
	NoRequests Resource = "no-requests"
	// Other stands for all extended resources but GPUs in the controller's counters.
	Other Resource = "other"
)

// Resources returns the resources that can have a price, in the order in which reports list them.
func Resources() []Resource { return []Resource{CPU, Memory, GPU} }

// Amounts holds a number for each resource, in the resource's unit.
type Amounts map[Resource]float64

// Requests returns the nonzero requests of pod, as the scheduler counts them. It returns nil for a pod that holds no
// capacity in a peer: one that has terminated, that the peer has refused or has no node for, a guard pod, or a
// DaemonSet's pod, which has no twin.
func Requests(pod *corev1.Pod) Amounts {
	_, guard := pod.Labels[v1alpha1.LabelGuard]
	owner := metav1.GetControllerOfNoCopy(pod)
	ofDaemonSet := owner != nil && owner.Kind == "DaemonSet"
	offloaded := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)

	waits := offloaded != nil && offloaded.Status == corev1.ConditionFalse && offloaded.Reason != v1alpha1.ReasonTwinCannotStart
	if guard || waits || podstatus.IsTerminal(pod) || ofDaemonSet {
		return nil
	}

	amounts := Amounts{}
	for name, quantity := range podresource.PodRequests(pod, podresource.PodResourcesOptions{}) {
		switch value := quantity.AsApproximateFloat64(); {
		case !(value > 0): // also NaN
		case name == corev1.ResourceCPU:
			amounts[CPU] = min(value, maxAmount)
		case name == corev1.ResourceMemory:
			amounts[Memory] = min(value/(1<<30), maxAmount)
		case strings.HasSuffix(string(name), "/gpu"), name == "gpu.intel.com/i915", name == "gpu.intel.com/xe":
			amounts[GPU] += min(value, maxAmount)
		case strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix):
			amounts[Resource(name)] = min(value/(1<<30), maxAmount)
		case strings.Contains(string(name), "/"):
			amounts[Resource(name)] = min(value, maxAmount)
		}
	}

	if len(amounts) == 0 {
		amounts[NoRequests] = 1
	}
	return amounts
}

// Prices are the hourly prices of one pool. PerHour has no entry for a resource whose price is unknown.
type Prices struct {
	Currency string
	PerHour  Amounts
}

// PricesOf returns the prices of a pool of p. p may be nil, and pool is empty for a peer without pools.
func PricesOf(p *v1alpha1.Peering, pool string) Prices {
	prices := Prices{PerHour: Amounts{}}
	if p == nil || p.Spec.Borrow == nil {
		return prices
	}

	prices.override(p.Spec.Borrow.Prices)
	for _, borrowed := range p.Spec.Borrow.Pools {
		if borrowed.Name == pool {
			prices.override(borrowed.Prices)
		}
	}
	return prices
}

func (p *Prices) override(with *v1alpha1.Prices) {
	if with == nil {
		return
	}
	if with.Currency != p.Currency {
		clear(p.PerHour)
	}

	p.Currency = with.Currency
	for resource, price := range map[Resource]v1alpha1.Price{CPU: with.CPUHour, Memory: with.GiBHour, GPU: with.GPUHour} {
		if value, err := strconv.ParseFloat(string(price), 64); err == nil && value >= 0 {
			p.PerHour[resource] = value
		}
	}
}

// Key identifies the pods of one namespace in one pool of a peer.
type Key struct {
	Namespace string `json:"namespace"`
	Peer      string `json:"peer"`
	Pool      string `json:"pool,omitempty"`
}

// Compare orders keys by namespace, peer and pool.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Namespace, other.Namespace), cmp.Compare(k.Peer, other.Peer), cmp.Compare(k.Pool, other.Pool))
}

// Rate is the hourly cost of the pods of one Key.
type Rate struct {
	Key
	Pods     int     `json:"pods"`
	Requests Amounts `json:"requests"`
	Currency string  `json:"currency,omitempty"`
	// PerHour is the cost of the resources that have a price. It is the whole cost only if Unpriced is empty.
	PerHour float64 `json:"perHour"`
	// Unpriced lists the requested resources that have no price.
	Unpriced []Resource `json:"unpriced,omitempty"`
}

// Rates returns the rates of the pods that are bound to the virtual nodes among nodes, sorted by key.
func Rates(peerings []*v1alpha1.Peering, nodes []*corev1.Node, pods []*corev1.Pod) []Rate {
	virtual := map[string]Key{}
	for _, node := range nodes {
		if peer := node.Labels[v1alpha1.LabelPeer]; peer != "" {
			virtual[node.Name] = Key{Peer: peer, Pool: node.Labels[v1alpha1.LabelPool]}
		}
	}

	byKey := map[Key]Rate{}
	for _, pod := range pods {
		key, offloaded := virtual[pod.Spec.NodeName]
		if !offloaded {
			continue
		}

		requests := Requests(pod)
		if requests == nil {
			continue
		}

		key.Namespace = pod.Namespace
		rate, found := byKey[key]
		if !found {
			rate = Rate{Key: key, Requests: Amounts{}}
		}

		rate.Pods++
		for resource, amount := range requests {
			rate.Requests[resource] += amount
		}
		byKey[key] = rate
	}

	byName := map[string]*v1alpha1.Peering{}
	for _, p := range peerings {
		byName[p.Name] = p
	}

	rates := slices.SortedFunc(maps.Values(byKey), func(a, b Rate) int { return a.Compare(b.Key) })
	for i := range rates {
		rates[i].price(PricesOf(byName[rates[i].Peer], rates[i].Pool))
	}
	return rates
}

func (r *Rate) price(prices Prices) {
	r.Currency = prices.Currency
	for _, resource := range append(Resources(), r.Requests.Unpriceable()...) {
		price, known := prices.PerHour[resource]
		r.PerHour += r.Requests[resource] * price
		if r.Requests[resource] > 0 && !known {
			r.Unpriced = append(r.Unpriced, resource)
		}
	}
}

// Unpriceable returns the sorted keys of a that are not among Resources.
func (a Amounts) Unpriceable() []Resource {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(r Resource) bool { return slices.Contains(Resources(), r) })
}

// NodesOf returns the virtual nodes that the statuses of Peerings name, for a caller that may not list nodes.
func NodesOf(peerings []v1alpha1.Peering) (nodes []*corev1.Node) {
	for _, p := range peerings {
		for _, node := range p.Status.Nodes {
			nodes = append(nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node.Name,
				Labels: map[string]string{v1alpha1.LabelPeer: p.Name, v1alpha1.LabelPool: node.Pool}}})
		}
	}
	return nodes
}
