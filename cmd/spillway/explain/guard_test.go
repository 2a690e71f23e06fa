package explain

import (
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOutdatedGuard(t *testing.T) {
	const message = "pod guard-cloud-old stays"
	var p v1alpha1.Peering
	p.Status.Conditions = []metav1.Condition{
		{Type: v1alpha1.ConditionNodeReady, Status: metav1.ConditionTrue},
		{Type: v1alpha1.ConditionNodeGuarded, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonGuardFailed, Message: message},
	}

	f := podFacts{providers: []v1alpha1.Peering{p}}
	if got := f.notReadyAdvice(); len(got) != 1 || !strings.Contains(got[0], "guard-cloud-old") {
		t.Errorf("the advice does not name the guard: %q", got)
	}
	if got := newPeeringStatus(&p).Conditions; !slices.ContainsFunc(got, func(c peeringCondition) bool { return c.Message == message }) {
		t.Errorf("the conditions lack NodeGuarded: %v", got)
	}
}
