// Package twinresult has the format in which a provider keeps the final status of a twin that was deleted before home
// had reported it. Package tenant writes these records, and the reflector reads them.
//
// The records are in ConfigMaps of the tenant namespace, keyed by the UID of the pod at home. A finalizer on the twin
// would be simpler, but kubectl drain and the deletion of a namespace wait until a pod is gone, even a finished one.
package twinresult

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

const (
	// Retention is how long a record is kept after its twin was deleted.
	Retention = 24 * time.Hour
	// MaxConfigMapBytes limits the keys and records of one ConfigMap.
	MaxConfigMapBytes = 256 << 10

	configMapPrefix = "spillway.results-"
	// configMapCount spreads the records of a namespace, because each read and write transfers a whole ConfigMap.
	configMapCount = 16

	// A status above maxStatusBytes is summarized. With the other two limits, the summary is smaller than that.
	maxStatusBytes  = 12 << 10
	maxContainers   = 16
	maxReasonLength = 32
)

// record is a value in a ConfigMap.
type record struct {
	DeletedAt time.Time       `json:"deletedAt"`
	Status    json.RawMessage `json:"status"`
}

// ConfigMapName returns the ConfigMap for the record of the pod that has this UID at home.
func ConfigMapName(uid types.UID) string {
	return nameAt(crc32.ChecksumIEEE([]byte(uid)) % configMapCount)
}

func nameAt(index uint32) string { return fmt.Sprintf("%s%x", configMapPrefix, index) }

// IsConfigMapName reports whether ConfigMapName can return this name.
func IsConfigMapName(name string) bool {
	for i := range uint32(configMapCount) {
		if name == nameAt(i) {
			return true
		}
	}
	return false
}

// HasFinished reports whether a twin is terminal, and not because it is being deleted. The pod garbage collector fails
// the pods of a missing node before it deletes them.
func HasFinished(twin *corev1.Pod) bool {
	target := podstatus.Condition(twin, corev1.DisruptionTarget)
	collected := twin.Status.Phase == corev1.PodFailed && target != nil && target.Reason == "DeletionByPodGC"
	return podstatus.IsTerminal(twin) && twin.DeletionTimestamp == nil && !collected
}

// FinalStatus returns the status with which a twin has finished. It shares memory with the twin.
//
// An eviction adds DisruptionTarget even to a finished pod, and a Job could then ignore the pod's failure. Only a kubelet
// disrupts a pod without deleting it.
func FinalStatus(twin *corev1.Pod) *corev1.PodStatus {
	status := twin.Status
	status.Conditions = slices.DeleteFunc(slices.Clone(status.Conditions), func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Reason != corev1.PodReasonTerminationByKubelet
	})
	return &status
}

// EncodeStatus returns the FinalStatus of a twin as JSON of limited size.
func EncodeStatus(twin *corev1.Pod) string {
	final := &corev1.Pod{Status: *FinalStatus(twin)}
	encoded, _ := json.Marshal(final.Status) // API types always encode
	if len(encoded) > maxStatusBytes {
		encoded, _ = json.Marshal(summarize(final))
	}
	return string(encoded)
}

// summarize keeps the phase, and what a Job's pod failure policy usually reads.
func summarize(twin *corev1.Pod) corev1.PodStatus {
	summary := corev1.PodStatus{
		Phase: twin.Status.Phase, Reason: shortReason(twin.Status.Reason), StartTime: twin.Status.StartTime,
		InitContainerStatuses: exitCodes(twin.Status.InitContainerStatuses), ContainerStatuses: exitCodes(twin.Status.ContainerStatuses),
	}
	if c := podstatus.Condition(twin, corev1.DisruptionTarget); c != nil {
		summary.Conditions = []corev1.PodCondition{
			{Type: c.Type, Status: c.Status, Reason: c.Reason, LastTransitionTime: c.LastTransitionTime},
		}
	}
	return summary
}

func exitCodes(statuses []corev1.ContainerStatus) (out []corev1.ContainerStatus) {
	for _, s := range statuses {
		exit := s.State.Terminated
		if exit == nil || len(out) == maxContainers {
			continue
		}

		out = append(out, corev1.ContainerStatus{Name: s.Name, RestartCount: s.RestartCount, State: corev1.ContainerState{
			Terminated: &corev1.ContainerStateTerminated{
				ExitCode: exit.ExitCode, Reason: shortReason(exit.Reason), StartedAt: exit.StartedAt, FinishedAt: exit.FinishedAt,
			},
		}})
	}
	return out
}

func shortReason(reason string) string { return reason[:min(len(reason), maxReasonLength)] }

// NewRecord returns the record for a result of EncodeStatus.
func NewRecord(status string, deletedAt time.Time) string {
	return fmt.Sprintf(`{"deletedAt":%q,"status":%s}`, deletedAt.UTC().Format(time.RFC3339), status)
}

// Status returns the terminal status in a record, or nil if value is no valid record.
func Status(value string) *corev1.PodStatus {
	var r record
	if len(value) > 2*maxStatusBytes || json.Unmarshal([]byte(value), &r) != nil {
		return nil
	}

	var status corev1.PodStatus
	if json.Unmarshal(r.Status, &status) != nil || !podstatus.IsTerminalPhase(status.Phase) {
		return nil
	}
	return &status
}

// Prune returns the newest records that have not expired and fit a ConfigMap. expiresIn is the time until the first of
// them expires, or 0 if there is none.
func Prune(records map[string]string, now time.Time) (kept map[string]string, expiresIn time.Duration) {
	left := map[string]time.Duration{}
	for key, value := range records {
		var r record
		if json.Unmarshal([]byte(value), &r) == nil {
			left[key] = r.DeletedAt.Add(Retention).Sub(now)
		}
	}
	newestFirst := slices.SortedFunc(maps.Keys(left), func(a, b string) int {
		return cmp.Or(cmp.Compare(left[b], left[a]), cmp.Compare(a, b))
	})

	kept = map[string]string{}
	size := 0
	for _, key := range newestFirst {
		size += len(key) + len(records[key])
		if left[key] <= 0 || size > MaxConfigMapBytes {
			break
		}
		kept[key] = records[key]
		expiresIn = left[key]
	}
	return kept, expiresIn
}
