package objects

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func configMapConfig() copier.Config[*corev1.ConfigMap] {
	return copier.Config[*corev1.ConfigMap]{
		Kind: core.KindConfigMap,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().ConfigMaps(namespace), tweak)
		},
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*corev1.ConfigMap] {
			return c.CoreV1().ConfigMaps(namespace)
		},
		Summarize:     summarizeConfigMap,
		Translate:     translate.ConfigMap,
		Equal:         translate.ConfigMapEqual,
		NeedsRecreate: translate.ConfigMapReplace,
		TrimCopy:      func(o *corev1.ConfigMap) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// summarizeConfigMap keeps the root CA certificate, which token Secrets contain.
func summarizeConfigMap(stub, full *corev1.ConfigMap) {
	if full.Name == RootCAConfigMap {
		stub.Data = map[string]string{"ca.crt": full.Data["ca.crt"]}
	}
}
