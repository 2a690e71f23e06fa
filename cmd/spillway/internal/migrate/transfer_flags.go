package migrate

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// transferFlags holds the flags for those fields of spec.volumes that resume and rollback can change.
type transferFlags struct {
	maxDowntime                          time.Duration
	bandwidthLimit, readLimit, finalCopy string
	offlineCopy, runAsWorkloadUser       bool
	skipChecks                           []string

	// fields has the value of each flag that is set, by the name of its field. given names the first such flag.
	fields map[string]any
	given  string
}

// addFlags adds the flags. For a Migration that exists, their defaults are its current values.
func (t *transferFlags) addFlags(flags *pflag.FlagSet, exists bool) {
	maxDowntime := 5 * time.Minute
	fallback := func(text string) string { return " (default: " + text + ")" }
	downtimeUsage := "how long the final copy of a pod's volumes may take; the pod is not stopped while the prediction is longer"
	if exists {
		maxDowntime = 0
		fallback = func(string) string { return " (default: unchanged)" }
		downtimeUsage = "change how long the final copy of a pod's volumes may take (default: unchanged)"
	}

	flags.DurationVar(&t.maxDowntime, "max-downtime", maxDowntime, downtimeUsage)
	flags.StringVar(&t.bandwidthLimit, "bandwidth-limit", "",
		"bytes per second that each transfer may send while its pod runs, for example 50Mi"+fallback("no limit"))
	flags.StringVar(&t.readLimit, "read-limit", "",
		"bytes per second that each transfer may read while its pod runs, for example 100Mi"+fallback("no limit"))
	flags.StringVar(&t.finalCopy, "final-copy", "", "which files are read while the pod is down: all, or only changed"+fallback("all"))
	flags.BoolVar(&t.offlineCopy, "offline-copy", false, "copy only while the pod is down, for drivers that cannot mount a disk twice")
	flags.BoolVar(&t.runAsWorkloadUser, "run-as-workload-user", false, "copy as the workload's user, for NFS with root_squash")
	flags.StringSliceVar(&t.skipChecks, "skip-checks", nil, "checks to override: FSGroup, PodSecurity, Reservation or Audit")
}

// parse validates the flags, and sets t.fields and t.given.
func (t *transferFlags) parse(flags *pflag.FlagSet) error {
	t.fields = map[string]any{}
	for _, f := range []struct {
		flag, field string
		value       func() (any, error)
	}{
		{"max-downtime", "maxDowntime", func() (any, error) { return t.maxDowntime.String(), checkMaxDowntime(t.maxDowntime) }},
		{"bandwidth-limit", "bandwidthLimit", func() (any, error) { return parseRate("bandwidth-limit", t.bandwidthLimit) }},
		{"read-limit", "readLimit", func() (any, error) { return parseRate("read-limit", t.readLimit) }},
		{"final-copy", "finalCopy", func() (any, error) {
			return parseEnum("final-copy", t.finalCopy, v1alpha1.FinalCopyAll, v1alpha1.FinalCopyChanged)
		}},
		{"offline-copy", "offlineCopy", func() (any, error) { return t.offlineCopy, nil }},
		{"run-as-workload-user", "runAsWorkloadUser", func() (any, error) { return t.runAsWorkloadUser, nil }},
		{"skip-checks", "skipChecks", func() (any, error) { return parseChecks(t.skipChecks) }},
	} {
		if !flags.Changed(f.flag) {
			continue
		}

		value, err := f.value()
		if err != nil {
			return err
		}

		t.fields[f.field] = value
		if t.given == "" {
			t.given = f.flag
		}
	}

	return nil
}

// checkApplies fails if a flag is set for a Migration without volumes.
func (t *transferFlags) checkApplies(m *v1alpha1.Migration) error {
	if t.given != "" && m.Spec.Volumes == nil {
		return console.Problemf("Omit --"+t.given+".", "the Migration %s does not move volumes", m.Name)
	}
	return nil
}

// patches returns the change of spec.volumes, if any.
func (t *transferFlags) patches() []specPatch {
	if t.given == "" {
		return nil
	}
	name := "transfer options changed"
	if len(t.fields) == 1 && t.maxDowntime > 0 {
		name = "maxDowntime is " + t.maxDowntime.String()
	}
	return []specPatch{volumesPatch(name, t.fields)}
}

func volumesPatch(name string, fields map[string]any) specPatch {
	data, _ := json.Marshal(map[string]any{"volumes": fields}) // plain data
	return specPatch{name, string(data)}
}

func checkMaxDowntime(d time.Duration) error {
	if d <= 0 {
		return console.Usagef("Use a duration like 30s or 10m.", "--max-downtime %s must be positive", d)
	}
	return nil
}

func parseRate(flag, value string) (*resource.Quantity, error) {
	limit, err := resource.ParseQuantity(value)
	if err != nil || limit.CmpInt64(1<<10) < 0 { // a smaller number lacks its unit, or has m for M
		return nil, console.Usagef("Use bytes per second, like 50Mi or 100M, and at least 1Ki.", "--%s %q is not a usable rate", flag, value)
	}
	return &limit, nil
}

// parseEnum matches a flag's value against the allowed values, ignoring case.
func parseEnum[T ~string](flag, value string, all ...T) (T, error) {
	var names []string
	for _, v := range all {
		names = append(names, string(v))
		if strings.EqualFold(string(v), value) {
			return v, nil
		}
	}
	return "", console.Usagef("Use one of "+strings.Join(names, ", ")+".", "--%s %q is not valid", flag, value)
}

func parseChecks(values []string) (checks []v1alpha1.TransferCheck, _ error) {
	for _, value := range values {
		check, err := parseEnum("skip-checks", value, v1alpha1.TransferCheckFSGroup, v1alpha1.TransferCheckPodSecurity,
			v1alpha1.TransferCheckReservation, v1alpha1.TransferCheckAudit)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(checks, check) {
			checks = append(checks, check)
		}
	}

	return checks, nil
}
