package pods

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/reflector/translate"
)

func TestCheckResizeSupported_DeletedTwin(t *testing.T) {
	if err := checkResizeSupported(translate.SubresourceResize,
		apierrors.NewNotFound(corev1.Resource("pods"), "web")); !apierrors.IsNotFound(err) {
		t.Errorf("got %v, want NotFound", err)
	}
}
