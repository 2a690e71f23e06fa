package console

import (
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// JoinMessages joins the first three messages with semicolons and counts the rest.
func JoinMessages(messages []string) string {
	if len(messages) > 3 {
		return strings.Join(messages[:3], "; ") + fmt.Sprintf(" and %d more", len(messages)-3)
	}
	return strings.Join(messages, "; ")
}

// TimeOf returns a pointer to t's time, or nil if t is zero.
func TimeOf(t metav1.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t.Time
}

// JoinNames joins the first limit names with commas and counts the rest.
func JoinNames(names []string, limit int) string {
	if len(names) > limit {
		return strings.Join(names[:limit], ", ") + fmt.Sprintf(" and %d more", len(names)-limit)
	}
	return strings.Join(names, ", ")
}

// truncate shortens text to limit runes, including an ellipsis. A limit below 1 means no limit.
func truncate(text string, limit int) string {
	runes := []rune(text)
	if limit < 1 || len(runes) <= limit {
		return text
	}
	return string(runes[:limit-1]) + "…"
}

// Seconds returns d in seconds, truncated to milliseconds.
func Seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

// ShortDuration formats d like "12 ms" or "3.4 s".
func ShortDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// Plural formats a count like "1 pod" or "2 pods".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Sentence appends a period to text unless it is empty or already ends a sentence.
func Sentence(text string) string {
	text = strings.TrimSpace(text)
	if text == "" || strings.ContainsAny(text[len(text)-1:], ".!?\n") {
		return text
	}
	return text + "."
}

// ByteCount formats n like "512B", "3.4KiB" or "1.2GiB".
func ByteCount(n int64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%dB", n)
	}

	size := float64(n)
	for _, unit := range []string{"KiB", "MiB", "GiB"} {
		size /= 1 << 10
		if size < 1<<10 {
			return fmt.Sprintf("%.1f%s", size, unit)
		}
	}
	return fmt.Sprintf("%.1fTiB", size/(1<<10))
}

// Milliseconds formats a round-trip time like "0.43 ms", "12.1 ms" or "240 ms".
func Milliseconds(d time.Duration) string {
	ms := float64(d.Microseconds()) / 1000
	switch {
	case ms < 10:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 100:
		return fmt.Sprintf("%.1f ms", ms)
	}
	return fmt.Sprintf("%.0f ms", ms)
}

// BulletList formats names as an indented list, truncated after maxNames.
func BulletList(names []string) string {
	const maxNames = 20
	var text strings.Builder
	for i, name := range names {
		if i == maxNames {
			fmt.Fprintf(&text, "\n  … and %d more", len(names)-maxNames)
			break
		}
		text.WriteString("\n  - " + name)
	}
	return text.String()
}
