package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestWrapError(t *testing.T) {
	c := &Cluster{Role: "provider", Context: "cloud", Server: "https://cloud:6443"}
	forbidden := apierrors.NewForbidden(schema.GroupResource{Resource: "nodes"}, "", errors.New("no"))
	tests := map[string]struct {
		err  error
		want string
	}{
		"401":      {apierrors.NewUnauthorized("Unauthorized"), "does not accept your credential"},
		"403":      {forbidden, `you may not list nodes in the provider (context "cloud")`},
		"timeout":  {context.DeadlineExceeded, "does not answer: no answer within 5 s"},
		"canceled": {context.Canceled, "interrupted while trying to list nodes"},
		"other":    {errors.New("teapot"), `cannot list nodes in the provider (context "cloud"): teapot.`},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got := WrapError(c, "list nodes", test.err)
			if !strings.Contains(got.Error(), test.want) || !errors.Is(got, test.err) {
				t.Errorf("got %q, want %q in it", got, test.want)
			}
		})
	}
}
