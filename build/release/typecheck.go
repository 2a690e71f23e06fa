package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/tools/go/packages"
)

// typeCheckAll type-checks what is released for each platform. For darwin/arm64 it checks all packages with their tests,
// because `make test-unit` runs there.
func typeCheckAll(ctx context.Context, platforms []string, out io.Writer) error {
	c := &typeChecker{fset: token.NewFileSet()}
	for _, platform := range platforms {
		tests := false
		patterns := []string{"./cmd/spillway"}
		switch {
		case strings.HasPrefix(platform, "linux/"):
			patterns = append(patterns, "./cmd/spillwayd")
		case platform == "darwin/arm64":
			tests = true
			patterns = []string{"./..."}
		}

		fmt.Fprintf(out, "type-checking %s for %s\n", strings.Join(patterns, " "), platform)
		if err := c.check(ctx, platform, tests, patterns); err != nil {
			return fmt.Errorf("type-check for %s: %w", platform, err)
		}
	}

	return nil
}

// typeChecker checks packages and their dependencies from source. That takes seconds for a platform, where compiling
// takes minutes.
type typeChecker struct {
	fset  *token.FileSet
	files sync.Map // *ast.File by path; most files are the same on all platforms
}

func (c *typeChecker) check(ctx context.Context, platform string, tests bool, patterns []string) error {
	goos, arch, _ := strings.Cut(platform, "/")
	loaded, err := packages.Load(&packages.Config{
		Context: ctx, Fset: c.fset, ParseFile: c.parse, Tests: tests,
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesSizes,
		Env:  append(os.Environ(), "GOOS="+goos, "GOARCH="+arch, "CGO_ENABLED=0"),
	}, patterns...)
	if err != nil {
		return err
	}

	var errs []error
	for p := range packages.Postorder(loaded) {
		for _, err := range p.Errors {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c *typeChecker) parse(fset *token.FileSet, path string, text []byte) (*ast.File, error) {
	if file, ok := c.files.Load(path); ok {
		return file.(*ast.File), nil
	}
	file, err := parser.ParseFile(fset, path, text, parser.SkipObjectResolution)
	if err == nil {
		c.files.Store(path, file)
	}
	return file, err
}
