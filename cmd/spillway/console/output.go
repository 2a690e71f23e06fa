// Package console writes the output of commands: progress steps, errors with a suggested action, and results as text,
// JSON or YAML.
//
// It does not access clusters. A command starts with NewSteps and ends with Finish or FinishChange.
package console

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"
	"sigs.k8s.io/yaml"
)

// Values of --output.
const (
	FormatJSON = "json"
	FormatYAML = "yaml"
	FormatWide = "wide"
)

// Terminal holds a command's streams. Out receives the result. Err receives errors and, with -o json or yaml, the
// progress steps.
type Terminal struct {
	In       io.Reader // for ReadInput
	Out, Err io.Writer
}

// Output is a writer that escapes terminal control characters.
type Output struct {
	io.Writer
	Written bool // whether anything was written
	Raw     bool // the output is machine-readable and is not escaped
}

func (o *Output) Write(p []byte) (int, error) {
	o.Written = o.Written || len(p) > 0
	if o.Raw {
		return o.Writer.Write(p)
	}
	_, err := o.Writer.Write([]byte(escape(string(p))))
	return len(p), err
}

// CheckFormat returns a usage error if the value of --output is neither empty nor in known.
func CheckFormat(format string, known ...string) error {
	if format == "" || slices.Contains(known, format) {
		return nil
	}
	return Usagef("Use "+strings.Join(known, ", ")+".", "--output %q is not supported", format)
}

// Print writes value as JSON or YAML.
func Print(w io.Writer, format string, value any) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("encode result: %w", err)
	}
	if format == FormatYAML {
		if data, err = yaml.JSONToYAML(data); err != nil {
			return fmt.Errorf("encode result: %w", err)
		}
	}

	_, err = fmt.Fprintln(w, strings.TrimRight(string(data), "\n"))
	return err
}

// Style colors text on terminals and leaves it plain elsewhere.
type Style struct {
	TTY bool
	fd  int // file descriptor of the terminal
}

// StyleFor returns the Style for w.
func StyleFor(w io.Writer) Style {
	if out, ok := w.(*Output); ok {
		w = out.Writer
	}
	file, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) || os.Getenv("TERM") == "dumb" {
		return Style{}
	}
	return Style{TTY: true, fd: int(file.Fd())}
}

// fit truncates text to the terminal's width, because Clear can erase only one line.
func (s Style) fit(text string) string {
	width, _, err := term.GetSize(s.fd)
	if err != nil {
		return text
	}
	return truncate(text, width-1)
}

func (s Style) paint(code, text string) string {
	if !s.TTY || os.Getenv("NO_COLOR") != "" {
		return text
	}
	return trustedControl("\x1b["+code+"m") + text + trustedControl("\x1b[0m")
}

func (s Style) Good(text string) string { return s.paint("32", text) }
func (s Style) Bad(text string) string  { return s.paint("31", text) }
func (s Style) Warn(text string) string { return s.paint("33", text) }
func (s Style) Dim(text string) string  { return s.paint("2", text) }

// Step is the outcome of one step of a command.
type Step struct {
	Name    string  `json:"name"`
	OK      bool    `json:"ok"`
	Result  string  `json:"result,omitempty"`
	Seconds float64 `json:"seconds"`

	warning bool
}

// Steps prints and records the steps of a command. It is not safe for concurrent use.
type Steps struct {
	W                io.Writer
	Style            Style
	Done             []Step
	started          time.Time // start of the command
	lastStepEnd      time.Time // end of the previous step
	lastProgressTime time.Time // time of the last progress line
	lastProgress     string    // text of the last progress line
	Changed          bool      // whether the command has written to a cluster
	pendingNotes     []string  // notes to print after the current step
}

// NewSteps returns Steps that print to stdout, or to stderr if format is JSON or YAML.
func NewSteps(t Terminal, format string) *Steps {
	w := t.Out
	if format == FormatJSON || format == FormatYAML {
		w = t.Err
	}
	now := time.Now()
	return &Steps{W: w, Style: StyleFor(w), started: now, lastStepEnd: now}
}

// Headline prints an unindented line that is not a step.
func (s *Steps) Headline(format string, args ...any) {
	s.Clear()
	fmt.Fprintf(s.W, format+"\n", args...)
}

// Run runs and records one step. name states the goal ("both API servers answer"); the result adds detail ("created").
func (s *Steps) Run(name string, do func() (result string, err error)) error {
	s.Current(name)
	result, err := do()
	if err != nil {
		s.Failed(name)
		return err
	}
	s.OK(name, result)
	return nil
}

// OK records a step that succeeded.
func (s *Steps) OK(name, result string) { s.record(Step{Name: name, OK: true, Result: result}) }

// Failed records a step that failed.
func (s *Steps) Failed(name string) { s.record(Step{Name: name}) }

// Warned records a step that succeeded with a warning.
func (s *Steps) Warned(name, result string) {
	s.record(Step{Name: name, OK: true, Result: result, warning: true})
}

func (s *Steps) record(step Step) {
	now := time.Now()
	elapsed := now.Sub(s.lastStepEnd)

	// suppresses progress lines for steps that take under a second
	s.lastStepEnd = now
	s.lastProgressTime = now
	s.lastProgress = ""
	step.Seconds = Seconds(elapsed)
	s.Done = append(s.Done, step)

	mark := s.Style.Good("✓")
	switch {
	case !step.OK:
		mark = s.Style.Bad("✗")
	case step.warning:
		mark = s.Style.Warn("!")
	}

	s.Clear()
	if step.Result != "" {
		step.Result += " "
	}

	fmt.Fprintf(s.W, "%s %-42s %s%s\n", mark, step.Name, step.Result, s.Style.Dim("("+ShortDuration(elapsed)+")"))
	for _, text := range s.pendingNotes {
		s.Note("%s", text)
	}
	s.pendingNotes = nil
}

// DeferNote prints a note after the current step has finished.
func (s *Steps) DeferNote(format string, args ...any) {
	s.pendingNotes = append(s.pendingNotes, fmt.Sprintf(format, args...))
}

// Note prints an indented line between steps.
func (s *Steps) Note(format string, args ...any) {
	s.Clear()
	fmt.Fprintf(s.W, "  "+format+"\n", args...)
}

// Current shows text as the transient status line. It does nothing without a terminal.
func (s *Steps) Current(text string) {
	if s.Style.TTY {
		s.Clear()
		fmt.Fprint(s.W, s.Style.Dim(s.Style.fit("… "+text)))
	}
}

// progressRepeatInterval is how often an unchanged progress line is repeated without a terminal.
const progressRepeatInterval = 15 * time.Second

// Progress reports the progress of the current step. Without a terminal it prints at most one line per second, and an
// unchanged line only every progressRepeatInterval.
func (s *Steps) Progress(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if s.Style.TTY {
		s.Current(text)
		return
	}

	now := time.Now()
	if gap := now.Sub(s.lastProgressTime); gap < time.Second || (text == s.lastProgress && gap < progressRepeatInterval) {
		return
	}

	s.lastProgressTime = now
	s.lastProgress = text
	fmt.Fprintf(s.W, "… %s\n", text)
}

// Clear erases the transient status line.
func (s *Steps) Clear() {
	if s.Style.TTY {
		fmt.Fprint(s.W, trustedControl("\r\x1b[K"))
	}
}

// Elapsed returns the time since the command started.
func (s *Steps) Elapsed() time.Duration { return time.Since(s.started) }

// changeSummary tells the user in which state a failed command left the clusters.
func (s *Steps) changeSummary() string {
	if s.Changed {
		return "The changes so far are kept; run the same command again to continue."
	}
	return "Nothing was changed."
}

// PhaseProgress is like Progress, but bypasses the rate limit when a new phase starts.
func (s *Steps) PhaseProgress(newPhase bool, text string) {
	if newPhase {
		s.lastProgressTime = time.Time{}
	}
	s.Progress("%s", text)
}

// Results of a write.
const (
	Created   = "created"
	Updated   = "updated"
	Unchanged = "unchanged"
)

// WriteResult returns Updated if the object existed before the write, and Created otherwise.
func WriteResult(existed bool) string {
	if existed {
		return Updated
	}
	return Created
}
