package handover

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/jsonmergepatch"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

var scheme = sync.OnceValue(func() *runtime.Scheme {
	s := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(clientgoscheme.AddToScheme, v1alpha1.AddToScheme, mcs.Install)
	utilruntime.Must(builder.AddToScheme(s))
	return s
})

func kindOf(o runtime.Object) schema.GroupVersionKind {
	kinds, _, err := scheme().ObjectKinds(o)
	utilruntime.Must(err) // the steps have registered kinds only
	return kinds[0]
}

// apply sends the write of a step. It returns the object that a Create has stored.
func apply(ctx context.Context, c *cluster.Cluster, step handover.Step, dryRun bool) (created handover.Object, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*cluster.RequestTimeout) // admission webhooks may take long
	defer cancel()

	o := step.Object.DeepCopyObject().(handover.Object)
	client := c.Kube.Discovery().RESTClient()
	kind := kindOf(o)
	var request *rest.Request
	var body []byte
	switch step.Action {
	case handover.Create:
		o.GetObjectKind().SetGroupVersionKind(kind)
		request = client.Post().SetHeader("Content-Type", runtime.ContentTypeJSON)
		body, err = json.Marshal(o)
	case handover.Patch:
		request = client.Patch(types.MergePatchType).Name(o.GetName()).Suffix(step.Subresource)
		body, err = mergePatch(step.Old, o)
	default:
		request = client.Delete().Name(o.GetName()).SetHeader("Content-Type", runtime.ContentTypeJSON)
		body, err = json.Marshal(metav1.DeleteOptions{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "DeleteOptions"},
			Preconditions: deletePreconditions(o), PropagationPolicy: new(metav1.DeletePropagationBackground)})
	}
	if err != nil {
		return nil, err
	}

	prefix := "/apis"
	if kind.Group == "" {
		prefix = "/api"
	}

	resource, _ := meta.UnsafeGuessKindToResource(kind)
	request.AbsPath(prefix, kind.GroupVersion().String()).NamespaceIfScoped(o.GetNamespace(), o.GetNamespace() != "").Resource(resource.Resource)
	if step.Action != handover.Delete {
		// Strict validation makes an older API server refuse an object with a field that it does not know, instead of
		// dropping the field.
		request.Param("fieldManager", handover.FieldManager).Param("fieldValidation", metav1.FieldValidationStrict)
	}
	if dryRun {
		request.Param("dryRun", metav1.DryRunAll)
	}

	response := request.Body(body).Do(ctx)
	if err := response.Error(); err != nil && (step.Action != handover.Delete || !apierrors.IsNotFound(err)) {
		return nil, cluster.WrapError(c, string(step.Action)+" "+handover.NameOf(o), err)
	}
	if step.Action != handover.Create {
		return nil, nil
	}

	body, _ = response.Raw() // its error was nil
	created = reflect.New(reflect.TypeOf(o).Elem()).Interface().(handover.Object)
	return created, json.Unmarshal(body, created)
}

// deletePreconditions makes a deletion fail if the object was replaced. Whether a Service, a Secret or a ConfigMap is
// still ours depends on its content, so those must not have changed either.
func deletePreconditions(o handover.Object) *metav1.Preconditions {
	preconditions := metav1.NewUIDPreconditions(string(o.GetUID()))
	switch o.(type) {
	case *corev1.Service, *corev1.Secret, *corev1.ConfigMap:
		preconditions.ResourceVersion = new(o.GetResourceVersion())
	}
	return preconditions
}

// mergePatch returns a patch that keeps fields which this program does not know, and fails if old is not current.
func mergePatch(old, modified handover.Object) ([]byte, error) {
	old = old.DeepCopyObject().(handover.Object)
	old.SetResourceVersion("")
	from, err := json.Marshal(old)
	if err != nil {
		return nil, err
	}

	to, err := json.Marshal(modified)
	if err != nil {
		return nil, err
	}
	return jsonmergepatch.CreateThreeWayJSONMergePatch(from, to, from)
}
