package v1alpha1

// Prices are what this cluster pays for the resources that its pods request in a peer. Spillway uses them only to
// report cost, and does not send them to the peer. A price that is not set is unknown; "0" means free. The
// label spillway.dev/price, for burst.choose: Cheapest, is independent of these prices.
type Prices struct {
	// currency is the ISO 4217 code of the prices, such as USD or EUR. Amounts in different currencies are never added.
	// +required
	// +kubebuilder:validation:MaxLength=16
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Z]{3}$')",message="currency must be three capital letters, such as USD or EUR"
	Currency string `json:"currency"`

	// cpuHour is the price of one CPU for one hour.
	// +optional
	CPUHour Price `json:"cpuHour,omitempty"`

	// gibHour is the price of one GiB of memory for one hour.
	// +optional
	GiBHour Price `json:"gibHour,omitempty"`

	// gpuHour is the price of one GPU for one hour. A GPU is one unit of an extended resource named VENDOR/gpu, such as
	// nvidia.com/gpu, or gpu.intel.com/i915 or gpu.intel.com/xe.
	// +optional
	GPUHour Price `json:"gpuHour,omitempty"`
}

// Price is a decimal number in quotes, such as "0.04".
// +kubebuilder:validation:MaxLength=32
// +kubebuilder:validation:XValidation:rule="self.matches('^[0-9]{1,12}([.][0-9]{1,12})?$')",message="a price must be a decimal number with a point and without a unit, such as \"0.04\""
type Price string
