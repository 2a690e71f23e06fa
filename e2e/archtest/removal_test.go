package archtest

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// removalsOutsideTheExecutor lists the files and directories that may delete or evict pods themselves, and why.
func removalsOutsideTheExecutor() map[string]string {
	return map[string]string{
		"internal/runtime/eviction":      "the executor",
		"internal/transfer/controller":   "a transfer stops the pod whose volumes it moves",
		"peering/tenant":                 "a provider removes twins",
		"cmd/spillway/internal/access":   "a provider removes twins",
		"provider/guard":                 "guards are Spillway's own pods",
		"cmd/spillway/bench":             "the command's own pods",
		"cmd/spillway/internal/rehearse": "the command's own pods",
		"cmd/spillway/clustertest":       "a fake",
	}
}

// callersOfTheExecutor lists the files and directories that may call eviction.Remove, and for what.
func callersOfTheExecutor() map[string]string {
	return map[string]string{
		"provider/placer":                  "the decisions of package placement",
		"reflector/internal/pods/apply.go": "the final deletion, also of a take-back and for onPeerLost",
		"reflector/internal/pods/evict.go": "mirrors a provider's eviction",
		"reflector/pair.go":                "leaving a peer",
		"provider/nodes_remove.go":         "leaving a peer",
		"internal/evacuation":              "leaving a peer",
		"cmd/spillway/internal/drain":      "leaving a peer",
		"cmd/spillway/unpeer":              "leaving a peer",
		"cmd/spillway/uninstall":           "leaving a peer",
	}
}

// oneWayToRemovePods refuses a new place that deletes or evicts the pods of users.
func oneWayToRemovePods(s source) (violations []string) {
	if s.isTest() || isUnder(s.path, "e2e") || hasListedPrefix(s.path, removalsOutsideTheExecutor()) {
		return nil
	}

	const why = "each place that removes pods grows its own rules: decide in provider/placement or internal/rules/removal"
	if !hasListedPrefix(s.path, callersOfTheExecutor()) {
		violations = calls(s, why, "eviction.Remove")
	}

	podClients := podClientNames(s)
	for node := range ast.Preorder(s.ast) {
		if call, ok := node.(*ast.CallExpr); ok && removesPod(call, podClients) {
			violations = append(violations, s.at(call)+": "+why+", and apply the step with eviction.Remove")
		}
	}
	return violations
}

func hasListedPrefix(name string, prefixes map[string]string) bool {
	for prefix := range prefixes {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func removesPod(call *ast.CallExpr, podClients map[string]bool) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}

	switch method.Sel.Name {
	case "Evictions", "EvictV1", "EvictV1beta1":
		return true
	case "Delete", "DeleteCollection", "Evict":
		return callee(call) == "eviction.Evict" || isHomePodClient(method.X) || podClients[types.ExprString(method.X)]
	}
	return false
}

// isHomePodClient reports whether an expression is a call of Pods, other than on the reflector's client of a peer.
func isHomePodClient(e ast.Expr) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	name := types.ExprString(call.Fun)
	return strings.HasSuffix(name, ".Pods") && !strings.Contains(name, ".Remote.")
}

// podClientNames returns the variables and parameters of a file that hold a client of pods.
func podClientNames(s source) map[string]bool {
	names := map[string]bool{}
	for node := range ast.Preorder(s.ast) {
		if assignment, ok := node.(*ast.AssignStmt); ok && isHomePodClient(assignment.Rhs[0]) {
			names[types.ExprString(assignment.Lhs[0])] = true
		}
		if field, ok := node.(*ast.Field); ok && strings.HasSuffix(types.ExprString(field.Type), ".PodInterface") {
			for _, name := range field.Names {
				names[name.Name] = true
			}
		}
	}
	return names
}

func TestRemoval_ViolationsGiveTheReason(t *testing.T) {
	for name, row := range map[string]struct{ path, body, want string }{
		"a deletion":                 {"peering/a.go", "c.CoreV1().Pods(ns).Delete(ctx, name, o)", "eviction.Remove"},
		"through a variable":         {"peering/a.go", "pods := c.Pods(ns)\npods.DeleteCollection(ctx, o, l)", "eviction.Remove"},
		"an eviction":                {"provider/placer/a.go", "eviction.Evict(ctx, c, pod, nil)", "eviction.Remove"},
		"the Eviction API":           {"peering/a.go", "c.PolicyV1().Evictions(ns).Evict(ctx, e)", "eviction.Remove"},
		"a new caller":               {"peering/offload/a.go", "eviction.Remove(ctx, c, step)", "its own rules"},
		"the executor in the placer": {"provider/placer/a.go", "eviction.Remove(ctx, c, step)", ""},
		"a twin":                     {"reflector/a.go", "c.Remote.CoreV1().Pods(ns).Delete(ctx, name, o)", ""},
		"another kind":               {"peering/a.go", "c.CoreV1().Secrets(ns).Delete(ctx, name, o)", ""},
	} {
		t.Run(name, func(t *testing.T) {
			expectOne(t, oneWayToRemovePods(parse(t, row.path, []byte(fileWithBody(row.body)))), row.want)
		})
	}
}
