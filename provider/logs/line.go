package logs

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"time"
	"unicode/utf8"
)

// line is a container's log line, or a fragment of a long one.
type line struct {
	timestamp int64 // Unix nanoseconds
	text      string
	// partial is true if the line continues in the next fragment.
	partial bool
}

// lineScanner parses a kubelet's log stream, in which each line starts with a timestamp.
type lineScanner struct {
	in        *bufio.Reader
	buf       []byte
	timestamp int64 // of the last line; zero before the first
	// midLine is true if the last fragment did not end its line.
	midLine bool
}

func newLineScanner(r io.Reader) *lineScanner {
	return &lineScanner{in: bufio.NewReaderSize(r, readBufferSize)}
}

// errUnterminatedLine accompanies a last line that has no newline. Either the container wrote none, or the stream
// broke.
var errUnterminatedLine = errors.New("the last line has no newline")

// next returns the next line. It skips text before the first timestamp, which is either the rest of a line from before
// sinceTime or a message from the kubelet.
func (l *lineScanner) next() (line, error) {
	for {
		err := l.fill()
		atEOF := errors.Is(err, io.EOF)
		if len(l.buf) == 0 || (err != nil && !atEOF) {
			return line{}, err
		}

		text := l.consumeTimestamp()
		text, terminated := bytes.CutSuffix(text, []byte("\n"))
		l.midLine = !terminated && !atEOF
		if l.timestamp == 0 {
			if atEOF {
				return line{}, err
			}
			continue
		}

		out := line{timestamp: l.timestamp, text: strings.ToValidUTF8(string(text), "\uFFFD"), partial: l.midLine}
		if !terminated && atEOF {
			return out, errUnterminatedLine
		}
		return out, nil
	}
}

// consumeTimestamp records the timestamp at the start of buf, and returns the text after it. A later fragment of a long
// line, or a line without a timestamp, is returned whole and keeps the previous timestamp.
func (l *lineScanner) consumeTimestamp() []byte {
	if l.midLine {
		return l.buf
	}

	stamp, rest, ok := bytes.Cut(l.buf, []byte(" "))
	if !ok {
		return l.buf
	}
	parsed, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		return l.buf
	}

	l.timestamp = parsed.UnixNano()
	return rest
}

// fill reads a line, or the next fragment of a long one, into buf.
func (l *lineScanner) fill() error {
	l.buf = l.buf[:0]
	if cap(l.buf) > 4*readBufferSize {
		l.buf = nil // long lines are rare; release the memory
	}

	for len(l.buf) < maxLineSize {
		part, err := l.in.ReadSlice('\n')
		l.buf = append(l.buf, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}

	for !endsAtRuneBoundary(l.buf) {
		b, err := l.in.ReadByte()
		if err != nil {
			return err
		}
		l.buf = append(l.buf, b)
	}
	return nil
}

// endsAtRuneBoundary reports whether text does not end in the middle of a UTF-8 sequence.
func endsAtRuneBoundary(text []byte) bool {
	for i := len(text) - 1; i >= max(0, len(text)-utf8.UTFMax); i-- {
		if utf8.RuneStart(text[i]) {
			return utf8.FullRune(text[i:])
		}
	}
	return true
}

// hasBufferedLine reports whether a complete line is already buffered.
func (l *lineScanner) hasBufferedLine() bool {
	buffered, _ := l.in.Peek(l.in.Buffered()) // cannot fail
	return bytes.IndexByte(buffered, '\n') >= 0
}
