package reflector

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A peer may refuse a pod for what it is: its level of pod security, or a policy engine, forbids it. No waiting helps then. The pod goes back to the
// scheduler, if another place may do, and until the provider or the pod's template has changed, others of that template are kept off the node.

const (
	// unwelcomeFor is how long pods of a template are kept off a peer that has refused one: the provider may have changed its rules by then.
	unwelcomeFor = 10 * time.Minute
	// mostUnwelcome is how many templates are kept off at a time, the last ones.
	mostUnwelcome = 50
	// reasonUnwelcome is that of the Event on a pod that leaves a peer which refuses it.
	reasonUnwelcome = "RefusedForGood"
	// labelType and virtualKubelet are on every virtual node, of whichever project.
	labelType, virtualKubelet = "type", "virtual-kubelet"
)

// Template names pods that are all alike: they have a label by which their controller knows them.
type Template struct{ Namespace, Label, Value string }

func templateOf(pod *corev1.Pod) (Template, bool) {
	for _, label := range [...]string{appsv1.DefaultDeploymentUniqueLabelKey, appsv1.ControllerRevisionHashLabelKey, batchv1.ControllerUidLabel} {
		if value := pod.Labels[label]; value != "" {
			return Template{pod.Namespace, label, value}, true
		}
	}
	return Template{}, false
}

// unwelcome are the templates that a peer refuses, and until when they are kept off. Safe for concurrent use. The zero value is ready.
type unwelcome struct {
	mu    sync.Mutex
	until map[Template]time.Time // guarded by mu
}

// note says whether a template is a new one.
func (u *unwelcome) note(t Template, now time.Time) (news bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.until == nil {
		u.until = map[Template]time.Time{}
	}
	if now.Before(u.until[t]) {
		return false
	}
	u.until[t] = now.Add(unwelcomeFor)
	if len(u.until) > mostUnwelcome {
		oldest := t
		for other, until := range u.until {
			if until.Before(u.until[oldest]) {
				oldest = other
			}
		}
		delete(u.until, oldest)
	}
	return true
}

// list returns them sorted, and when the next one is let in again; the zero time: none is kept off.
func (u *unwelcome) list(now time.Time) (all []Template, next time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for t, until := range u.until {
		if !now.Before(until) {
			delete(u.until, t)
			continue
		}
		all = append(all, t)
		if next.IsZero() || until.Before(next) {
			next = until
		}
	}
	slices.SortFunc(all, func(a, b Template) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Label, b.Label), strings.Compare(a.Value, b.Value))
	})
	return all, next
}

// Unwelcome are the templates whose pods are to be kept off a virtual node, since its peer refuses them, and when that is to be asked again; the
// zero time: when OpenChanged is called.
func (h *Home) Unwelcome(node string) ([]Template, time.Time) {
	if p := h.pair(node); p != nil {
		return p.unwelcome.list(time.Now())
	}
	return nil, time.Time{}
}

// forGood says whether a peer refuses a twin for what it is: nobody has to end, and no right to be given, for it to be taken.
func forGood(err error) bool {
	return apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err) ||
		apierrors.IsForbidden(err) && !mayPass(err) && !strings.Contains(rootMessage(err), "exceeded quota")
}

// refusedForGood is called when the peer has refused a pod. It has others of its template kept off, if they may run elsewhere.
func (p *Pair) refusedForGood(local *corev1.Pod, err error) {
	template, ok := templateOf(local)
	if !ok || !forGood(err) || !mayGoElsewhere(local) || !p.elsewhere(local) {
		return
	}
	if p.unwelcome.note(template, time.Now()) {
		p.home.noteOpen()
	}
}

// welcomed is called when the peer has taken a pod: others of its template may come again.
func (p *Pair) welcomed(local *corev1.Pod) {
	if template, ok := templateOf(local); ok && p.unwelcome.drop(template) {
		p.home.noteOpen()
	}
}

// drop forgets a template, and says whether it was kept off.
func (u *unwelcome) drop(t Template) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, was := u.until[t]
	delete(u.until, t)
	return was
}

// mayGoElsewhere says whether another pod may be made for one that a peer refuses. Bursting has its own ways with pods that it has sent.
func mayGoElsewhere(local *corev1.Pod) bool {
	_, sent := local.Annotations[v1alpha1.AnnotationBurst]
	return replaceable(local) && !sent
}

// isUnwelcome says whether a pod without a twin is to leave the node, since its peer refuses it.
func (p *Pair) isUnwelcome(local *corev1.Pod) bool {
	refused := translate.Condition(local.Status.Conditions, v1alpha1.PodConditionOffloaded)
	if refused == nil || refused.Reason != reasonRefused || !mayGoElsewhere(local) || ofJob(local) {
		return false
	}
	template, ok := templateOf(local)
	return ok && p.unwelcome.has(template, time.Now())
}

func (u *unwelcome) has(t Template, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return now.Before(u.until[t])
}

// ofJob says whether a Job has made a pod. It would count one that is taken away as failed.
func ofJob(local *corev1.Pod) bool {
	controller := metav1.GetControllerOfNoCopy(local)
	return controller != nil && controller.Kind == "Job"
}

// elsewhere says whether a pod may run at home or in another peer, by what it demands of its node.
func (p *Pair) elsewhere(local *corev1.Pod) bool {
	if !p.wantsVirtual(&local.Spec) {
		return true
	}
	other := false
	wants := nodeaffinity.GetRequiredNodeAffinity(local)
	p.home.eachPair(func(o *Pair) {
		if o == p || o.cfg.Peer == p.cfg.Peer || o.lost() {
			return
		}
		fits, err := wants.Match(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: o.cfg.Node, Labels: map[string]string{
			v1alpha1.LabelPeer: o.cfg.Peer, labelType: virtualKubelet, corev1.LabelHostname: o.cfg.Node, corev1.LabelOSStable: string(corev1.Linux),
			v1alpha1.LabelPeerPrefix + o.cfg.Peer: "",
		}}})
		other = other || err == nil && fits
	})
	return other
}

// wantsVirtual says whether a pod demands a virtual node.
func (p *Pair) wantsVirtual(spec *corev1.PodSpec) bool {
	selector := spec.NodeSelector
	if selector[v1alpha1.LabelPeer] != "" || selector[labelType] == virtualKubelet || selector[corev1.LabelHostname] == p.cfg.Node {
		return true
	}
	if spec.Affinity == nil || spec.Affinity.NodeAffinity == nil || spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return false
	}
	terms := spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms // alternatives
	return !slices.ContainsFunc(terms, func(t corev1.NodeSelectorTerm) bool {
		return !slices.ContainsFunc(t.MatchExpressions, p.virtualOnly)
	})
}

func (p *Pair) virtualOnly(r corev1.NodeSelectorRequirement) bool {
	in := r.Operator == corev1.NodeSelectorOpIn
	switch r.Key {
	case v1alpha1.LabelPeer:
		return in || r.Operator == corev1.NodeSelectorOpExists
	case labelType:
		return in && slices.Equal(r.Values, []string{virtualKubelet})
	case corev1.LabelHostname:
		return in && slices.Equal(r.Values, []string{p.cfg.Node})
	}
	return false
}
