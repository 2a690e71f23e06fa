package peer

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPeerFlags_PodLimits(t *testing.T) {
	hour := int64(3600)
	before := v1alpha1.Share{PriorityClassName: "guests", MaxGracePeriodSeconds: &hour}
	seconds := func(n int64) *int64 { return &n }
	for name, row := range map[string]struct {
		flags   map[string]string
		want    v1alpha1.Share
		wantErr string
	}{
		"nothing": {want: before},
		"a class": {flags: map[string]string{"share-priority-class": "low"},
			want: v1alpha1.Share{PriorityClassName: "low", MaxGracePeriodSeconds: &hour}},
		"the default class": {flags: map[string]string{"share-priority-class": ""}, want: v1alpha1.Share{MaxGracePeriodSeconds: &hour}},
		"a duration": {flags: map[string]string{"share-max-grace": "10m"},
			want: v1alpha1.Share{PriorityClassName: "guests", MaxGracePeriodSeconds: seconds(600)}},
		"no limit": {flags: map[string]string{"share-max-grace": ""}, want: v1alpha1.Share{PriorityClassName: "guests"}},
		"an invalid class": {flags: map[string]string{"share-priority-class": "Low"},
			wantErr: `--share-priority-class "Low" cannot be the name of a PriorityClass`},
		"a system class": {flags: map[string]string{"share-priority-class": "system-node-critical"},
			wantErr: "before the provider's own"},
		"no unit": {flags: map[string]string{"share-max-grace": "600"},
			wantErr: `--share-max-grace "600" is not a valid grace period`},
		"zero":             {flags: map[string]string{"share-max-grace": "0s"}, wantErr: "is not a valid grace period"},
		"part of a second": {flags: map[string]string{"share-max-grace": "1500ms"}, wantErr: "is not a valid grace period"},
	} {
		t.Run(name, func(t *testing.T) {
			f := &peerFlags{priorityClass: row.flags["share-priority-class"], maxGrace: row.flags["share-max-grace"]}
			f.changed = func(flag string) bool {
				_, ok := row.flags[flag]
				return ok
			}

			var options peerOptions
			err := f.parseShare(&options)
			if row.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), row.wantErr) {
					t.Errorf("error %v, want %q", err, row.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}

			got := desiredShare(&v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Share: before.DeepCopy()}}, options)
			if diff := cmp.Diff(&row.want, got); diff != "" {
				t.Errorf("share (-want +got):\n%s", diff)
			}
		})
	}
}
