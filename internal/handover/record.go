package handover

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Phase is the phase of a handover.
type Phase string

// Values of Phase. A rollback ends with the deletion of the Record.
const (
	Starting    Phase = "Starting"
	Started     Phase = "Started"
	RollingBack Phase = "RollingBack"
	Finishing   Phase = "Finishing" // the point of no return
	Finished    Phase = "Finished"
)

// isFinal reports whether the handover has passed the point of no return.
func (p Phase) isFinal() bool { return p == Finishing || p == Finished }

const recordKey = "handover.json"

// Record has the decisions of a handover, and the values that it overwrites. It is stored in a ConfigMap at home, outside
// the namespace so that it survives the namespace's deletion. Progress is read from the objects.
type Record struct {
	// ID is the Unix time at which the handover began. It distinguishes the annotations of this handover from stale
	// ones, which kubectl rollout undo can restore.
	ID        int64    `json:"id"`
	Namespace string   `json:"namespace"`
	Peering   string   `json:"peering"`
	Phase     Phase    `json:"phase"`
	Leave     []string `json:"leave,omitempty"` // KIND/NAME
	// Manifests is true if the handover was started with manifests, which a resumed one needs too.
	Manifests bool `json:"manifests,omitempty"`
	// ReplaceSecrets are the Secrets that get the data of their manifests.
	ReplaceSecrets []string   `json:"replaceSecrets,omitempty"`
	Workloads      []Workload `json:"workloads,omitempty"` // in the order in which they move
	Disks          []Disk     `json:"disks,omitempty"`
}

// Workload is a workload as it was before the handover.
type Workload struct {
	v1alpha1.WorkloadName
	// Replicas is 1 for a CronJob, or 0 if it is suspended.
	Replicas     int32                                                   `json:"replicas"`
	FirstOrdinal int32                                                   `json:"firstOrdinal,omitempty"`
	Retention    *appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy `json:"retention,omitempty"`
	// StopsFirst says why a Deployment cannot run in both clusters at once. It is empty if it can.
	StopsFirst string `json:"stopsFirst,omitempty"`
}

func (w Workload) String() string { return strings.ToLower(string(w.Kind)) + "/" + w.Name }

// Disk is a PersistentVolume of the cloud that passes from a twin PVC to a native one.
type Disk struct {
	PVC           string                               `json:"pvc"` // the name of both the PVC at home and the native PVC
	Volume        string                               `json:"volume"`
	ReclaimPolicy corev1.PersistentVolumeReclaimPolicy `json:"reclaimPolicy"`
	HomeVolume    string                               `json:"homeVolume"`
	TwinNamespace string                               `json:"twinNamespace"`
	Twin          string                               `json:"twin"`
	// Retained is true if home's PersistentVolume has the reclaim policy Retain, which the disk then keeps.
	Retained bool `json:"retained,omitempty"`
	// User is the workload that mounts the disk, or pod/NAME for a StatefulSet. It is empty if none does.
	User string `json:"user,omitempty"`
}

// RecordName returns the name of the ConfigMap, and of the Lease, of a namespace's handover.
func RecordName(namespace string) string { return "spillway-handover-" + namespace }

// RecordOf returns the Record of a namespace, or nil.
func RecordOf(home *Objects, namespace string) (*Record, error) {
	o := Get[corev1.ConfigMap](home, v1alpha1.SystemNamespace, RecordName(namespace))
	if o == nil {
		return nil, nil
	}
	return decodeRecord(o)
}

func decodeRecord(o *corev1.ConfigMap) (*Record, error) {
	r := &Record{}
	if err := json.Unmarshal([]byte(o.Data[recordKey]), r); err != nil {
		return nil, fmt.Errorf("decode ConfigMap %s/%s: %w", o.Namespace, o.Name, err)
	}
	if RecordName(r.Namespace) != o.Name || !slices.Contains([]Phase{Starting, Started, RollingBack, Finishing, Finished}, r.Phase) {
		return nil, fmt.Errorf("the ConfigMap %s/%s has an unknown namespace or phase", o.Namespace, o.Name)
	}
	return r, nil
}

// Records returns the valid Records of the handovers through a Peering.
func Records(home *Objects, peering string) (out []*Record) {
	for _, o := range List[corev1.ConfigMap](home, v1alpha1.SystemNamespace) {
		if o.Labels[v1alpha1.LabelHandoverLink] != peering {
			continue
		}
		if r, err := decodeRecord(o); err == nil { // an invalid Record is reported by the commands for its namespace
			out = append(out, r)
		}
	}
	return out
}

func (r *Record) configMap() *corev1.ConfigMap {
	data, _ := json.MarshalIndent(r, "", "  ") // a Record always encodes
	return &corev1.ConfigMap{Data: map[string]string{recordKey: string(data)}, ObjectMeta: metav1.ObjectMeta{
		Namespace: v1alpha1.SystemNamespace, Name: RecordName(r.Namespace), Labels: map[string]string{v1alpha1.LabelHandoverLink: r.Peering},
	}}
}
