package reflector

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func secretConfig() kindConfig[*corev1.Secret] {
	return kindConfig[*corev1.Secret]{
		kind: kindSecret,
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().Secrets(namespace), tweak)
		},
		tweakLocalList: func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermNotEqualSelector("type", "helm.sh/release.v1").String() // large, and never offloaded
		},
		onlyIfReferenced: func(o *corev1.Secret) bool { return o.Type == corev1.SecretTypeServiceAccountToken },
		client: func(c kubernetes.Interface, namespace string) objectClient[*corev1.Secret] {
			return c.CoreV1().Secrets(namespace)
		},
		summarize: func(stub, full *corev1.Secret) {
			if full.Type == corev1.SecretTypeServiceAccountToken {
				stub.Type = full.Type
			}
		},
		translate:     translate.Secret,
		equal:         translate.SecretEqual,
		needsRecreate: translate.SecretReplace,
		trimCopy:      func(o *corev1.Secret) { translate.TrimMeta(&o.ObjectMeta) },
	}
}
