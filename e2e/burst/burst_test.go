//go:build linux

package burst

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	peakPods       = 20
	peakCPU        = 50 // millicores requested by each pod
	podsThatFit    = 7  // peak pods that fit at home
	minAvailable   = 18
	burstAfter     = 5 * time.Second
	sampleInterval = 100 * time.Millisecond
)

// stabilization returns the policy's comeHome.stabilization.
func stabilization() time.Duration { return framework.ShortOrLong(8*time.Second, 20*time.Second) }

// TestBurst creates 20 pods, of which 7 fit at home and the rest overflow. When home has capacity again, all of them
// must return without violating the PodDisruptionBudget or leaving the Service short of endpoints.
func TestBurst(t *testing.T) {
	t.Parallel()
	s := newScenario(t)
	s.overflow()
	s.expectCreated("peak", podsThatFit, peakPods-podsThatFit)
	s.waitForCondition("burst", v1alpha1.ConditionBursting, metav1.ConditionTrue)
	s.eventually(shortTimeout, "all pods are endpoints of the Service", func(ctx context.Context) error {
		if n, err := s.readyEndpoints(ctx, "peak"); err != nil || n != peakPods {
			return errors.Join(err, fmt.Errorf("%d of %d are ready", n, peakPods))
		}
		return nil
	})

	s.eventually(shortTimeout, "the PodDisruptionBudget counts the pods",
		func(ctx context.Context) error { return s.sampleBudget(ctx, "peak") })

	s.history.TrackMinReady("peak")
	stopWatching := s.watchBudget("peak")
	s.scale("ballast", 0)
	s.waitForPods(longTimeout, "peak", peakPods, 0)
	// The 13 pods that overflowed each returned once, and the other 7 never moved.
	s.expectCreated("peak", peakPods, peakPods-podsThatFit)
	framework.Consistently(s, 5*time.Second, "the pods stay at home",
		func(context.Context) error { return s.checkPods("peak", peakPods, 0) })
	s.expectCreated("peak", peakPods, peakPods-podsThatFit)
	if samples, err := stopWatching(); err != nil {
		s.Errorf("of %d samples: %v", samples, err)
	} else {
		s.Logf("%d samples of the budget and of the Service's endpoints: never violated", samples)
	}
	if minReady := s.history.MinReady("peak"); minReady < minAvailable {
		s.Errorf("Ready pods dropped to %d, want at least %d", minReady, minAvailable)
	}
	s.waitForCondition("burst", v1alpha1.ConditionBursting, metav1.ConditionFalse)
}

// overflow creates more pods than fit at home and waits until all are Ready. It returns the time from the last pod
// being found unschedulable to the last being Ready, which includes the policy's burst.after.
func (s *scenario) overflow() time.Duration {
	s.Helper()
	s.createBurstPolicy()
	s.fillHome(podsThatFit * peakCPU)
	spec := server(framework.ShortOrLong(2*time.Second, 5*time.Second))
	spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: *resource.NewMilliQuantity(peakCPU, resource.DecimalSI)}
	s.createService("peak")
	s.createPDB("peak", minAvailable)
	s.createDeployment("peak", peakPods, spec)

	s.waitForPods(longTimeout, "peak", podsThatFit, peakPods-podsThatFit)
	var unschedulable, ready time.Time
	for _, l := range s.history.Records("peak") {
		if l.Unschedulable.After(unschedulable) {
			unschedulable = l.Unschedulable
		}
		if l.Ready.After(ready) {
			ready = l.Ready
		}
	}
	return ready.Sub(unschedulable)
}

// createBurstPolicy lets the pods of "peak" overflow to west.
func (s *scenario) createBurstPolicy() {
	s.Helper()
	_, err := s.policies.Create(s.Context(), &v1alpha1.OffloadPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "burst", Namespace: s.ns},
		Spec: v1alpha1.OffloadPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: appLabels("peak")}, When: v1alpha1.OffloadBurst,
			Peers: []v1alpha1.PeerChoice{{Name: framework.West}},
			Burst: &v1alpha1.Burst{
				After:    &metav1.Duration{Duration: burstAfter},
				ComeHome: v1alpha1.ComeHome{Stabilization: &metav1.Duration{Duration: stabilization()}},
			},
		},
	}, metav1.CreateOptions{})
	s.check(err)

	s.eventually(shortTimeout, "the policy is observed", func(ctx context.Context) error {
		p, err := s.policies.Get(ctx, "burst", metav1.GetOptions{})
		if err == nil && p.Status.ObservedGeneration != p.Generation {
			err = fmt.Errorf("observedGeneration is %d, want %d", p.Status.ObservedGeneration, p.Generation)
		}
		return err
	})
}

// fillHome creates "ballast" pods that leave only the given number of millicores free at home.
func (s *scenario) fillHome(leave int64) {
	s.Helper()
	node, err := s.Home.CoreV1().Nodes().Get(s.Context(), s.Node, metav1.GetOptions{})
	s.check(err)
	pods, err := s.Home.CoreV1().Pods(metav1.NamespaceAll).List(s.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + s.Node})
	s.check(err)

	free := node.Status.Allocatable.Cpu().MilliValue()
	for _, p := range pods.Items {
		if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
			continue
		}
		for _, c := range p.Spec.Containers {
			free -= c.Resources.Requests.Cpu().MilliValue()
		}
	}

	if free < peakPods*peakCPU*11/10 {
		s.Fatalf("home has %d millicores free, too few for %d pods of %dm: other pods use the node", free, peakPods, peakCPU)
	}

	s.createDeployment("ballast", 2, sleeper(*resource.NewMilliQuantity((free-leave)/2, resource.DecimalSI)))
	s.waitForPods(shortTimeout, "ballast", 2, 0)
}

// waitForCondition waits until a policy's condition has the given status.
func (s *scenario) waitForCondition(policy, kind string, want metav1.ConditionStatus) {
	s.Helper()
	s.eventually(shortTimeout, fmt.Sprintf("policy %s has %s=%s", policy, kind, want), func(ctx context.Context) error {
		p, err := s.policies.Get(ctx, policy, metav1.GetOptions{})
		if err != nil {
			return err
		}

		i := slices.IndexFunc(p.Status.Conditions, func(c metav1.Condition) bool { return c.Type == kind })
		if i < 0 || p.Status.Conditions[i].Status != want {
			return fmt.Errorf("its conditions are %+v", p.Status.Conditions)
		}

		s.Logf("%s: %s", p.Status.Conditions[i].Reason, p.Status.Conditions[i].Message)
		return nil
	})
}

// readyEndpoints counts the ready endpoints of a Service.
func (s *scenario) readyEndpoints(ctx context.Context, service string) (int, error) {
	list, err := s.Home.DiscoveryV1().EndpointSlices(s.ns).List(ctx,
		metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
	if err != nil {
		return 0, err
	}

	n := 0
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			if ptr.Deref(e.Conditions.Ready, false) {
				n++
			}
		}
	}
	return n, nil
}

// watchBudget samples a PodDisruptionBudget and the Service of the same name every sampleInterval. The returned
// function stops sampling, and returns the number of samples and the first violations.
func (s *scenario) watchBudget(name string) func() (samples int, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	s.Cleanup(cancel)
	var wg sync.WaitGroup
	var samples int
	var violations []error
	wg.Go(func() {
		tick := time.NewTicker(sampleInterval)
		defer tick.Stop()

		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if err := s.sampleBudget(ctx, name); err != nil && ctx.Err() == nil {
				violations = append(violations, fmt.Errorf("%s: %w", time.Now().UTC().Format("15:04:05.000"), err))
			}
			samples++
		}
	})

	return func() (int, error) {
		cancel()
		wg.Wait()
		return samples, errors.Join(violations[:min(len(violations), 10)]...)
	}
}

func (s *scenario) sampleBudget(ctx context.Context, name string) error {
	b, err := s.Home.PolicyV1().PodDisruptionBudgets(s.ns).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if st := b.Status; st.DisruptionsAllowed < 0 || st.CurrentHealthy < st.DesiredHealthy {
		return fmt.Errorf("the budget allows %d disruptions, %d of %d are healthy", st.DisruptionsAllowed,
			st.CurrentHealthy, st.DesiredHealthy)
	}

	n, err := s.readyEndpoints(ctx, name)
	if err == nil && n < minAvailable {
		err = fmt.Errorf("%d endpoints of the Service are ready", n)
	}
	return err
}
