package admission

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// appliedConfig records the last write of a webhook configuration. The zero value means that there was none.
type appliedConfig struct {
	inputs          string // a serialization of everything that the configuration was built from
	resourceVersion string // after the write
}

// isCurrent reports whether the result of a Get is unchanged since the write. A failed Get counts as a change.
func (a appliedConfig) isCurrent(live metav1.Object, err error) bool {
	return err == nil && a.resourceVersion != "" && live.GetResourceVersion() == a.resourceVersion
}
