package explain

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// localName describes the Service's ordinary DNS name, NAME.NAMESPACE, as opposed to its clusterset name.
type localName struct {
	Name   string `json:"name"`
	Join   string `json:"join,omitempty"`  // when it routes to other clusters: Fallback, Always or Share
	Share  int    `json:"share,omitempty"` // percentage of requests
	Target string `json:"leads"`           // human-readable description of where it routes

	advice string
}

func (f serviceFacts) describeLocalName() localName {
	sharing := clusterset.SharingOf(f.service)
	u := localName{Name: f.name + "." + f.namespace, Join: sharing.Join, Share: sharing.Share}
	hasRemoteExporters := slices.ContainsFunc(f.exporters(), func(a exporter) bool { return a.Cluster != exchanged.Here })
	switch {
	case f.service == nil:
		u.Target = "nowhere: this cluster has no Service " + f.name
		return u
	case f.service.Spec.Type == corev1.ServiceTypeExternalName:
		u.Join = ""
		u.Share = 0
		u.Target = "to " + f.service.Spec.ExternalName
		return u
	case u.Join == "":
		u.Target = "to the pods of this cluster only"
	case clusterset.JoinsNodeLocal(f.service):
		u.Target = "to the pods on the client's node only"
		return u
	case u.Join == v1alpha1.JoinAlways:
		u.Target = "to the ready pods of all clusters"
	case f.readyEndpoints == 0 && hasRemoteExporters:
		u.Target = "to the other clusters, because no pod of this cluster is Ready"
	case u.Join == clusterset.JoinShare:
		u.Target = fmt.Sprintf("to the pods of this cluster, and with about %d%% of the requests to other clusters", u.Share)
	default:
		u.Target = "to the pods of this cluster, and to other clusters while none of them is Ready"
	}

	join := f.service.Annotations[v1alpha1.AnnotationJoin]
	invalid := join != "" && !isValidJoin(join)
	if u.Join != "" && (join == "" || invalid) {
		u.Target += ", as requested by another tool's labels or annotations"
	}
	if u.Join != "" && !hasRemoteExporters {
		u.Target += ". No other cluster exports the Service now"
	}
	if u.Join == "" && (hasRemoteExporters || invalid) {
		u.advice = "To let " + u.Name + " route to other clusters while no local pod is Ready: " +
			f.kubectl("annotate --overwrite service "+f.name+" "+v1alpha1.AnnotationJoin+"="+v1alpha1.JoinFallback)
	}

	return u
}

// isValidJoin reports whether value is valid for the annotation spillway.dev/join.
func isValidJoin(value string) bool {
	service := corev1.Service{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationJoin: value}}}
	return clusterset.SharingOf(&service).Join != ""
}
