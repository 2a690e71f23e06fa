package podnet

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// LoadCNIObjects lists the IPAM objects of the supported CNIs once and passes them to finder. It skips kinds that are
// not installed or not readable.
func LoadCNIObjects(ctx context.Context, config *rest.Config, finder *Finder) error {
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return fmt.Errorf("create dynamic client: %w", err)
	}

	for _, k := range cniKinds() {
		list, err := client.Resource(k.resource).List(ctx, metav1.ListOptions{})
		if k.isAbsent(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("list %s: %w", k.resource.Resource, err)
		}

		for i := range list.Items {
			k.record(finder, list.Items[i].GetName(), list.Items[i].Object)
		}
	}

	return nil
}
