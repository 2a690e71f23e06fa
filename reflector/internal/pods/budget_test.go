package pods

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// A stub keeps the fields that policies and deletion depend on.
func TestPodStub(t *testing.T) {
	pod := LargePodNamed("shop", "web")
	pod.Labels = map[string]string{"app": "web"}
	pod.Finalizers = []string{"batch.kubernetes.io/job-tracking"}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: strings.Repeat("x", Large), Controller: new(true)}}
	if stub := podStub(pod, core.Cost(pod)); !core.IsIdle(&stub) || stub.Labels["app"] != "web" ||
		len(stub.Finalizers) != 1 || core.Cost(&stub) > 2*core.ObjectOverhead {
		t.Errorf("stub: %+v", stub.ObjectMeta)
	}
}
