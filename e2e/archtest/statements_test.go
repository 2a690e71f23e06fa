package archtest

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// A function needs a blank line if it exceeds both limits. A single long table or switch has no steps to separate.
const (
	maxUnbrokenLines      = 30
	maxUnbrokenStatements = 7
)

func TestStatements_DoOneThing(t *testing.T) {
	for _, s := range readTree(t, skipIgnored) {
		for _, violation := range statementViolations(s) {
			t.Error(violation)
		}
	}
}

func TestStatements_ViolationsGiveTheReason(t *testing.T) {
	steps := strings.Repeat("g()\n", maxUnbrokenLines)
	for name, row := range map[string]struct {
		body string
		want string // part of the only violation; empty: none
	}{
		"a tested declaration":           {"if err := g(); err != nil {}", ""},
		"a tested error":                 {"if err = g(); err != nil {}", ""},
		"a tested ok":                    {"if v, ok = m[k]; ok {}", ""},
		"a declaration tested by a case": {"switch n := g(); { case n > 0: }", ""},
		"a declaration tested by a tag":  {"switch n := g(); n {}", ""},
		"an untested declaration":        {"if n := g(); a.n > 0 {}", "hides a statement"},
		"an untested error":              {"if err = g(); a {}", "hides a statement"},
		"a write in a header":            {"if n = g(); n > 0 {}", "hides a statement"},
		"an increment in a header":       {"if n++; n > 0 {}", "hides a statement"},
		"a call in a header":             {"if g(); a {}", "hides a statement"},
		"a write after else":             {"if a {} else if m[k] = true; b {}", "hides a statement"},
		"a call in a switch":             {"switch g(); {}", "hides a statement"},
		"a call in a type switch":        {"switch g(); a.(type) {}", "hides a statement"},
		"and before or":                  {"x = a && b || c", "add parentheses"},
		"and after or":                   {"x = a || b && c", "add parentheses"},
		"parentheses":                    {"x = (a && b) || c", ""},
		"two assignments":                {"a, b = 1, 2", "parallel assignment"},
		"two declarations":               {"a, b := 1, x.a", "parallel assignment"},
		"two constants":                  {"const a, b = 1, 2", "parallel assignment"},
		"two declarations in a header":   {"if a, b := 1, 2; a < b {}", "parallel assignment"},
		"two results":                    {"a, b := g()", ""},
		"a swap":                         {"s[i], s[j] = s[j], s[i]", ""},
		"got and want":                   {"if got, want := g(), 1; got != want {}", ""},
		"a for header":                   {"for i, j := 0, 9; i < j; i, j = i+1, j-1 {}", ""},
		"two statements on a line":       {"defer func() { g(); h() }()", "share a line"},
		"steps at the limit":             {steps, ""},
		"unbroken steps":                 {steps + "g()", "without a blank line"},
		"separated steps":                {steps + "\ng()", ""},
		"one long table":                 {"x = []int{\n" + strings.Repeat("1,\n", maxUnbrokenLines) + "}", ""},
	} {
		t.Run(name, func(t *testing.T) {
			expectOne(t, statementViolations(parse(t, "provider/a_test.go", []byte(fileWithBody(row.body)))), row.want)
		})
	}
}

// statementViolations applies the rules that hold for all handwritten Go code, including tests and nested modules.
func statementViolations(s source) []string {
	if s.generated() {
		return nil
	}
	return slices.Concat(plainHeaders(s), explicitPrecedence(s), singleAssignments(s), unfoldedBodies(s), separatedSteps(s))
}

// plainHeaders keeps writes and calls out of if and switch headers, where a reader expects only a test.
func plainHeaders(s source) []string {
	var violations []string
	for node := range ast.Preorder(s.ast) {
		if statement, tests := header(node); statement != nil && !isTested(statement, tests) {
			violations = append(violations,
				s.at(statement)+": the header hides a statement where a reader expects a test: give it a line of its own")
		}
	}
	return violations
}

// header returns the initial statement of an if or switch, and the expressions that choose its branch.
func header(node ast.Node) (statement ast.Stmt, tests []ast.Node) {
	switch node := node.(type) {
	case *ast.IfStmt:
		return node.Init, []ast.Node{node.Cond}
	case *ast.TypeSwitchStmt:
		return node.Init, []ast.Node{node.Assign}
	case *ast.SwitchStmt:
		if node.Tag != nil {
			tests = append(tests, node.Tag)
		}
		for _, clause := range node.Body.List {
			for _, test := range clause.(*ast.CaseClause).List {
				tests = append(tests, test)
			}
		}
		return node.Init, tests
	}
	return nil, nil
}

// isTested reports whether a statement declares a variable that the tests read, or assigns the error or "ok" that they check.
func isTested(statement ast.Stmt, tests []ast.Node) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok {
		return false
	}

	isRead := func(target ast.Expr) bool {
		return slices.ContainsFunc(tests, func(test ast.Node) bool { return mentions(test, target) })
	}
	if assignment.Tok == token.DEFINE {
		return slices.ContainsFunc(assignment.Lhs, isRead)
	}

	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	if !ok || !isRead(last) {
		return false
	}

	_, isCall := assignment.Rhs[0].(*ast.CallExpr)
	isError := last.Name == "err" || strings.HasSuffix(last.Name, "Err")
	return (isCall && isError) || len(assignment.Lhs) > len(assignment.Rhs)
}

// mentions reports whether node contains an expression that is spelled like target. The field in a.b is no mention of b.
func mentions(node ast.Node, target ast.Expr) bool {
	want := types.ExprString(target)
	fields := map[ast.Expr]bool{}
	for child := range ast.Preorder(node) {
		if selector, ok := child.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		if expression, ok := child.(ast.Expr); ok && !fields[expression] && types.ExprString(expression) == want {
			return true
		}
	}
	return false
}

func explicitPrecedence(s source) []string {
	var violations []string
	for node := range ast.Preorder(s.ast) {
		or, ok := node.(*ast.BinaryExpr)
		if ok && or.Op == token.LOR && (isAnd(or.X) || isAnd(or.Y)) {
			violations = append(violations, s.at(or)+": && mixed with || is easy to misread: add parentheses, or name the parts")
		}
	}
	return violations
}

func isAnd(expression ast.Expr) bool {
	binary, ok := expression.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

// singleAssignments rejects a, b = x, y, except for true pairs and in a for header, which has no room for a second statement.
func singleAssignments(s source) []string {
	const why = ": a parallel assignment makes the reader match names to values: give each a line of its own"

	var violations []string
	inForHeader := map[ast.Stmt]bool{}
	for node := range ast.Preorder(s.ast) {
		switch node := node.(type) {
		case *ast.ForStmt:
			inForHeader[node.Init] = true
			inForHeader[node.Post] = true
		case *ast.AssignStmt:
			if len(node.Rhs) > 1 && !inForHeader[node] && !isGotWant(node) && !isSimultaneous(node) {
				violations = append(violations, s.at(node)+why)
			}
		case *ast.ValueSpec:
			if len(node.Values) > 1 {
				violations = append(violations, s.at(node)+why)
			}
		}
	}
	return violations
}

// isGotWant recognizes the idiom of Go tests: if got, want := f(), 1; got != want.
func isGotWant(assignment *ast.AssignStmt) bool {
	return len(assignment.Lhs) == 2 && types.ExprString(assignment.Lhs[0]) == "got" && types.ExprString(assignment.Lhs[1]) == "want"
}

// isSimultaneous reports whether a later value reads an earlier target, as in a swap. Splitting would change the result.
func isSimultaneous(assignment *ast.AssignStmt) bool {
	for i, target := range assignment.Lhs {
		if slices.ContainsFunc(assignment.Rhs[i+1:], func(value ast.Expr) bool { return mentions(value, target) }) {
			return true
		}
	}
	return false
}

// unfoldedBodies rejects func() { a; b }, which gofmt leaves on one line.
func unfoldedBodies(s source) []string {
	var violations []string
	for node := range ast.Preorder(s.ast) {
		block, ok := node.(*ast.BlockStmt)
		if ok && len(block.List) > 1 && s.fset.Position(block.Lbrace).Line == s.fset.Position(block.Rbrace).Line {
			violations = append(violations, s.at(block)+": statements that share a line are easy to miss: give each a line of its own")
		}
	}
	return violations
}

func separatedSteps(s source) []string {
	var violations []string
	for _, function := range functions(s) {
		if function.Body == nil || len(function.Body.List) <= maxUnbrokenStatements {
			continue
		}

		body := s.text[s.fset.Position(function.Body.Pos()).Offset:s.fset.Position(function.Body.End()).Offset]
		lines := bytes.Count(body, []byte("\n")) - 1
		if lines > maxUnbrokenLines && !bytes.Contains(body, []byte("\n\n")) {
			violations = append(violations, fmt.Sprintf("%s: %s has %d lines without a blank line: separate its steps",
				s.at(function), function.Name.Name, lines))
		}
	}
	return violations
}
