// Package archtest enforces the import table and the source conventions of CONTRIBUTING.md.
//
// It contains only tests. Each failure states the rule and its reason.
package archtest

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/uudashr/gocognit"
)

const (
	root = "../.." // of the module

	maxComplexity     = 28 // cognitive complexity of a function, as gocognit counts it
	maxFileStatements = 350
	maxParameters     = 5
)

// source is one Go file.
type source struct {
	path string // from the root of the module, with slashes
	text []byte
	fset *token.FileSet
	ast  *ast.File
}

func (s source) isTest() bool      { return strings.HasSuffix(s.path, "_test.go") }
func (s source) component() string { return componentOf(path.Dir(s.path)).path }

// generated reports whether the file carries the "Code generated … DO NOT EDIT." line.
func (s source) generated() bool { return ast.IsGenerated(s.ast) }

func (s source) at(node ast.Node) string {
	return fmt.Sprintf("%s:%d", s.path, s.fset.Position(node.Pos()).Line)
}

// A rule returns one message for each violation in a file.
type rule func(source) []string

// rules returns the checks that apply to a single file.
func rules() []rule {
	return []rule{
		formatted, shortFile, simpleFunctions, fewParameters, specificPackageName, noInit, noBackground, noSleep, plainErrors,
		boundedServers, wellKnownKeys, sharedState, oneWayToRemovePods,
	}
}

func TestSource_FollowsTheRules(t *testing.T) {
	described := map[string]bool{} // dir → some file has a package comment
	for _, s := range readSources(t) {
		for _, check := range rules() {
			for _, violation := range check(s) {
				t.Error(violation)
			}
		}
		dir := path.Dir(s.path)
		described[dir] = described[dir] || s.ast.Doc != nil
	}

	for dir, ok := range described {
		if !ok {
			t.Errorf("%s has no package comment: describe what the package is responsible for", dir)
		}
	}
}

func TestSource_ViolationsGiveTheReason(t *testing.T) {
	const head = "package provider\n\n"
	const branch = "\tif a {\n\t\treturn\n\t}\n\n"
	for name, row := range map[string]struct {
		path, text string
		want       string // part of the only violation; empty: none
	}{
		"valid file":              {"provider/a.go", head + "func f() {}\n", ""},
		"not gofmt-ed":            {"provider/a.go", head + "func f()   {}\n", "gofmt"},
		"complexity at the limit": {"provider/a.go", fileWithBody(strings.Repeat(branch, maxComplexity)), ""},
		"a complex function":      {"provider/a.go", fileWithBody(strings.Repeat(branch, maxComplexity+1)), "cognitive complexity"},
		"a complex test":          {"provider/a_test.go", fileWithBody(strings.Repeat(branch, maxComplexity+1)), ""},
		"statements at the limit": {"provider/a.go", fileWithBody(strings.Repeat("\t// x\n\tg()\n\n", maxFileStatements)), ""},
		"a long file":             {"provider/a.go", fileWithBody(strings.Repeat("\tg()\n\n", maxFileStatements+1)), "split it by responsibility"},
		"many parameters":         {"provider/a.go", head + "func f(a, b, c int, d, e, g string) {}\n", "6 parameters"},
		"a generic package name":  {"provider/util/a.go", "package util\n", "too generic"},
		"an init":                 {"provider/a.go", head + "func init() {}\n", "init()"},
		"Background in a loop": {"provider/a.go", head + "import \"context\"\n\nvar x = context.Background()\n",
			"context.Background"},
		"Background in main": {"cmd/spillwayd/main.go", "package main\n\nimport \"context\"\n\nvar x = context.Background()\n", ""},
		"a sleep in a test":  {"provider/a_test.go", head + "import \"time\"\n\nfunc f() { time.Sleep(1) }\n", "time.Sleep"},
		"a clock in translate": {"reflector/translate/a.go",
			"package translate\n\nimport \"time\"\n\nvar x = time.Now()\n", "no clock"},
		"an unbounded server": {"provider/a.go", head + "import \"net/http\"\n\nvar x = http.Server{}\n", "internal/runtime/httpserver"},
		"a server without any limit": {"cmd/spillwayd/a.go",
			"package main\n\nimport \"net/http\"\n\nvar x = http.ListenAndServe(\"\", nil)\n", "internal/runtime/httpserver"},
		"a policy set of its own": {"cmd/spillway/a.go", "package main\n\nvar x = policy.NewSet(nil, nil)\n", "internal/state"},
		"an input of its own":     {"cmd/spillway/a.go", "package main\n\nvar x = migration.Input{}\n", "internal/state"},
		"a server of the lab":     {"e2e/lab/a.go", "package lab\n\nimport \"net/http\"\n\nvar x = http.Server{}\n", ""},
		"a key outside the API":   {"provider/a.go", head + "const key = \"spillway.dev/peer\"\n", "peering/v1alpha1"},
		"a key in the API":        {"peering/v1alpha1/a.go", "package v1alpha1\n\nconst key = \"spillway.dev/peer\"\n", ""},
		"a key in a message":      {"provider/a.go", head + "const hint = \"set the label spillway.dev/peer\"\n", ""},
		"failed to": {"provider/a.go",
			head + "import \"errors\"\n\nvar err = errors.New(\"failed to run\")\n", "failed to"},
	} {
		t.Run(name, func(t *testing.T) {
			var violations []string
			for _, check := range rules() {
				violations = append(violations, check(parse(t, row.path, []byte(row.text)))...)
			}
			expectOne(t, violations, row.want)
		})
	}
}

// fileWithBody returns a file whose only function has the given body.
func fileWithBody(body string) string {
	return "package provider\n\nfunc f() {\n\t" + strings.TrimSpace(body) + "\n}\n"
}

func formatted(s source) []string {
	want, err := format.Source(s.text)
	if err != nil || !bytes.Equal(want, s.text) {
		return []string{fmt.Sprintf("%s is not gofmt-ed: run gofmt -w %s", s.path, s.path)}
	}
	return nil
}

// shortFile counts statements, so that comments and blank lines are free.
func shortFile(s source) []string {
	if s.isTest() || s.generated() {
		return nil
	}

	statements := 0
	for node := range ast.Preorder(s.ast) {
		switch node.(type) {
		case *ast.BlockStmt: // only groups other statements
		case ast.Stmt:
			statements++
		}
	}

	if statements <= maxFileStatements {
		return nil
	}
	return []string{fmt.Sprintf("%s: the file has %d statements, %d at most: split it by responsibility",
		s.path, statements, maxFileStatements)}
}

func simpleFunctions(s source) []string {
	if s.isTest() || s.generated() {
		return nil
	}

	var violations []string
	for _, function := range functions(s) {
		if complexity := gocognit.Complexity(function); complexity > maxComplexity {
			violations = append(violations, fmt.Sprintf("%s: %s has a cognitive complexity of %d, %d at most: return early, or extract a step",
				s.at(function), function.Name.Name, complexity, maxComplexity))
		}
	}
	return violations
}

func fewParameters(s source) []string {
	if s.isTest() || s.generated() {
		return nil
	}

	var violations []string
	for _, function := range functions(s) {
		if n := function.Type.Params.NumFields(); n > maxParameters {
			violations = append(violations, fmt.Sprintf("%s: %s has %d parameters, %d at most: callers mix them up; take a struct",
				s.at(function), function.Name.Name, n, maxParameters))
		}
	}
	return violations
}

func specificPackageName(s source) []string {
	switch name := strings.TrimSuffix(s.ast.Name.Name, "_test"); name {
	case "util", "utils", "common", "helper", "helpers", "types", "interfaces", "misc", "shared":
		return []string{fmt.Sprintf("%s: a package named %s is too generic: name it after its responsibility", s.path, name)}
	}
	return nil
}

func noInit(s source) []string {
	var violations []string
	for _, function := range functions(s) {
		if function.Name.Name == "init" && function.Recv == nil {
			violations = append(violations,
				s.at(function)+": no init(): code that runs on import cannot be tested or ordered; call it from main")
		}
	}
	return violations
}

func noBackground(s source) []string {
	if s.isTest() || isUnder(s.path, "cmd") || isUnder(s.path, "build") || isUnder(s.path, "e2e") {
		return nil
	}
	return calls(s, "a context created here is never cancelled: take ctx as the first parameter", "context.Background", "context.TODO")
}

func noSleep(s source) []string {
	violations := calls(s, "a fixed sleep is slow or flaky: wait for the condition, a timer with ctx, or use a fake clock", "time.Sleep")
	if s.component() == "reflector/translate" && !s.isTest() {
		violations = append(violations, calls(s, "translate is pure and has no clock: take the time as an argument",
			"time.Now", "time.Since", "time.Until")...)
	}
	return violations
}

func plainErrors(s source) []string {
	var violations []string
	ast.Inspect(s.ast, func(node ast.Node) bool {
		call, ok := node.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			return true
		}

		text, ok := call.Args[0].(*ast.BasicLit)
		if name := callee(call); ok && (name == "fmt.Errorf" || name == "errors.New") && strings.HasPrefix(text.Value, `"failed to`) {
			violations = append(violations,
				s.at(call)+`: an error that starts with "failed to" piles up when wrapped: name the action, as in "create pod x on y: %w"`)
		}
		return true
	})
	return violations
}

func boundedServers(s source) []string {
	if s.isTest() || isUnder(s.path, "e2e") || isUnder(s.path, "internal/runtime/httpserver") {
		return nil
	}

	const why = "a server without limits serves until it has no memory left: use internal/runtime/httpserver"
	violations := calls(s, why, "http.Serve", "http.ServeTLS", "http.ListenAndServe", "http.ListenAndServeTLS")
	ast.Inspect(s.ast, func(node ast.Node) bool {
		if literal, ok := node.(*ast.CompositeLit); ok {
			if t, ok := literal.Type.(*ast.SelectorExpr); ok && fmt.Sprint(t.X, ".", t.Sel) == "http.Server" {
				violations = append(violations, s.at(literal)+": "+why)
			}
		}
		return true
	})
	return violations
}

// sharedState keeps the input of each planner in one place.
func sharedState(s source) []string {
	if s.isTest() || isUnder(s.path, "e2e") || path.Dir(s.path) == "internal/state" {
		return nil
	}

	const why = "copies of a planner's input drift apart: use internal/state"
	violations := calls(s, why, "policy.NewSet")
	ast.Inspect(s.ast, func(node ast.Node) bool {
		if literal, ok := node.(*ast.CompositeLit); ok {
			t, ok := literal.Type.(*ast.SelectorExpr)
			if ok && (fmt.Sprint(t.X, ".", t.Sel) == "migration.Input" ||
				(fmt.Sprint(t.X, ".", t.Sel) == "placement.Input" && s.path != "provider/placer/bursts_input.go" && !strings.Contains(s.path, "test/"))) {
				violations = append(violations, s.at(literal)+": "+why)
			}
		}
		return true
	})
	return violations
}

func wellKnownKeys(s source) []string {
	// The token audience in tunnel/report is not a key, and tunnel must not import Kubernetes types.
	if s.isTest() || isUnder(s.path, "e2e") || isUnder(s.path, "peering/v1alpha1") || isUnder(s.path, "tunnel/report") {
		return nil
	}

	key := regexp.MustCompile(`^"([a-z]+\.)?spillway\.dev/[\w-]*"$`)
	var violations []string
	ast.Inspect(s.ast, func(node ast.Node) bool {
		if literal, ok := node.(*ast.BasicLit); ok && key.MatchString(literal.Value) {
			violations = append(violations,
				fmt.Sprintf("%s: %s is spelled out: use the constant in peering/v1alpha1", s.at(literal), literal.Value))
		}
		return true
	})
	return violations
}

// calls returns a violation for each call of one of the named functions.
func calls(s source, why string, names ...string) []string {
	var violations []string
	ast.Inspect(s.ast, func(node ast.Node) bool {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			return true
		}

		for _, name := range names {
			if callee(call) == name {
				violations = append(violations, fmt.Sprintf("%s: no %s here: %s", s.at(call), name, why))
			}
		}
		return true
	})
	return violations
}

// callee returns "package.Function" as written, or "".
func callee(call *ast.CallExpr) string {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if x, ok := selector.X.(*ast.Ident); ok {
		return x.Name + "." + selector.Sel.Name
	}
	return ""
}

func functions(s source) []*ast.FuncDecl {
	var out []*ast.FuncDecl
	for _, declaration := range s.ast.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			out = append(out, function)
		}
	}
	return out
}

// readSources reads every Go file of this module, whatever its build tags; nested modules and testdata are left out.
func readSources(t *testing.T) []source {
	t.Helper()
	return readTree(t, skipDir)
}

// readTree reads the Go files of the repository, except in directories for which skip returns fs.SkipDir.
func readTree(t *testing.T, skip func(name, base string) error) []source {
	t.Helper()

	var sources []source
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return skip(name, entry.Name())
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}

		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}

		relative, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}

		sources = append(sources, parse(t, filepath.ToSlash(relative), text))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	return sources
}

// skipDir returns fs.SkipDir for directories whose Go files do not belong to this module.
func skipDir(name, base string) error {
	if name == root {
		return nil
	}
	if _, err := os.Stat(filepath.Join(name, "go.mod")); !errors.Is(err, fs.ErrNotExist) {
		return fs.SkipDir
	}
	return skipIgnored(name, base)
}

// skipIgnored returns fs.SkipDir for test data, build output and hidden directories.
func skipIgnored(name, base string) error {
	if name == root {
		return nil
	}
	if base == "testdata" || base == "bin" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") {
		return fs.SkipDir
	}
	return nil
}

func parse(t *testing.T, name string, text []byte) source {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return source{path: name, text: text, fset: fset, ast: file}
}
