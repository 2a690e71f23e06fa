package v1alpha1

// OpenPods specifies which pods of a consumer the peer can reach although no Service selects them.
type OpenPods string

// Values of OpenPods.
const (
	OpenPodsNamespace OpenPods = "Namespace"
	OpenPodsNone      OpenPods = "None"
)

// OpenPodNamespace is a namespace whose pods the peer may reach by IP, with the exceptions.
type OpenPodNamespace struct {
	// name is the name of the namespace.
	// +required
	Name string `json:"name"`

	// rules are derived from the OffloadPolicies. The first one that selects a pod applies, and a pod that none selects is
	// open.
	// +optional
	// +listType=atomic
	Rules []OpenPodRule `json:"rules,omitempty"`

	// disabledDigests has a digest of each Secret and ConfigMap that must stay at home. Pods that reference one are closed.
	// +optional
	// +listType=atomic
	DisabledDigests []string `json:"disabledDigests,omitempty"`
}

// OpenPodRule opens or closes the pods that it selects.
type OpenPodRule struct {
	// selector is a label selector in the syntax of kubectl. If empty, it selects all pods.
	// +optional
	Selector string `json:"selector,omitempty"`

	// open is true if the peer may reach the pods.
	// +optional
	Open bool `json:"open,omitempty"`
}
