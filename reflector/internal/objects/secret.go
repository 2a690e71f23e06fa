package objects

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func secretConfig() copier.Config[*corev1.Secret] {
	return copier.Config[*corev1.Secret]{
		Kind: core.KindSecret,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().Secrets(namespace), tweak)
		},
		TweakLocalList: func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermNotEqualSelector("type", "helm.sh/release.v1").String() // large, and never offloaded
		},
		OnlyIfReferenced: func(o *corev1.Secret) bool { return o.Type == corev1.SecretTypeServiceAccountToken },
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*corev1.Secret] {
			return c.CoreV1().Secrets(namespace)
		},
		Summarize: func(stub, full *corev1.Secret) {
			if full.Type == corev1.SecretTypeServiceAccountToken {
				stub.Type = full.Type
			}
		},
		Translate:     translate.Secret,
		Equal:         translate.SecretEqual,
		NeedsRecreate: translate.SecretReplace,
		TrimCopy:      translate.StripSecret,
	}
}
