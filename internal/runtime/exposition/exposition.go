// Package exposition scans the Prometheus text format (0.0.4) without copying: metric names, label blocks, and HELP and
// TYPE lines. It is meant for code that filters and forwards lines. Use expfmt to parse values.
//
//	for lines := exposition.Lines(r); lines.Scan(); {
//		name, labels, ok := exposition.Sample(lines.Bytes())
//		for ok && labels.Next() {
//			use(name, labels.Name(), labels.Value())
//		}
//	}
package exposition

import (
	"bufio"
	"bytes"
	"io"
)

// maxLineBytes is generous: lines with many labels have about 1 KiB.
const maxLineBytes = 1 << 20

// Lines returns a line scanner that fails on a line over 1 MiB.
func Lines(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 0, 64<<10), maxLineBytes)
	return lines
}

// Metadata is a # HELP or # TYPE line.
type Metadata struct {
	Family []byte // empty for a quoted name, which is not supported
	IsType bool
	Text   []byte // the help text or the type
}

// ParseMetadata parses a # HELP or # TYPE line. It returns false for any other line.
func ParseMetadata(line []byte) (Metadata, bool) {
	if len(line) == 0 || line[0] != '#' {
		return Metadata{}, false
	}

	keyword, rest := cutWord(trimBlank(line[1:]))
	h := Metadata{IsType: string(keyword) == "TYPE"}
	if !h.IsType && string(keyword) != "HELP" {
		return Metadata{}, false
	}

	h.Family, rest = cutWord(trimBlank(rest))
	if len(h.Family) > 0 && h.Family[0] == '"' {
		h.Family = nil
	}

	h.Text = bytes.TrimSpace(rest)
	return h, true
}

// InFamily reports whether a sample name belongs to a metric family. Histograms and summaries have several sample
// names.
func InFamily(sample []byte, family, metricType string) bool {
	if len(sample) < len(family) || string(sample[:len(family)]) != family {
		return false
	}

	switch string(sample[len(family):]) {
	case "":
		return true
	case "_sum", "_count":
		return metricType == "histogram" || metricType == "summary"
	case "_bucket":
		return metricType == "histogram"
	}

	return false
}

// Sample returns the metric name and the labels of a sample line. ok is false if the line has no valid name or no label
// block.
func Sample(line []byte) (name []byte, labels Labels, ok bool) {
	line = trimBlank(line)
	open := bytes.IndexByte(line, '{')
	if open <= 0 {
		return nil, Labels{}, false
	}
	name = bytes.TrimRight(line[:open], " \t")
	return name, Block(line[open:]), isName(name)
}

// BlockEnd returns the offset after the closing brace of the label block that text starts with, or -1 if there is none.
// It ignores braces in quoted values.
func BlockEnd(text []byte) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '}':
			return i + 1
		case '"':
			end := quotedEnd(text, i)
			if end < 0 {
				return -1
			}
			i = end - 1
		}
	}

	return -1
}

// Labels iterates over the labels of a block in order.
type Labels struct {
	text     []byte // starts at the opening brace
	at       int    // scan offset; after the closing brace when done, or -1 on a syntax error
	done     bool
	name     []byte
	from, to int // bounds of the value
}

// Block returns an iterator for the label block that text starts with. More text may follow the block.
func Block(text []byte) Labels { return Labels{text: text, at: 1} }

// Next advances to the next label, and reports whether there is one.
func (l *Labels) Next() bool {
	if l.done {
		return false
	}

	l.skipBlank()
	if l.at < len(l.text) && l.text[l.at] == '}' {
		l.at = l.at + 1
		l.done = true
		return false
	}

	equals := bytes.IndexByte(l.text[l.at:], '=')
	if equals < 0 {
		return l.fail()
	}

	l.name = bytes.TrimRight(l.text[l.at:l.at+equals], " \t")
	l.at += equals + 1
	l.skipBlank()
	if !isName(l.name) || l.at >= len(l.text) || l.text[l.at] != '"' {
		return l.fail()
	}

	end := quotedEnd(l.text, l.at)
	if end < 0 {
		return l.fail()
	}

	l.from = l.at + 1
	l.to = end - 1
	l.at = end
	l.skipBlank()

	switch {
	case l.at < len(l.text) && l.text[l.at] == ',':
		l.at++
	case l.at == len(l.text) || l.text[l.at] != '}':
		return l.fail()
	}
	return true
}

// Name returns the name of the current label.
func (l *Labels) Name() []byte { return l.name }

// Value returns the value of the current label, still escaped.
func (l *Labels) Value() []byte { return l.text[l.from:l.to] }

// ValueOffsets returns the bounds of the current value in the block.
func (l *Labels) ValueOffsets() (from, to int) { return l.from, l.to }

// Rest returns the text after the block, once Next has returned false. It returns false if the block is malformed.
func (l *Labels) Rest() ([]byte, bool) {
	if !l.done || l.at < 0 {
		return nil, false
	}
	return l.text[l.at:], true
}

func (l *Labels) fail() bool {
	l.at = -1
	l.done = true
	return false
}

func (l *Labels) skipBlank() {
	for l.at < len(l.text) && (l.text[l.at] == ' ' || l.text[l.at] == '\t') {
		l.at++
	}
}

// quotedEnd returns the offset after the unescaped quote that closes the one at from, or -1 if there is none.
func quotedEnd(text []byte, from int) int {
	for at := from + 1; ; {
		next := bytes.IndexByte(text[at:], '"')
		if next < 0 {
			return -1
		}

		at += next
		slashes := 0
		for text[at-1-slashes] == '\\' {
			slashes++
		}

		at++
		if slashes%2 == 0 {
			return at
		}
	}
}

// isName reports whether text is a valid unquoted metric or label name.
func isName(text []byte) bool {
	for i, c := range text {
		alphabetic := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		letter := alphabetic || c == '_' || c == ':'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return len(text) > 0
}

// cutWord splits text at its first space or tab.
func cutWord(text []byte) (first, rest []byte) {
	if i := bytes.IndexAny(text, " \t"); i >= 0 {
		return text[:i], text[i:]
	}
	return text, nil
}

// trimBlank drops leading spaces and tabs.
func trimBlank(text []byte) []byte {
	for len(text) > 0 && (text[0] == ' ' || text[0] == '\t') {
		text = text[1:]
	}
	return text
}
