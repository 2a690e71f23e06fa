package state

import (
	"context"
	"errors"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestList(t *testing.T) {
	forbidden := apierrors.NewForbidden(corev1.Resource("pods"), "", nil)
	notServed := apierrors.NewNotFound(corev1.Resource("pods"), "")
	for name, row := range map[string]struct {
		err      error
		required bool
		want     string // the result after listing all namespaces, and then one namespace twice
	}{
		"answered":               {want: "1 items, known true, 1 requests, <nil>"},
		"not served":             {err: notServed, required: true, want: "0 items, known true, 1 requests, <nil>"},
		"forbidden":              {err: forbidden, want: "0 items, known false, 2 requests, <nil>"},
		"forbidden and required": {err: forbidden, required: true, want: "0 items, known false, 1 requests, list pods: " + forbidden.Error()},
		"failed":                 {err: errors.New("timeout"), want: "0 items, known false, 1 requests, list pods: timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			live := NewLive(t.Context(), Clients{})
			requests := 0
			if row.required {
				live = live.Required()
			}

			fetch := func(context.Context, metav1.ListOptions) (*corev1.PodList, error) {
				requests++
				return &corev1.PodList{Items: []corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}, {ObjectMeta: metav1.ObjectMeta{Namespace: "blog"}}}}, row.err
			}
			var items []*corev1.Pod
			var known bool
			for _, namespace := range []string{metav1.NamespaceAll, "shop", "shop"} {
				items, known = List[corev1.Pod](live, "pods", namespace, fetch, metav1.ListOptions{})
			}

			if got := fmt.Sprintf("%d items, known %t, %d requests, %v", len(items), known, requests, live.Err()); got != row.want {
				t.Errorf("%s: %s, want %s", name, got, row.want)
			}
		})
	}
}
