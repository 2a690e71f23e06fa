package tenant

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// A pod can request the devices of a DeviceClass as an extended resource that no node lists. The scheduler then creates
// the ResourceClaim that the tenant may not create. Without pools, a pod can still use a ResourceClaim that the provider
// has created for it.

// newDeviceClassCache returns a cache that stays empty where DeviceClasses are not served or may not be listed.
func newDeviceClassCache(client kubernetes.Interface, changed func()) *informer.Cache[*resourcev1.DeviceClass] {
	return informer.New(informer.Options[*resourcev1.DeviceClass]{
		Name:      "device classes",
		ListWatch: informer.IfServed(informer.IfAllowed(informer.ListWatch(client, client.ResourceV1().DeviceClasses(), nil))),
		Trim: func(class *resourcev1.DeviceClass) {
			meta := trimmedMeta(&class.ObjectMeta)
			meta.CreationTimestamp = class.CreationTimestamp
			*class = resourcev1.DeviceClass{
				ObjectMeta: meta, Spec: resourcev1.DeviceClassSpec{ExtendedResourceName: class.Spec.ExtendedResourceName},
			}
		},
		Changed: func(_, _ *resourcev1.DeviceClass) { changed() },
	})
}

// withholdDevices adds quota limits for the extended resources of DeviceClasses that are not offered. They are zero,
// unless the class is offered under its other name: a quota counts each claim under both.
func withholdDevices(o offer, classes []*resourcev1.DeviceClass) offer {
	o.withheld = maps.Clone(o.withheld)
	// Of several classes with the same extendedResourceName, Kubernetes uses the newest, and then the first by name.
	classes = slices.SortedFunc(slices.Values(classes), func(a, b *resourcev1.DeviceClass) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})

	taken := map[string]bool{}
	for _, class := range classes {
		names := []corev1.ResourceName{corev1.ResourceName(resourcev1.ResourceDeviceClassPrefix + class.Name)}
		if name := class.Spec.ExtendedResourceName; name != nil && !taken[*name] {
			names = append(names, corev1.ResourceName(*name))
			taken[*name] = true
		}

		var limit int64
		for _, name := range names {
			limit += o.total[name]
		}

		for _, name := range names {
			// No pod can request an invalid name, and it would make the whole quota invalid.
			if _, offered := o.total[name]; !offered && len(validation.IsQualifiedName(string(quotaName(name)))) == 0 {
				o.withheld[name] = limit
			}
		}
	}

	return o
}
