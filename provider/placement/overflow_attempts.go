package placement

import (
	"slices"
	"strings"
	"time"
)

// maxAttempts is how many of the latest entries AnnotationBurst keeps.
const maxAttempts = 64

// BurstAttempt is one entry of AnnotationBurst: a peer that a pod was sent to, and when.
type BurstAttempt struct {
	Peer string
	At   time.Time
}

// ParseBurst parses the value of AnnotationBurst, oldest entry first. It skips invalid entries.
func ParseBurst(value string) []BurstAttempt {
	if value == "" {
		return nil
	}
	var out []BurstAttempt
	for entry := range strings.SplitSeq(value, ",") {
		peer, when, _ := strings.Cut(strings.TrimSpace(entry), "=")
		at, err := time.Parse(time.RFC3339, when)
		if peer != "" && err == nil {
			out = append(out, BurstAttempt{peer, at})
		}
	}
	return out
}

// AppendBurst returns the value of AnnotationBurst with one more entry.
func AppendBurst(value, peer string, at time.Time) string {
	var entries []string
	if value != "" {
		entries = strings.Split(value, ",")
	}
	entries = append(entries, peer+"="+at.UTC().Format(time.RFC3339))
	return strings.Join(slices.Delete(entries, 0, max(0, len(entries)-maxAttempts)), ",")
}
