//go:build linux

package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"golang.org/x/term"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
)

// printer prints the demo's progress. It uses color only on a terminal.
type printer struct {
	w         io.Writer
	color     bool
	start     time.Time
	step      int
	stepStart time.Time
}

func newPrinter(w *os.File) *printer {
	color := term.IsTerminal(int(w.Fd())) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return &printer{w: w, color: color, start: time.Now()}
}

func (s *printer) colorize(code, text string) string {
	if !s.color {
		return text
	}
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

func (s *printer) green(text string) string { return s.colorize("32", text) }
func (s *printer) red(text string) string   { return s.colorize("31", text) }
func (s *printer) bold(text string) string  { return s.colorize("1", text) }
func (s *printer) dim(text string) string   { return s.colorize("2", text) }

func (s *printer) elapsed() time.Duration { return time.Since(s.start) }

func (s *printer) line(format string, args ...any) { fmt.Fprintf(s.w, format+"\n", args...) }

// heading starts a step by printing its title and description.
func (s *printer) heading(title, description string) {
	s.step++
	s.stepStart = time.Now()
	s.line("\n%s", s.bold(fmt.Sprintf("%d. %s", s.step, title)))
	for line := range strings.Lines(description) {
		s.line("   %s", strings.TrimRight(line, "\n"))
	}
}

// ok prints a verified outcome and the time since the step started.
func (s *printer) ok(format string, args ...any) {
	s.line("   %s %s %s", s.green("✓"), fmt.Sprintf(format, args...), s.dim("("+formatDuration(time.Since(s.stepStart))+")"))
}

func (s *printer) failed(err error) {
	s.line("\n   %s %s", s.red("✗"), err)
}

// command prints a command line.
func (s *printer) command(argv []string) {
	words := slices.Clone(argv)
	for i, word := range words {
		if strings.HasPrefix(word, "{") {
			words[i] = "'" + word + "'" // JSON
		} else if strings.Contains(word, " ") {
			words[i] = strconv.Quote(word)
		}
	}
	s.line("   %s", s.bold("$ "+strings.Join(words, " ")))
}

// table prints rows of tab-separated cells as aligned columns.
func (s *printer) table(rows []string) {
	w := tabwriter.NewWriter(s.w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintf(w, "   %s\n", row)
	}
	_ = w.Flush() // there is nowhere to report an output error
}

// output returns a writer that prints a command's output dimmed and indented. Close it to flush the last line.
func (s *printer) output() *lineWriter {
	return &lineWriter{onLine: func(line string) { s.line("   %s", s.dim("│ "+line)) }}
}

// lineWriter calls onLine for each line written to it. It is safe for concurrent use.
type lineWriter struct {
	onLine func(string)

	mu      sync.Mutex // guards partial
	partial []byte
}

func (l *lineWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.partial = append(l.partial, p...)
	for {
		line, rest, ok := bytes.Cut(l.partial, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		l.onLine(string(line))
		l.partial = bytes.Clone(rest)
	}
}

func (l *lineWriter) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.partial) > 0 {
		l.onLine(string(l.partial))
	}
	l.partial = nil
}

func formatDuration(d time.Duration) string { return compile.FormatDuration(d) }
