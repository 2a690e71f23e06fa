package audit

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestReport_InventoryState(t *testing.T) {
	store := func(text string) func(*input) { return func(in *input) { in.configMap[residency.InventoryKey] = text } }
	condition := func(conditionType string, status metav1.ConditionStatus, reason string, found bool) func(*input) {
		return func(in *input) {
			in.found = found
			in.peering.Status.Conditions = []metav1.Condition{{Type: conditionType, Status: status, Reason: reason}}
		}
	}

	const shop = `{"changedAt":"2026-01-02T03:04:05Z","omitted":%d,"namespaces":[{"namespace":"shop","objects":{"pod":1}}]}`
	for name, test := range map[string]struct {
		change    func(*input)
		namespace string
		state     string
		ok        bool
		want      string
	}{
		"current":           {func(*input) {}, "", stateCurrent, true, "No data residency rule is violated."},
		"nothing offloaded": {store(`{"namespaces":[]}`), "", stateCurrent, true, "Nothing is in peer cloud."},
		"another namespace": {func(*input) {}, "blog", stateCurrent, true, "Nothing of namespace blog is in peer cloud."},
		"an older controller": {func(in *input) {
			in.found = false
			in.peering.Status.OpenServices = ""
		}, "", stateMissing, false,
			"there is no inventory, because the controller version does not support inventories.\n  → Upgrade it: spillway upgrade."},
		"after a rollback": {func(in *input) { in.peering.Status.OpenServices = "" }, "", stateStale, false,
			"may be stale, because the controller version"},
		"not written yet": {func(in *input) { in.found = false }, "", stateMissing, false, "has not written it yet"},
		"the peer never answered": {condition(v1alpha1.ConditionAuthenticated, metav1.ConditionUnknown,
			v1alpha1.ReasonUnreachable, false), "", stateMissing, false,
			"there is no inventory, because the controller cannot reach the peer (Authenticated is Unknown: Unreachable)"},
		"the peer is unreachable": {condition(v1alpha1.ConditionNodeReady, metav1.ConditionFalse,
			v1alpha1.ReasonUnreachable, true), "", stateStale, false,
			"the inventory of 2026-01-02T03:04:05Z may be stale, because the controller cannot reach the peer"},
		"the peer offers nothing": {condition(v1alpha1.ConditionNodeReady, metav1.ConditionFalse,
			v1alpha1.ReasonNoOffer, true), "", stateCurrent, true, "shop"},
		"no controller": {func(in *input) { in.controllerDown = "no Lease" }, "", stateStale, false,
			"no controller is running (no Lease)"},
		"not JSON": {store("{"), "", stateUnreadable, false,
			"spillway-system/spillway-inventory-cloud is not an inventory"},
		"omitted namespaces":           {store(fmt.Sprintf(shop, 3)), "", stateCurrent, true, "omits 3 namespaces"},
		"the namespace may be omitted": {store(fmt.Sprintf(shop, 3)), "blog", stateCurrent, false, "omits 3 namespaces"},
		"the namespace is not omitted": {store(fmt.Sprintf(shop, 3)), "shop", stateCurrent, true, "shop"},
		"an invalid rule": {store(`{"namespaces":[{"namespace":"shop","violations":[{"kind":"namespace","count":1}]}]}`),
			"", stateCurrent, false,
			"kubectl edit namespace shop"},
		"only the status has the violation": {func(in *input) {
			in.peering.Status.Violations = []v1alpha1.Violation{{Namespace: "blog", Pods: 2, Message: "not in the EU"}}
		}, "", stateCurrent, false, "cloud: violation in namespace blog: not in the EU.\n  pod (2)\n"},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: "cloud"}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
			p.Status.Nodes = []v1alpha1.VirtualNode{{Name: "spillway-cloud"}}
			p.Status.OpenServices = v1alpha1.OpenServicesAllowed
			in := input{peering: p, found: true, configMap: map[string]string{residency.InventoryKey: fmt.Sprintf(shop, 0)}}
			test.change(&in)

			r := report{Namespace: test.namespace, Peers: []peerReport{reportPeer(in, test.namespace)}, peerings: 1}
			r.OK = r.failure() == nil
			var out strings.Builder
			if err := r.print(&out, options{}); err != nil {
				t.Fatal(err)
			}
			if r.Peers[0].Inventory != test.state || r.OK != test.ok || !strings.Contains(out.String(), test.want) {
				t.Errorf("state %s, ok %t; want %s, %t and %q in:\n%s", r.Peers[0].Inventory, r.OK, test.state, test.ok, test.want, &out)
			}
		})
	}
}
