package handover

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/metadata"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/handover"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const maxManifestBytes = 32 << 20

func (r *run) readManifests(ctx context.Context) error {
	text, err := console.ReadInput(ctx, r.term, console.Input{Name: "manifests", Path: r.manifests, MaxSize: maxManifestBytes,
		IsComplete: func([]byte) bool { return false }})
	if err != nil {
		return err
	}
	if len(text) > maxManifestBytes {
		return console.Problemf("Give only those that differ from home.", "the manifests exceed %s", console.ByteCount(maxManifestBytes))
	}
	if r.facts.Manifests, r.result.NotCopied, err = parseManifests(text, r.namespace); err != nil {
		return console.Problemf("Give rendered YAML or JSON, as for kubectl apply.", "the manifests are invalid: %s", err)
	}
	return nil
}

// parseManifests returns the objects that a handover can copy into a namespace, and the names of the others.
func parseManifests(text []byte, namespace string) (objects *handover.Objects, others []string, _ error) {
	objects, count := &handover.Objects{}, 0
	add := func(item runtime.Object) error {
		u := item.(*unstructured.Unstructured)
		count++
		i := slices.IndexFunc(handover.CopiedKinds(), func(o handover.Object) bool { return kindOf(o) == u.GroupVersionKind() })
		switch {
		case u.GetKind() == "" || u.GetName() == "":
			return errors.New("an object has no kind, or no name")
		case u.GetKind() == "Namespace":
			return nil
		case i < 0 || u.GetNamespace() != "" && u.GetNamespace() != namespace:
			others = append(others, strings.ToLower(u.GetKind())+"/"+u.GetName())
			return nil
		}
		o := handover.CopiedKinds()[i]
		u.SetNamespace(namespace)
		if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(u.Object, o, true); err != nil {
			return errors.New(u.GetKind() + " " + u.GetName() + ": " + err.Error())
		}
		objects.Add(o)
		return nil
	}
	decoder := yaml.NewYAMLOrJSONDecoder(bytes.NewReader(bytes.TrimPrefix(text, []byte("\ufeff"))), 4096)
	for {
		var raw runtime.RawExtension
		err := decoder.Decode(&raw)
		switch u := (&unstructured.Unstructured{}); {
		case errors.Is(err, io.EOF) && count == 0:
			return nil, nil, errors.New("there is no object")
		case errors.Is(err, io.EOF):
			return objects, others, nil
		case err != nil || len(raw.Raw) == 0:
		case json.Unmarshal(raw.Raw, &u.Object) != nil:
			err = errors.New("a document is not an object")
		case u.IsList():
			err = u.EachListItem(add)
		default:
			err = add(u)
		}
		if err != nil {
			return nil, nil, err
		}
	}
}

// listNotCopied names the objects of the namespace that the user has to create in the cloud. It reads only metadata.
func (r *run) listNotCopied(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 6*cluster.RequestTimeout)
	defer cancel()
	handled := map[schema.GroupKind]bool{{Kind: "Pod"}: true, {Kind: "Endpoints"}: true}
	for _, o := range handover.CopiedKinds() {
		handled[kindOf(o).GroupKind()] = true
	}
	client := metadata.NewForConfigOrDie(r.home.Config) // the same config has worked for other clients
	lists, err := r.home.Kube.Discovery().ServerPreferredNamespacedResources()
	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list", "create"}}, lists) {
		version, _ := schema.ParseGroupVersion(list.GroupVersion) // discovery has parsed it
		for _, resource := range list.APIResources {
			if handled[version.WithKind(resource.Kind).GroupKind()] || resource.Kind == "Event" || version.Group == mcs.GroupName ||
				version.Group == v1alpha1.GroupVersion.Group || resource.Kind == "Lease" {
				continue
			}
			objects, listErr := client.Resource(version.WithResource(resource.Name)).Namespace(r.namespace).List(ctx, metav1.ListOptions{})
			if err = cmp.Or(err, listErr); listErr != nil {
				continue
			}
			for _, o := range objects.Items {
				if len(o.OwnerReferences) == 0 && o.Labels[v1alpha1.LabelExchange] == "" {
					r.result.NotCopied = append(r.result.NotCopied, strings.ToLower(resource.Kind)+"/"+o.Name)
				}
			}
		}
	}
	r.result.NotCopied = append(r.result.NotCopied, r.Leave...)
	slices.Sort(r.result.NotCopied)
	if r.result.NotCopied = slices.Compact(r.result.NotCopied); len(r.result.NotCopied) > 0 {
		r.steps.Note("Not copied: %s", strings.Join(r.result.NotCopied, ", "))
	}
	if err != nil {
		r.steps.Note("There may be more objects that are not copied: %s", err)
	}
}
