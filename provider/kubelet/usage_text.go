package kubelet

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/internal/runtime/exposition"
)

// maxIndexBytes bounds the text that a metricIndex retains, because its offsets have 32 bits.
const maxIndexBytes = 1 << 31

// podName is a pod's namespace and name.
type podName struct{ namespace, name string }

// metricIndex is one scrape in the Prometheus text format, indexed by pod, so that a node's samples are found without a
// scan. Label blocks are interned: cAdvisor repeats a container's labels for each metric, and they make up most of the
// text. A metricIndex is immutable once parsed.
type metricIndex struct {
	families    []metricFamily
	sampleNames []sampleName
	lines       []sampleLine
	blocks      []labelBlock
	tails       []byte // the concatenated text after each label block
	pods        map[podName]int32
	podLines    []lineList // by pod index
	malformed   int        // number of lines that could not be parsed
}

// metricFamily holds a family's HELP and TYPE lines as scraped, including newlines. rank is its position when sorted by
// name.
type metricFamily struct {
	name               string
	helpLine, typeLine string
	metricType         string
	rank               uint32
}

// sampleName is the metric name before a label block. A histogram family has several.
type sampleName struct {
	name   string
	family int32
	kind   metricKind
}

// sampleLine is a line that belongs to a pod. next is the index of the pod's next line, or -1.
type sampleLine struct {
	sample, block, next int32
	tail, tailEnd       uint32
}

// labelBlock is a set of labels as scraped, including the braces.
type labelBlock struct {
	text string
	pod  int32 // pod index, or -1
	last int32 // index of the latest line with this block, or -1
	// Offsets in text of the namespace label's value, and of the pod UID within the id label (0 if there is none).
	namespace, namespaceEnd, uid int32
}

// lineList holds the ends of a pod's linked list of lines.
type lineList struct{ first, last int32 }

// tail returns the text after the label block of line i: the value and an optional timestamp, each preceded by a space.
func (p *metricIndex) tail(i int32) []byte { return p.tails[p.lines[i].tail:p.lines[i].tailEnd] }

// firstLine returns the index of a pod's first line, or -1.
func (p *metricIndex) firstLine(pod podName) int32 {
	if index, ok := p.pods[pod]; ok {
		return p.podLines[index].first
	}
	return -1
}

// metricParser holds the state that is needed only while a metricIndex is built.
type metricParser struct {
	*metricIndex
	familyIndex   map[string]int32
	sampleIndex   map[string]int32
	blockIndex    map[string]int32
	currentFamily int32 // of the latest HELP or TYPE line, or -1
}

// parseMetrics parses the text format that kubelets write (version 0.0.4). It drops lines without a pod. Malformed
// lines are only counted, so that new syntax in one line does not fail the scrape.
func parseMetrics(r io.Reader) (*metricIndex, error) {
	p := &metricParser{
		metricIndex: &metricIndex{pods: map[podName]int32{}},
		familyIndex: map[string]int32{}, sampleIndex: map[string]int32{}, blockIndex: map[string]int32{}, currentFamily: -1,
	}
	lines := exposition.Lines(r)
	for lines.Scan() {
		if !p.parseLine(lines.Bytes()) {
			p.malformed++
		}
		if len(p.tails) > maxIndexBytes {
			return nil, fmt.Errorf("more than %d bytes of samples", maxIndexBytes)
		}
	}

	if err := lines.Err(); err != nil {
		return nil, err
	}

	p.rankFamilies()
	return p.metricIndex, nil
}

// parseLine returns false if the line is malformed.
func (p *metricParser) parseLine(text []byte) bool {
	if len(text) == 0 {
		return true
	}
	if text[0] == '#' {
		p.parseComment(text)
		return true
	}

	open := bytes.IndexByte(text, '{')
	if open < 0 {
		return true // no labels, so no pod
	}

	end := exposition.BlockEnd(text[open:])
	if open == 0 || end < 0 {
		return false
	}

	end += open
	index, ok := p.internBlock(text[open:end])
	if !ok {
		return false
	}
	if p.blocks[index].pod < 0 {
		return true
	}
	if sample := p.internSampleName(text[:open]); p.sampleNames[sample].kind != metricNode {
		p.addLine(sample, index, text[end:])
	}

	return true
}

// addLine appends a line to its pod's list. Of a duplicate series it keeps the newest sample: a recreated pod may be
// reported by two nodes.
func (p *metricParser) addLine(sample, index int32, tail []byte) {
	b := &p.blocks[index]
	if b.last >= 0 && p.lines[b.last].sample == sample {
		if isNewer(tail, p.tail(b.last)) {
			p.lines[b.last].tail, p.lines[b.last].tailEnd = p.storeTail(tail)
		}
		return
	}

	lineIndex := int32(len(p.lines))
	l := sampleLine{sample: sample, block: index, next: -1}
	l.tail, l.tailEnd = p.storeTail(tail)
	p.lines = append(p.lines, l)
	c := &p.podLines[b.pod]
	if c.first < 0 {
		c.first = lineIndex
	} else {
		p.lines[c.last].next = lineIndex
	}

	c.last = lineIndex
	b.last = lineIndex
}

// storeTail stores a tail and returns its offsets.
func (p *metricParser) storeTail(tail []byte) (from, to uint32) {
	from = uint32(len(p.tails))
	p.tails = append(p.tails, tail...)
	return from, uint32(len(p.tails))
}

// isNewer compares two tails of a series by timestamp, and then by value, which orders start-time metrics.
func isNewer(one, other []byte) bool {
	value, millis, ok := parseValue(one)
	otherValue, otherMillis, otherOK := parseValue(other)
	if !ok || !otherOK {
		return ok
	}
	return millis > otherMillis || (millis == otherMillis && value > otherValue)
}

// parseComment handles a HELP or TYPE line. The first of each per family wins.
func (p *metricParser) parseComment(text []byte) {
	h, ok := exposition.ParseMetadata(text)
	if !ok {
		return
	}

	p.currentFamily = -1
	if len(h.Family) == 0 {
		return
	}

	p.currentFamily = p.internFamily(string(h.Family))
	f := &p.families[p.currentFamily]
	switch {
	case !h.IsType && f.helpLine == "":
		f.helpLine = string(text) + "\n"
	case h.IsType && f.typeLine == "":
		f.typeLine = string(text) + "\n"
		f.metricType = string(h.Text)
	}
}

func (p *metricParser) internFamily(name string) int32 {
	index, ok := p.familyIndex[name]
	if !ok {
		index = int32(len(p.families))
		p.families = append(p.families, metricFamily{name: name})
		p.familyIndex[name] = index
	}
	return index
}

// internSampleName returns the index of a sample name, and adds it if it is new.
func (p *metricParser) internSampleName(name []byte) int32 {
	if index, ok := p.sampleIndex[string(name)]; ok {
		return index
	}

	s := sampleName{name: string(name), kind: metricKindOf(string(name)), family: p.currentFamily}
	if s.family < 0 || !exposition.InFamily(name, p.families[s.family].name, p.families[s.family].metricType) {
		s.family = p.internFamily(s.name)
	}

	index := int32(len(p.sampleNames))
	p.sampleNames = append(p.sampleNames, s)
	p.sampleIndex[s.name] = index
	return index
}

// internBlock returns the index of a label block, and adds it if it is new. It returns false if the block is malformed.
func (p *metricParser) internBlock(text []byte) (int32, bool) {
	if index, ok := p.blockIndex[string(text)]; ok {
		return index, true
	}

	b, pod, ok := parseLabelBlock(string(text))
	if !ok {
		return 0, false
	}

	b.pod = -1
	b.last = -1
	if pod.namespace != "" && pod.name != "" {
		b.pod = p.internPod(pod)
	}

	index := int32(len(p.blocks))
	p.blocks = append(p.blocks, b)
	p.blockIndex[b.text] = index
	return index, true
}

func (p *metricParser) internPod(pod podName) int32 {
	index, ok := p.pods[pod]
	if !ok {
		index = int32(len(p.podLines))
		p.podLines = append(p.podLines, lineList{first: -1})
		p.pods[pod] = index
	}
	return index
}

// rankFamilies orders the families by name, as a Prometheus registry does.
func (p *metricParser) rankFamilies() {
	order := make([]int, len(p.families))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return strings.Compare(p.families[a].name, p.families[b].name) })
	for rank, i := range order {
		p.families[i].rank = uint32(rank)
	}
}
