package placer

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	schedulingclient "k8s.io/client-go/kubernetes/typed/scheduling/v1beta1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/provider/placement"
)

// unknownSize is the size of a group whose PodGroup or Job is not cached.
const unknownSize = -1

// groupCaches holds the objects that define the size of groups of pods.
type groupCaches struct {
	jobs      lazyCache[*batchv1.Job]
	podGroups lazyCache[*schedulingv1beta1.PodGroup]
	notServed atomic.Bool // the last list found no API for PodGroups
}

// newGroupCaches returns caches that call changed, which must not block, whenever the size of a group may have changed.
func newGroupCaches(client kubernetes.Interface, changed func()) *groupCaches {
	c := &groupCaches{}
	c.jobs = newLazyCache(informer.Options[*batchv1.Job]{
		Name: "jobs", ListWatch: informer.ListWatch(client, client.BatchV1().Jobs(metav1.NamespaceAll), nil),
		Trim: trimJob, PageSize: informer.UserPageSize,
		Changed: onRelevantChange(func(a, b *batchv1.Job) bool { return parallelPods(a) == parallelPods(b) }, changed),
	})

	lister := podGroupLister{client.SchedulingV1beta1().PodGroups(metav1.NamespaceAll), func(err error) {
		if notServed := apierrors.IsNotFound(err); c.notServed.Swap(notServed) != notServed {
			changed()
		}
	}}

	c.podGroups = newLazyCache(informer.Options[*schedulingv1beta1.PodGroup]{
		Name: "podgroups", ListWatch: informer.IfServed(informer.ListWatch(client, lister, nil)),
		Trim: trimPodGroup, PageSize: informer.UserPageSize,
		Changed: onRelevantChange(func(a, b *schedulingv1beta1.PodGroup) bool { return equality.Semantic.DeepEqual(a.Spec, b.Spec) }, changed),
	})
	return c
}

// run runs each informer from its first use until ctx is done.
func (c *groupCaches) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.jobs.run(ctx) })
	wg.Go(func() { c.podGroups.run(ctx) })
	wg.Wait()
}

// assign sets Group and GroupSize of the pods of burst policies.
func (c *groupCaches) assign(in *placement.Input) {
	labelled := map[types.NamespacedName][]*placement.Pod{}
	for i := range in.Pods {
		pod := &in.Pods[i]
		if pod.Policy < 0 || pod.Migrating {
			continue
		}

		pod.Group, pod.GroupSize = c.gangOf(pod.Pod)
		if pod.Group != "" {
			continue
		}

		pod.Group = policy.TogetherLabel(&in.Policies[pod.Policy].Burst, pod.Pod)
		if pod.Group != "" {
			group := types.NamespacedName{Namespace: pod.Namespace, Name: pod.Group}
			labelled[group] = append(labelled[group], pod)
		}
	}

	for _, members := range labelled {
		size, ending := c.sizeByJobs(members)
		for _, pod := range members {
			switch minCount := in.Policies[pod.Policy].Burst.Together.MinCount; {
			case minCount == nil:
				pod.GroupSize = size
			case ending: // the last pods of a Job would never reach minCount
				pod.GroupSize = min(size, int(*minCount))
			default:
				pod.GroupSize = int(*minCount)
			}
		}
	}
}

// gangOf returns the name and size of a pod's PodGroup, or "" if the pod has none with a gang policy. Without an API for
// PodGroups there are no gangs, or their pods would stay gated forever.
func (c *groupCaches) gangOf(pod *corev1.Pod) (group string, size int) {
	name := policy.PodGroupName(pod)
	if name == "" {
		return "", 0
	}

	switch g, found := c.podGroups.get(pod.Namespace, name); {
	case found && g.Spec.SchedulingPolicy.Gang != nil:
		size = int(g.Spec.SchedulingPolicy.Gang.MinCount)
	case found || c.notServed.Load():
		return "", 0
	default:
		size = unknownSize
	}

	return "PodGroup " + name, size
}

// sizeByJobs returns how many pods the Jobs of a group's members run in parallel, and at least 1. ending is true if one
// of them has too little work left for its parallelism.
func (c *groupCaches) sizeByJobs(members []*placement.Pod) (size int, ending bool) {
	counted := map[types.UID]bool{}
	for _, pod := range members {
		owner := metav1.GetControllerOfNoCopy(pod.Pod)
		if owner == nil || owner.Kind != "Job" || owner.APIVersion != batchv1.SchemeGroupVersion.String() || counted[owner.UID] {
			continue
		}

		job, found := c.jobs.get(pod.Namespace, owner.Name)
		if !found || job.UID != owner.UID {
			return unknownSize, false
		}

		now := parallelPods(job)
		size = size + now
		counted[owner.UID] = true
		ending = ending || now < parallelPods(&batchv1.Job{Spec: job.Spec})
	}

	return max(1, size), ending
}

// parallelPods returns how many pods a Job runs at a time from now on.
func parallelPods(job *batchv1.Job) int {
	n := int(replicasOf(job.Spec.Parallelism))
	switch {
	case job.Spec.Completions != nil:
		n = min(n, int(*job.Spec.Completions-job.Status.Succeeded)-countIndexes(ptr.Deref(job.Status.FailedIndexes, "")))
	case job.Status.Succeeded > 0: // such a Job creates no pod after its first success
		n = 0
	}
	return max(0, n)
}

// countIndexes returns the number of indexes in a list such as "1,3-5".
func countIndexes(list string) (count int) {
	for interval := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		from, to, _ := strings.Cut(interval, "-")
		first, _ := strconv.Atoi(from)
		last, _ := strconv.Atoi(to)
		count += max(last-first, 0) + 1
	}
	return count
}

// podGroupLister passes the result of each list to observe. A cache alone does not tell a missing PodGroup from a missing
// API.
type podGroupLister struct {
	schedulingclient.PodGroupInterface
	observe func(error)
}

func (l podGroupLister) List(ctx context.Context, o metav1.ListOptions) (*schedulingv1beta1.PodGroupList, error) {
	list, err := l.PodGroupInterface.List(ctx, o)
	l.observe(err)
	return list, err
}

// lazyCache is a cache whose informer starts when it is first read.
type lazyCache[T informer.Object] struct {
	cache *informer.Cache[T]
	read  *notifier
}

func newLazyCache[T informer.Object](o informer.Options[T]) lazyCache[T] {
	return lazyCache[T]{informer.New(o), newNotifier()}
}

func (c lazyCache[T]) get(namespace, name string) (T, bool) {
	c.read.notify()
	return c.cache.Get(namespace, name)
}

func (c lazyCache[T]) run(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-c.read.ch:
		c.cache.Run(ctx)
	}
}
