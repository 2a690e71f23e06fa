package admission

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// written is what was applied to a registration last. The zero value: nothing yet.
type written struct {
	what    string // all that the registration was made of
	version string // of the object, afterwards
}

// stands says whether an object that was just read is as that write left it. Who cannot read it has to write.
func (w written) stands(have metav1.Object, err error) bool {
	return err == nil && w.version != "" && have.GetResourceVersion() == w.version
}
