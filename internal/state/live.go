package state

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Clients are what Live reads with.
type Clients struct {
	Kube            kubernetes.Interface
	Peerings        client.Peerings
	Policies        func(namespace string) client.Policies
	Migrations      func(namespace string) client.Migrations
	VolumeTransfers client.VolumeTransfers
	// LoadNetwork defaults to reachability.Load.
	LoadNetwork func(ctx context.Context, namespaces ...string) (*reachability.Snapshot, error)
	// WrapError adds an operation, such as "list Peerings", to an error. May be nil.
	WrapError func(operation string, err error) error
}

// Live is a Reader for one decision: it sends each request once, with the context that it was created with. After a
// request has failed, it sends no more and knows nothing new, so callers check Err once, when they have read everything.
// It is not safe for concurrent use.
type Live struct {
	*session
	required bool
}

// session is what a Live shares with its Required view.
type session struct {
	ctx     context.Context
	clients Clients
	answers map[request]answer
	hidden  map[string]*Hidden // by peer
	err     error

	cniKinds    func() ([]cnipolicy.Kind, error)
	cniPolicies map[request][]cnipolicy.Policy
}

// request identifies a list. what names it in errors, as in "the pods on node a".
type request struct{ what, namespace string }

type answer struct {
	byNamespace map[string]any // each value is a []*T; the key metav1.NamespaceAll has all objects
	forbidden   error
	notServed   bool
}

// NewLive returns a Live that has read nothing yet.
func NewLive(ctx context.Context, clients Clients) *Live {
	if clients.WrapError == nil {
		clients.WrapError = func(operation string, err error) error { return fmt.Errorf("%s: %w", operation, err) }
	}
	if clients.LoadNetwork == nil {
		clients.LoadNetwork = func(ctx context.Context, namespaces ...string) (*reachability.Snapshot, error) {
			return reachability.Load(ctx, clients.Kube.Discovery().RESTClient(), namespaces...)
		}
	}

	discover := func() ([]cnipolicy.Kind, error) {
		return cnipolicy.Discover(ctx, clients.Kube.Discovery().RESTClient())
	}
	return &Live{session: &session{
		ctx: ctx, clients: clients, answers: map[request]answer{}, hidden: map[string]*Hidden{},
		cniKinds: sync.OnceValues(discover), cniPolicies: map[request][]cnipolicy.Policy{},
	}}
}

// Required returns a view of l that treats a Forbidden response as a failure, instead of reporting the objects as
// unknown.
func (l *Live) Required() *Live { return &Live{session: l.session, required: true} }

// Err returns the first failure.
func (l *Live) Err() error { return l.err }

func (l *Live) fail(operation string, err error) {
	if err != nil {
		l.err = cmp.Or(l.err, l.clients.WrapError(operation, err))
	}
}

// List lists the objects of a namespace, or of all. The parameter what names the request in errors and in the cache,
// so it must differ between requests with different options. A cached list of all namespaces also serves requests for
// a single one.
func List[T any, L runtime.Object](l *Live, what, namespace string, fetch func(context.Context, metav1.ListOptions) (L, error),
	opts metav1.ListOptions) (items []*T, known bool) {
	operation := "list " + what
	if namespace != metav1.NamespaceAll {
		operation += " of namespace " + namespace
	}

	a, found := l.answers[request{what, metav1.NamespaceAll}]
	if !found || a.forbidden != nil {
		a, found = l.answers[request{what, namespace}]
	}
	if !found && l.err == nil {
		list, err := fetch(l.ctx, opts)
		switch {
		case err == nil:
			a.byNamespace, err = groupByNamespace[T](list)
		case apierrors.IsForbidden(err):
			a.forbidden = err
			err = nil
		case apierrors.IsNotFound(err):
			a.notServed = true
			err = nil
		}

		l.fail(operation, err)
		if err == nil {
			l.answers[request{what, namespace}] = a
			found = true
		}
	}

	if l.required {
		l.fail(operation, a.forbidden)
	}

	items, _ = a.byNamespace[namespace].([]*T)
	return items, found && a.forbidden == nil
}

func groupByNamespace[T any](list runtime.Object) (map[string]any, error) {
	groups := map[string][]*T{}
	err := meta.EachListItem(list, func(o runtime.Object) error {
		groups[metav1.NamespaceAll] = append(groups[metav1.NamespaceAll], any(o).(*T))
		if namespace := o.(metav1.Object).GetNamespace(); namespace != "" {
			groups[namespace] = append(groups[namespace], any(o).(*T))
		}
		return nil
	})

	out := make(map[string]any, len(groups))
	for namespace, items := range groups {
		out[namespace] = items
	}
	return out, err
}
