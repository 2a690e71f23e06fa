package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Migration moves workloads in its namespace to a peer, or back home, in steps. Each step moves a percentage of every
// workload and waits for the gate. The Migration then continues, pauses or rolls back.
//
// As long as a Migration exists, even after it has completed, it decides where new pods of its workloads run. If you
// delete it, existing pods stay where they are and OffloadPolicies apply to new ones. If two Migrations name the same
// workload, the newer one takes precedence, and the older one pauses. Policies also apply again once a Migration has
// finished with the pods at home, or its peer is un-peered.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:scope=Namespaced,categories=spillway,shortName=swm
// +kubebuilder:printcolumn:name="To",type=string,JSONPath=`.status.to`
// +kubebuilder:printcolumn:name="Phase",type=string,JSONPath=`.status.phase`
// +kubebuilder:printcolumn:name="Share",type=integer,JSONPath=`.status.share`
// +kubebuilder:printcolumn:name="Moved",type=string,JSONPath=`.status.moved`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Migration struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the desired state of the migration.
	// +required
	Spec MigrationSpec `json:"spec"`

	// status is the observed state of the migration. Read-only.
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MigrationStatus `json:"status,omitzero"`
}

// MigrationSpec is the desired state of a Migration.
//
// +kubebuilder:validation:XValidation:rule="self.workloads == oldSelf.workloads && self.to == oldSelf.to",message="workloads and to are immutable: create another Migration"
// +kubebuilder:validation:XValidation:rule="!(has(oldSelf.rollback) && oldSelf.rollback) || (has(self.rollback) && self.rollback)",message="rollback cannot be unset: create another Migration"
// +kubebuilder:validation:XValidation:rule="has(self.volumes) == has(oldSelf.volumes)",message="volumes cannot be added or removed: create another Migration"
type MigrationSpec struct {
	// workloads selects the workloads to move. Immutable.
	// +required
	Workloads WorkloadChoice `json:"workloads"`

	// to is the destination. Immutable.
	// +required
	To Destination `json:"to"`

	// steps lists, for each step, the percentage of every workload's pods that is at the destination afterwards. The
	// values must increase and end at 100. Defaults to [100].
	// +optional
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=20
	// +kubebuilder:validation:items:Minimum=1
	// +kubebuilder:validation:items:Maximum=100
	// +kubebuilder:validation:XValidation:rule="self[self.size()-1] == 100 && self.isSorted() && self.all(i, self.exists_one(j, j == i))",message="steps must increase and end at 100, for example [10, 50, 100]"
	// +listType=atomic
	Steps []int32 `json:"steps,omitempty"`

	// volumes, if set, moves the PVCs of the workloads with their data. Otherwise a workload whose PVCs cannot follow
	// it is refused. If it gets such a PVC later, its new pods stay at home, and a running Migration pauses. It cannot
	// be added or removed later.
	// +optional
	Volumes *MigrationVolumes `json:"volumes,omitempty"`

	// gate specifies the checks that must pass after each step, including the last.
	// +optional
	Gate MigrationGate `json:"gate,omitempty"`

	// onFailure specifies what happens when a step or its gate fails. Rollback: move all pods back. Pause: leave the
	// pods where they are until you change the spec. Defaults to Rollback.
	// +optional
	// +kubebuilder:default=Rollback
	// +kubebuilder:validation:Enum=Rollback;Pause
	OnFailure FailureAction `json:"onFailure,omitempty"`

	// maxConcurrent is the maximum number of pods of one workload that move at the same time. At least 1. Defaults to a
	// quarter of its pods. A rollback moves at least half of them at a time.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxConcurrent *int32 `json:"maxConcurrent,omitempty"`

	// stepTimeout is how long a step may go without another pod becoming Ready, or a transfer of volumes advancing,
	// before it fails. Defaults to 10m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="stepTimeout must be a duration such as 30s, 10m or 1h30m, and not negative"
	StepTimeout *metav1.Duration `json:"stepTimeout,omitempty"`

	// allowUnreachable lets the Migration start even if its pods would lose traffic in the peer: traffic from a cloud
	// load balancer that targets pod IPs, or traffic that a network policy allows only at home. Moves home and rollbacks never
	// need it. Setting it does not restart a refused Migration. Defaults to false.
	// +optional
	AllowUnreachable bool `json:"allowUnreachable,omitempty"`

	// paused suspends the Migration: pods that are already moving finish, and no others start to move. A volume
	// transfer stops reading, and does not stop its pod. To retry a step after the Migration has paused itself, set
	// paused to true and back to false. Defaults to false.
	// +optional
	Paused bool `json:"paused,omitempty"`

	// rollback moves all pods back to where most pods of their workload were, without a time limit. It cannot be unset;
	// create another Migration instead. It waits while a data residency rule forbids the source; delete the Migration to
	// leave the pods where they are. Defaults to false.
	// +optional
	Rollback bool `json:"rollback,omitempty"`
}

// WorkloadChoice selects workloads of a namespace. Exactly one field must be set.
//
// +kubebuilder:validation:XValidation:rule="(has(self.names) ? 1 : 0) + (has(self.selector) ? 1 : 0) + (has(self.all) && self.all ? 1 : 0) == 1",message="set exactly one of names, selector and all"
type WorkloadChoice struct {
	// names selects workloads by kind and name.
	// +optional
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Names []WorkloadName `json:"names,omitempty"`

	// selector selects workloads by their labels.
	// +optional
	Selector *metav1.LabelSelector `json:"selector,omitempty"`

	// all selects every workload in the namespace.
	// +optional
	All bool `json:"all,omitempty"`
}

// WorkloadName identifies a workload in a namespace.
type WorkloadName struct {
	// kind is the kind of the workload.
	// +required
	// +kubebuilder:validation:Enum=Deployment;StatefulSet;CronJob
	Kind WorkloadKind `json:"kind"`

	// name is the name of the workload.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// WorkloadKind is a kind of workload that a Migration can move.
type WorkloadKind string

// Values of WorkloadKind.
const (
	WorkloadDeployment  WorkloadKind = "Deployment"
	WorkloadStatefulSet WorkloadKind = "StatefulSet"
	WorkloadCronJob     WorkloadKind = "CronJob"
)

// Destination is a peer or this cluster. Exactly one field must be set.
//
// +kubebuilder:validation:XValidation:rule="has(self.peer) != (has(self.home) && self.home)",message="set exactly one of peer and home"
type Destination struct {
	// peer is the name of a Peering.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=40
	Peer string `json:"peer,omitempty"`

	// home selects this cluster.
	// +optional
	Home bool `json:"home,omitempty"`
}

// MigrationGate specifies the checks that follow each step. All of them must pass.
type MigrationGate struct {
	// soak is how long all pods of the step must stay Ready without interruption. Defaults to 10s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="soak must be a duration such as 30s, 10m or 1h30m, and not negative"
	Soak *metav1.Duration `json:"soak,omitempty"`

	// http probes a URL ten times a second during the soak period. A 5xx response, or no response within one second,
	// counts as an error.
	// +optional
	HTTP *HTTPGate `json:"http,omitempty"`

	// prometheus evaluates a query after the soak period.
	// +optional
	Prometheus *PrometheusGate `json:"prometheus,omitempty"`

	// job runs a Job after the soak period and the Prometheus query. The Job must succeed.
	// +optional
	Job *JobGate `json:"job,omitempty"`
}

// HTTPGate sends ten GET requests per second to a URL during the soak period. A 5xx response, or no response within one
// second, counts as an error. The controller sends the requests, so Service names such as http://web.shop.svc work if
// it runs in the cluster.
type HTTPGate struct {
	// url is the http or https URL to probe.
	// +required
	// +kubebuilder:validation:Pattern=`^https?://.+`
	// +kubebuilder:validation:MaxLength=2048
	URL string `json:"url"`

	// maxErrorPercent is the percentage of requests that may fail, 0 to 100. Defaults to 1.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=100
	MaxErrorPercent *int32 `json:"maxErrorPercent,omitempty"`

	// maxP99 is the maximum 99th percentile of the request latency. Defaults to no limit.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="maxP99 must be a duration such as 300ms, 2s or 1m, and not negative"
	MaxP99 *metav1.Duration `json:"maxP99,omitempty"`
}

// PrometheusGate evaluates an instant query (GET URL/api/v1/query). The query must return a single number.
//
// +kubebuilder:validation:XValidation:rule="has(self.min) || has(self.max)",message="set min, max or both"
type PrometheusGate struct {
	// url is the base URL of the Prometheus server, without /api/v1.
	// +required
	// +kubebuilder:validation:Pattern=`^https?://.+`
	// +kubebuilder:validation:MaxLength=2048
	URL string `json:"url"`

	// query is a PromQL expression that returns one number, not a native histogram. An empty result fails a step, but
	// does not refuse the Migration. With Thanos or VictoriaMetrics, the step fails while one of their stores is down.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=4096
	Query string `json:"query"`

	// min is the lowest result that passes, as a decimal number. Defaults to no limit.
	// +optional
	// +kubebuilder:validation:Pattern=`^-?[0-9]+(\.[0-9]+)?$`
	Min string `json:"min,omitempty"`

	// max is the highest result that passes, as a decimal number. Defaults to no limit.
	// +optional
	// +kubebuilder:validation:Pattern=`^-?[0-9]+(\.[0-9]+)?$`
	Max string `json:"max,omitempty"`
}

// JobGate runs one Job from the template of a CronJob, like `kubectl create job --from`.
type JobGate struct {
	// fromCronJob is the name of a CronJob in the Migration's namespace. It may be suspended.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=52
	FromCronJob string `json:"fromCronJob"`
}

// FailureAction is what a Migration does when a step fails.
type FailureAction string

// Values of FailureAction.
const (
	FailureRollback FailureAction = "Rollback"
	FailurePause    FailureAction = "Pause"
)

// MigrationPhase is a phase in the lifecycle of a Migration.
type MigrationPhase string

// Values of MigrationPhase. Refused and RolledBack are final, and Completed is final unless spec.rollback is set. A
// refused Migration has moved nothing.
const (
	MigrationPending     MigrationPhase = "Pending"
	MigrationMoving      MigrationPhase = "Moving"
	MigrationGating      MigrationPhase = "Gating"
	MigrationPaused      MigrationPhase = "Paused"
	MigrationRollingBack MigrationPhase = "RollingBack"
	MigrationRefused     MigrationPhase = "Refused"
	MigrationRolledBack  MigrationPhase = "RolledBack"
	MigrationCompleted   MigrationPhase = "Completed"
)

// Condition types of a Migration. It also has ConditionReady, which is True once it has completed, for `kubectl wait`
// and GitOps tools.
//
// ConditionCompleted is True when all pods have moved and the last gate has passed, and False when the Migration is
// refused or rolled back. ConditionProgressing reports what it is doing or waiting for. ConditionGateHolds is the
// latest result of the gate. ConditionStalled is present and True when it is refused or rolled back, so that Flux stops
// waiting.
const (
	ConditionStalled     = "Stalled"
	ConditionCompleted   = "Completed"
	ConditionProgressing = "Progressing"
	ConditionGateHolds   = "GateHolds"
)

// ConditionReachable of a Migration, or of an OffloadPolicy with when: Burst, is False with ReasonUnreachableInPeer if a cloud load
// balancer or a network policy cuts off its pods in a peer. Otherwise it is absent.
const (
	ConditionReachable      = "Reachable"
	ReasonUnreachableInPeer = "UnreachableInPeer"
)

// MigrationStatus is the observed state of a Migration.
type MigrationStatus struct {
	// observedGeneration is the generation of the spec that this status is based on.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// phase is Pending, Moving, Gating, Paused, RollingBack, Refused, RolledBack or Completed.
	// +optional
	Phase MigrationPhase `json:"phase,omitempty"`

	// to is the name of the destination peer, or "home".
	// +optional
	To string `json:"to,omitempty"`

	// step is the number of the current step, starting at 1.
	// +optional
	Step int32 `json:"step,omitempty"`

	// share is the percentage of each workload's pods that should currently run at the destination. New pods are placed
	// accordingly.
	// +optional
	Share int32 `json:"share,omitempty"`

	// moved is the number of pods at the destination and the total, for display: "5/10".
	// +optional
	Moved string `json:"moved,omitempty"`

	// message describes what the Migration is doing or waiting for, or why it ended.
	// +optional
	Message string `json:"message,omitempty"`

	// detail is message without the leading phase and current step, for clients that show phase and step themselves.
	// +optional
	Detail string `json:"detail,omitempty"`

	// workloads lists the workloads that were selected when the Migration started.
	// +optional
	// +listType=atomic
	Workloads []MigratedWorkload `json:"workloads,omitempty"`

	// transfers lists the Migration's VolumeTransfers, oldest first. Of more than 50, finished ones are left out first.
	// +optional
	// +listType=atomic
	Transfers []MigratedVolumes `json:"transfers,omitempty"`

	// releaseIgnored is true if spec.volumes.release was set before the rollback ended, and so does not apply to the disks
	// that are retained now. To release those, unset it, and set it again once this field is false.
	// +optional
	ReleaseIgnored bool `json:"releaseIgnored,omitempty"`

	// startTime is when the Migration started.
	// +optional
	StartTime *metav1.Time `json:"startTime,omitempty"`

	// stepTime is when the current step started.
	// +optional
	StepTime *metav1.Time `json:"stepTime,omitempty"`

	// progressTime is when mostMoved last increased, or a transfer last advanced. stepTimeout is measured from this time
	// or from stepTime, whichever is later.
	// +optional
	ProgressTime *metav1.Time `json:"progressTime,omitempty"`

	// mostMoved is the highest number of Ready pods that the destination has had in this step.
	// +optional
	MostMoved int32 `json:"mostMoved,omitempty"`

	// unpeered lists the peers of this Migration that this cluster no longer borrows from. New pods that would go there
	// follow their OffloadPolicy instead.
	// +optional
	// +listType=set
	Unpeered []string `json:"unpeered,omitempty"`

	// readyTime is when all pods of this step became Ready. It is unset while any of them is not.
	// +optional
	ReadyTime *metav1.Time `json:"readyTime,omitempty"`

	// completionTime is when the Migration reached a final phase.
	// +optional
	CompletionTime *metav1.Time `json:"completionTime,omitempty"`

	// conditions are Ready, Completed, Progressing and GateHolds, and Stalled once the Migration is refused or rolled back.
	// Two more are present only while they are False:
	// Readable, if a field cannot be parsed, which pauses the Migration, and Reachable, if a load balancer or a network
	// policy cuts off the pods in the peer.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// MigratedWorkload is a workload that a Migration moves.
type MigratedWorkload struct {
	WorkloadName `json:",inline"`

	// from is the peer where the workload's pods ran when the Migration started, or empty for home. A rollback moves
	// them back there.
	// +optional
	From string `json:"from,omitempty"`

	// replicas is the workload's desired number of pods.
	// +optional
	Replicas int32 `json:"replicas"`

	// moved is the number of its pods that are Ready at the destination.
	// +optional
	Moved int32 `json:"moved"`

	// transferAttempt is the number with which the names of the workload's current VolumeTransfers end. Those with another
	// number are aborted, unless they are committed.
	// +optional
	TransferAttempt int32 `json:"transferAttempt,omitempty"`
}

// MigrationList is a list of Migrations.
//
// +kubebuilder:object:root=true
type MigrationList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []Migration `json:"items"`
}
