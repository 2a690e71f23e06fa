package state

import (
	"encoding/json"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
)

// CNIPolicies implements Reader. No error fails the Live, so that these kinds never stop a command that brings pods home.
func (l *Live) CNIPolicies(namespace string) (policies []cnipolicy.Policy) {
	kinds, err := l.cniKinds()
	if err != nil {
		return []cnipolicy.Policy{cnipolicy.Unchecked("those of the CNI plugin")}
	}

	for _, kind := range kinds {
		r := request{kind.String(), namespace}
		if !kind.Namespaced {
			r.namespace = metav1.NamespaceAll
		}
		if _, found := l.cniPolicies[r]; !found {
			l.cniPolicies[r] = l.listCNIPolicies(kind, r.namespace)
		}
		policies = append(policies, l.cniPolicies[r]...)
	}
	return policies
}

func (l *Live) listCNIPolicies(kind cnipolicy.Kind, namespace string) (policies []cnipolicy.Policy) {
	data, err := l.clients.Kube.Discovery().RESTClient().Get().AbsPath("/apis", kind.Group, kind.Version).
		NamespaceIfScoped(namespace, namespace != "").Resource(kind.Resource).SetHeader("Accept", runtime.ContentTypeJSON).Do(l.ctx).Raw()
	if apierrors.IsNotFound(err) {
		return nil
	}

	var list struct{ Items []map[string]any }
	if err != nil || json.Unmarshal(data, &list) != nil {
		return []cnipolicy.Policy{cnipolicy.Unchecked(kind.String())}
	}

	for _, item := range list.Items {
		policies = append(policies, kind.Parse(&unstructured.Unstructured{Object: item}))
	}
	return policies
}
