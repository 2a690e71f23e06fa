package offload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/internal/runtime/statuspatch"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// statusInterval is how often policies are reconciled, in addition to when one changes.
	statusInterval = 5 * time.Second
)

// RemotePods lists the pods of this cluster that run in peers.
type RemotePods interface {
	// Pods returns the pods, and false while the list is incomplete. Callers must not modify them.
	Pods() ([]*corev1.Pod, bool)
	// Namespace returns a namespace of this cluster, and false if it is not cached. Callers must not modify it.
	Namespace(name string) (*corev1.Namespace, bool)
}

// ControllerConfig configures a Controller.
type ControllerConfig struct {
	REST     *rest.Config // of this cluster
	Client   kubernetes.Interface
	Policies *Policies
	Pods     RemotePods
	Log      *zap.Logger
}

// Controller writes the status of OffloadPolicies. Package placer moves the pods that violate them.
type Controller struct {
	cfg      ControllerConfig
	changed  chan struct{}    // signals a policy change
	accounts *serviceAccounts // set by Run
}

// NewController returns a Controller. It does nothing until Run is called.
func NewController(cfg ControllerConfig) *Controller {
	return &Controller{cfg: cfg, changed: make(chan struct{}, 1)}
}

// Run reconciles policies and reports unreadable objects until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	reporter, err := newUnreadableReporter(c.cfg)
	if err != nil {
		c.cfg.Log.Error("OffloadPolicy controller not started: policy status and unreadable objects are not reported", zap.Error(err))
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { reporter.peerings.Run(ctx) })
	c.accounts = newServiceAccounts(c.cfg.Client)
	wg.Go(func() { c.accounts.run(ctx) })
	wg.Go(func() { c.reportKept(ctx, reporter.providerNames) })
	defer c.cfg.Policies.Notify(func(string) { loop.Trigger(c.changed) })()

	loop.Trigger(c.changed) // policies may have changed while no controller ran
	ticker := time.NewTicker(statusInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-c.changed:
		}
		reporter.reportAll(ctx)
		c.reconcile(ctx, reporter.providerNames())
	}
}

// reconcile updates the status of every readable policy. peers are the existing peers,
// or nil if they are not known yet.
func (c *Controller) reconcile(ctx context.Context, peers []string) {
	policies := c.cfg.Policies.all()
	if !c.cfg.Policies.Synced() || len(policies) == 0 {
		return
	}

	pods, complete := c.cfg.Pods.Pods()
	if !complete {
		return
	}

	byNamespace := map[string][]*corev1.Pod{}
	for _, pod := range pods {
		byNamespace[pod.Namespace] = append(byNamespace[pod.Namespace], pod)
	}

	for _, p := range policies {
		namespace, ok := c.cfg.Pods.Namespace(p.Namespace)
		if !ok || p.DeletionTimestamp != nil || v1alpha1.Unreadable(p, "") != "" {
			continue
		}

		result := c.evaluate(p, namespace, byNamespace[p.Namespace])
		status := result.status(p, c.cfg.Policies.Set(p.Namespace).Problem(p.Name), peers, metav1.Now())
		c.accounts.setCondition(&status, result.pods)
		setGapCondition(&status, c.cfg.Policies.Set(p.Namespace).PolicyGap(p))
		if err := c.patchStatus(ctx, p, status); err != nil {
			c.cfg.Log.Warn("OffloadPolicy status not updated", zap.String("namespace", p.Namespace),
				zap.String("name", p.Name), zap.Error(err))
		}
	}
}

// evaluation is the result of checking the remote pods of one policy.
type evaluation struct {
	total      int
	pods       []*corev1.Pod
	violations []policyViolation // sorted by pod name
}

type policyViolation struct {
	pod     *corev1.Pod
	message string
}

func (c *Controller) evaluate(p *v1alpha1.OffloadPolicy, namespace *corev1.Namespace, pods []*corev1.Pod) evaluation {
	var e evaluation
	for _, pod := range pods {
		verdict, certain := c.cfg.Policies.evaluate(namespace, pod, pod.Spec.NodeName)
		if verdict.Policy != p.Name || podstatus.IsTerminal(pod) {
			continue
		}
		e.total = e.total + 1
		e.pods = append(e.pods, pod)
		if verdict.Refusal != "" && certain {
			e.violations = append(e.violations, policyViolation{pod, verdict.Refusal})
		}
	}

	slices.SortFunc(e.violations, func(a, b policyViolation) int { return cmp.Compare(a.pod.Name, b.pod.Name) })
	return e
}

// status returns the desired status of a policy. peers are the existing peers, or nil if they are not known yet.
func (e evaluation) status(p *v1alpha1.OffloadPolicy, problem string, peers []string, now metav1.Time) v1alpha1.OffloadPolicyStatus {
	s := *p.Status.DeepCopy()
	s.ObservedGeneration = p.Generation
	s.RemotePods = int32(e.total)
	s.MisfitCount = int32(len(e.violations))

	s.Misfits = nil
	for _, v := range e.violations[:min(len(e.violations), v1alpha1.MaxMisfits)] {
		s.Misfits = append(s.Misfits, v1alpha1.Misfit{Pod: v.pod.Name, Node: v.pod.Spec.NodeName, Message: v.message})
	}

	fits := metav1.Condition{
		Type: v1alpha1.ConditionFits, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonAllFit, ObservedGeneration: p.Generation,
		Message: "all remote pods comply with this policy", LastTransitionTime: now,
	}
	switch {
	case problem != "":
		fits.Status = metav1.ConditionFalse
		fits.Reason = v1alpha1.ReasonSelectorInvalid
		fits.Message = problem
	case len(e.violations) > 0:
		fits.Status = metav1.ConditionFalse
		fits.Reason = v1alpha1.ReasonMisfits
		fits.Message = fmt.Sprintf("%d of %d pods run where this policy does not allow them: set spec.misfits to Evict to move them, or delete them",
			len(e.violations), e.total)
		if p.Spec.Misfits == v1alpha1.MisfitsEvict {
			fits.Message = fmt.Sprintf("%d of %d pods run where this policy does not allow them, and are being moved "+
				"as far as other places can take them and their workloads stay available; pods of Jobs finish first",
				len(e.violations), e.total)
		}
	}

	meta.SetStatusCondition(&s.Conditions, fits)
	meta.SetStatusCondition(&s.Conditions, readyCondition(p, fits, peers))
	return s
}

// patchStatus writes the status if it has changed.
func (c *Controller) patchStatus(ctx context.Context, p *v1alpha1.OffloadPolicy, s v1alpha1.OffloadPolicyStatus) error {
	if apiequality.Semantic.DeepEqual(p.Status, s) {
		return nil
	}
	_, err := statuspatch.Replace(ctx, c.cfg.Policies.client(p.Namespace), p, p.Status, s)
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil // retried in the next reconcile
	}
	return err
}
