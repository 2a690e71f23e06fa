//go:build linux

package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestMistypedLabels changes labels by mistake, at the provider and at home.
func TestMistypedLabels(t *testing.T) {
	s, _ := newScenarios(t)
	t.Cleanup(func() { removePeerings(s) })
	s.join(s.invite())
	namespace := s.startWorkloads()
	remote := s.startPodWithSecret(namespace)
	workloads := s.workloads(namespace)
	home := s.consumer.Kube.CoreV1()
	provider := s.provider.Kube.CoreV1()

	s.run("a tenant namespace keeps its label", func(s *scenario) {
		_, err := provider.Namespaces().Patch(s.ctx, remote, types.MergePatchType,
			fmt.Appendf(nil, `{"metadata":{"labels":{%q:null}}}`, v1alpha1.LabelTenant), metav1.PatchOptions{})
		if !apierrors.IsForbidden(err) {
			s.Fatalf("removing it returns %v", err)
		}
	})
	s.step("the API server warns", func(s *scenario) {
		var warnings bytes.Buffer
		config := s.consumer.Config()
		config.WarningHandler = rest.NewWarningWriter(&warnings, rest.WarningWriterOptions{})
		_, err := kubernetes.NewForConfigOrDie(config).CoreV1().Namespaces().Patch(s.ctx, namespace, types.MergePatchType,
			[]byte(`{"metadata":{"labels":{"spillway.dev/offload":"false"},"annotations":{"spillway.dev/peer-selectors":"a"}}}`), metav1.PatchOptions{})
		s.must(err)
		if text := warnings.String(); !strings.Contains(text, "unknown value") || !strings.Contains(text, "peer-selectors has no effect") {
			s.Errorf("the warnings are %q", text)
		}
	})
	s.step("nothing new leaves, and nothing is deleted", func(s *scenario) {
		s.awaitPeering(s.consumer, cloud, "it reports the namespace", func(p *v1alpha1.Peering) bool { return len(p.Status.Violations) > 0 })
		s.must(s.consumer.Apply(s.ctx, fmt.Appendf(nil, "{apiVersion: v1, kind: Secret, metadata: {name: new, namespace: %s}}", namespace)))
		bound := withSecret(remotePod(namespace), "new")
		bound.Spec.NodeName = v1alpha1.VirtualNodeOf(cloud, nil)
		_, err := home.Pods(namespace).Create(s.ctx, bound, metav1.CreateOptions{})
		s.must(err)
		framework.Consistently(s, quietPeriod, "the provider gets neither the pod nor its Secret", func(ctx context.Context) error {
			_, oldErr := provider.Secrets(remote).Get(ctx, "db", metav1.GetOptions{})
			return errors.Join(oldErr, checkGone(provider.Secrets(remote).Get(ctx, "new", metav1.GetOptions{})),
				checkGone(provider.Pods(remote).Get(ctx, bound.Name, metav1.GetOptions{})))
		})
		s.expectSame("workloads", workloads, s.workloads(namespace))
		s.expectFailure(s.spillway(s.consumer, "", "audit"), `unknown value "false"`)
	})
	s.step("a pod whose volume is in the peer restarts", func(s *scenario) {
		s.must(home.Pods(namespace).DeleteCollection(s.ctx, metav1.DeleteOptions{}, metav1.ListOptions{}))
		s.eventually("the twins are gone", func(ctx context.Context) error {
			twins, err := s.listTwins(ctx, "")
			if len(twins) > 0 {
				err = fmt.Errorf("%s is left", twins[0].Name)
			}
			return err
		})
		pod := withSecret(remotePod(namespace), "db")
		pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"},
		}}}
		s.must(s.startPod(s.ctx, pod))
	})
}
