package reflector

import (
	"math/rand/v2"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/metrics"
)

// kind is the kind of object that a key names.
type kind string

const (
	kindPod       kind = "pod"
	kindConfigMap kind = "configmap"
	kindSecret    kind = "secret"
	kindToken     kind = "token" // the Secret with the tokens of one pod; the name is the Secret's

	kindService       kind = "service"
	kindEndpointSlice kind = "endpointslice"
	kindNetworkPolicy kind = "networkpolicy"
	kindIngress       kind = "ingress"
	kindPDB           kind = "poddisruptionbudget"

	kindEvent kind = "event" // an Event of the peer; the key has its name and the local namespace

	kindPVC       kind = "persistentvolumeclaim"
	kindProvision kind = "provision" // a local PVC that may need a volume; the key has no node
	kindVolume    kind = "volume"    // a Spillway PersistentVolume; the key has no node and no namespace
)

// key is a work queue key. It names a local object on one virtual node.
type key struct {
	node      string
	kind      kind
	namespace string
	name      string
}

const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// backoff is exponential per key, with jitter, so that keys that failed together are not retried together.
type backoff struct {
	workqueue.TypedRateLimiter[key]
}

// newQueue returns a work queue that is fair between namespaces and reports metrics under name.
func newQueue(name string) workQueue { return newQueueWithMetrics(name, metrics.Queues{}) }

func newQueueWithMetrics(name string, provider workqueue.MetricsProvider) workQueue {
	return fairqueue.New(name, provider, newBackoff(), func(k key) string { return k.namespace })
}

func newBackoff() backoff {
	return backoff{workqueue.NewTypedItemExponentialFailureRateLimiter[key](minBackoff, maxBackoff)}
}

func (b backoff) When(k key) time.Duration {
	d := b.TypedRateLimiter.When(k)
	return min(d+rand.N(d/2+1), maxBackoff)
}
