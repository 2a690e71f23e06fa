package usage

import (
	"bytes"
	"fmt"
	"io"

	"github.com/spillway-dev/spillway/internal/runtime/exposition"
)

// blockSize is the increment by which a page grows. A single buffer that doubled would be copied repeatedly and end up
// half empty.
const blockSize = 32 << 10

// page holds the lines of one kubelet's metrics that belong to selected namespaces, unmodified and in their original
// order.
type page struct {
	blocks     [][]byte // whole lines, including their newlines
	families   []family
	namespaces []string // indexed by span.namespace
}

// family is a metric family of a page.
type family struct {
	name               string
	helpLine, typeLine []byte // the HELP and TYPE lines
	metricType         string // the value of the TYPE line
	spans              []span
}

// span is a run of lines of one namespace: blocks[block][from:to].
type span struct{ block, from, to, namespace uint32 }

func (p *page) lines(s span) []byte { return p.blocks[s.block][s.from:s.to] }

// pageBuilder builds a page from the Prometheus text format (0.0.4).
type pageBuilder struct {
	page
	wanted      map[string]uint32 // namespace to index in page.namespaces
	familyIndex map[string]int    // family name to index in page.families
	current     int               // index of the last line's family, or -1
	keptBytes   int
}

// readPage keeps the samples whose namespace label is in wanted. Malformed lines are dropped, because a tenant must
// never see a line that might belong to another.
func readPage(in io.Reader, wanted map[string]bool) (*page, error) {
	r := &pageBuilder{wanted: make(map[string]uint32, len(wanted)), familyIndex: map[string]int{}, current: -1}
	for name := range wanted {
		r.wanted[name] = uint32(len(r.namespaces))
		r.namespaces = append(r.namespaces, name)
	}

	lines := exposition.Lines(in)
	for lines.Scan() {
		if line := lines.Bytes(); len(line) > 0 && line[0] == '#' {
			r.addComment(line)
		} else if len(line) > 0 {
			r.addSample(line)
		}
		if r.keptBytes > maxPageBytes {
			return nil, fmt.Errorf("more than %d MiB of metrics for tenant pods", maxPageBytes>>20)
		}
	}

	if err := lines.Err(); err != nil {
		return nil, err
	}
	return &r.page, nil
}

// addComment records HELP and TYPE lines and ignores other comments.
func (r *pageBuilder) addComment(line []byte) {
	h, ok := exposition.ParseMetadata(line)
	if !ok {
		return
	}
	if len(h.Family) == 0 {
		r.current = -1
		return
	}

	r.selectFamily(h.Family)
	f := &r.families[r.current]
	switch {
	case len(f.spans) > 0: // ignored after the family's first sample
	case h.IsType && f.typeLine == nil:
		f.typeLine = withNewline(line)
		f.metricType = string(h.Text)
	case !h.IsType && f.helpLine == nil:
		f.helpLine = withNewline(line)
	}
}

func withNewline(line []byte) []byte {
	return append(append(make([]byte, 0, len(line)+1), line...), '\n')
}

// selectFamily makes the named family current, and adds it if it is new.
func (r *pageBuilder) selectFamily(name []byte) {
	if r.current >= 0 && r.families[r.current].name == string(name) {
		return
	}
	i, ok := r.familyIndex[string(name)]
	if !ok {
		i = len(r.families)
		r.families = append(r.families, family{name: string(name)})
		r.familyIndex[r.families[i].name] = i
	}
	r.current = i
}

// addSample keeps a line if its namespace is wanted.
func (r *pageBuilder) addSample(line []byte) {
	name, namespace, ok := parseSample(line)
	if !ok {
		return
	}

	index, ok := r.wanted[string(namespace)]
	if !ok {
		return
	}
	if r.current < 0 || !exposition.InFamily(name, r.families[r.current].name, r.families[r.current].metricType) {
		r.selectFamily(name)
	}

	added := r.store(line)
	added.namespace = index
	f := &r.families[r.current]
	if n := len(f.spans); n > 0 && f.spans[n-1].adjoins(added) {
		f.spans[n-1].to = added.to
		return
	}
	f.spans = append(f.spans, added)
}

// store copies a line into the page.
func (r *pageBuilder) store(line []byte) span {
	last := len(r.blocks) - 1
	if last < 0 || cap(r.blocks[last])-len(r.blocks[last]) <= len(line) {
		r.blocks = append(r.blocks, make([]byte, 0, max(blockSize, len(line)+1)))
		last++
	}
	from := len(r.blocks[last])
	r.blocks[last] = append(append(r.blocks[last], line...), '\n')
	r.keptBytes += len(line) + 1
	return span{block: uint32(last), from: uint32(from), to: uint32(from + len(line) + 1)}
}

// adjoins reports whether next starts where s ends and has the same namespace.
func (s span) adjoins(next span) bool {
	return s.namespace == next.namespace && s.block == next.block && s.to == next.from
}

// parseSample returns the metric name and the raw namespace label of a sample. ok is false unless the line is a sample
// with exactly one such label. The value is not unescaped: namespace names need no escaping, so a value with a
// backslash matches none.
func parseSample(line []byte) (name, namespace []byte, ok bool) {
	name, labels, isSample := exposition.Sample(line)
	if !isSample {
		return nil, nil, false
	}

	for labels.Next() {
		if string(labels.Name()) == "namespace" {
			if ok {
				return nil, nil, false
			}
			namespace = labels.Value()
			ok = true
		}
	}

	value, complete := labels.Rest()
	return name, namespace, ok && complete && len(bytes.TrimSpace(value)) > 0
}
