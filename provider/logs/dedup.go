package logs

import "slices"

// maxSpans is how many spans are kept per container: for the current instance, the previous one, and one that was read
// in two parts.
const maxSpans = 3

// span is a contiguous part of a container's log that has been read. From and To are line timestamps in Unix
// nanoseconds.
type span struct {
	From, To int64
	// Last is how many lines with the timestamp To were read. Some runtimes give all lines of one write the same
	// timestamp.
	Last int
}

// deduplicator detects the lines of a stream that earlier streams have delivered, and records the new ones. Streams
// overlap because sinceTime has a resolution of one second, and because a container that has restarted returns a
// different log than expected.
type deduplicator struct {
	spans     []span
	remaining []int // by span: how many lines at its end have yet to be seen again
	current   int   // index of the span that this stream extends, or -1
}

func newDeduplicator(known []span) *deduplicator {
	d := &deduplicator{spans: slices.Clone(known), remaining: make([]int, len(known)), current: -1}
	for i := range known {
		d.remaining[i] = known[i].Last
	}
	return d
}

// isNew reports whether a line has not been delivered yet. All lines after the last known line of a span are new
// regardless of their timestamps, because two writers in a container can be slightly out of order.
func (d *deduplicator) isNew(timestamp int64) bool {
	for i := range d.remaining {
		sp := d.spans[i]
		switch {
		case d.remaining[i] == 0 || timestamp < sp.From:
		case timestamp < sp.To:
			return false
		case timestamp == sp.To:
			d.remaining[i]--
			if d.remaining[i] == 0 {
				d.current = i
			}
			return false
		default:
			d.remaining[i] = 0
		}
	}

	return true
}

// record adds a forwarded line to the current span.
func (d *deduplicator) record(timestamp int64) {
	if d.current < 0 {
		d.spans = append(d.spans, span{From: timestamp, To: timestamp})
		d.current = len(d.spans) - 1
	}
	sp := &d.spans[d.current]
	if timestamp != sp.To {
		sp.To = timestamp
		sp.Last = 0
	}
	sp.Last++
}

// latestSpans returns the newest maxSpans spans, including the lines of this stream.
func (d *deduplicator) latestSpans() []span {
	known := slices.Clone(d.spans)
	slices.SortStableFunc(known, func(a, b span) int { return int(min(max(a.To-b.To, -1), 1)) })
	return known[max(0, len(known)-maxSpans):]
}

// lastEndBefore returns the latest span end that precedes before, or zero.
func lastEndBefore(spans []span, before int64) int64 {
	var last int64
	for _, s := range spans {
		if s.To < before {
			last = max(last, s.To)
		}
	}
	return last
}
