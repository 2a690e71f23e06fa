package logs

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDeduplicator(t *testing.T) {
	for name, row := range map[string]struct {
		known    []span
		stream   []int64
		newLines []int64
		want     []span
	}{
		"a first stream":             {nil, []int64{1, 2, 3}, []int64{1, 2, 3}, []span{{1, 3, 1}}},
		"nothing new":                {[]span{{1, 3, 1}}, []int64{2, 3}, nil, []span{{1, 3, 1}}},
		"overlap, then new lines":    {[]span{{1, 3, 1}}, []int64{2, 3, 4, 5}, []int64{4, 5}, []span{{1, 5, 1}}},
		"split within one timestamp": {[]span{{1, 3, 2}}, []int64{3, 3, 3, 3}, []int64{3, 3}, []span{{1, 3, 4}}},
		"two writers out of order":   {[]span{{1, 5, 1}}, []int64{5, 4, 6}, []int64{4, 6}, []span{{1, 6, 1}}},
		"the next instance":          {[]span{{1, 3, 1}}, []int64{7, 8}, []int64{7, 8}, []span{{1, 3, 1}, {7, 8, 1}}},
		"previous instance with new lines": {[]span{{1, 3, 1}, {7, 8, 1}}, []int64{1, 2, 3, 4, 5}, []int64{4, 5},
			[]span{{1, 5, 1}, {7, 8, 1}}},
		"previous instance, never read": {[]span{{7, 8, 1}}, []int64{4, 5}, []int64{4, 5}, []span{{4, 5, 1}, {7, 8, 1}}},
		"the last line is rotated away": {[]span{{1, 3, 1}}, []int64{5, 6}, []int64{5, 6}, []span{{1, 3, 1}, {5, 6, 1}}},
		"at most maxSpans are kept": {[]span{{1, 1, 1}, {3, 3, 1}, {5, 5, 1}}, []int64{7}, []int64{7},
			[]span{{3, 3, 1}, {5, 5, 1}, {7, 7, 1}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDeduplicator(row.known)
			var newLines []int64
			for _, timestamp := range row.stream {
				if s.isNew(timestamp) {
					newLines = append(newLines, timestamp)
					s.record(timestamp)
				}
			}

			if diff := cmp.Diff(row.newLines, newLines); diff != "" {
				t.Errorf("new lines: -want +got:\n%s", diff)
			}
			if diff := cmp.Diff(row.want, s.latestSpans()); diff != "" {
				t.Errorf("spans: -want +got:\n%s", diff)
			}
		})
	}
}
