// Package console is how the commands talk: steps while they work, errors that say what to do, results for people and for machines.
//
// It knows no cluster and nothing of what a command is for. A command begins with NewSteps and ends with Finish or FinishChange.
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

// Terminal is where a command writes: out for what it was asked for, err for errors (and, with -o json or yaml, for
// the steps on the way there).
type Terminal struct {
	Out, Err io.Writer
}

// Output is a writer that escapes terminal control characters.
type Output struct {
	io.Writer
	Used  bool // something was written
	Exact bool // the output is machine-readable and is not escaped
}

func (o *Output) Write(p []byte) (int, error) {
	o.Used = o.Used || len(p) > 0
	if o.Exact {
		return o.Writer.Write(p)
	}
	_, err := o.Writer.Write([]byte(printable(string(p))))
	return len(p), err
}

// CheckFormat refuses a value of --output that is not among known.
func CheckFormat(format string, known ...string) error {
	if format == "" || slices.Contains(known, format) {
		return nil
	}
	return Usagef("Use "+strings.Join(known, ", ")+".", "--output %q is not known", format)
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

// Style writes with colours on terminals, plainly elsewhere.
type Style struct {
	TTY bool
	fd  int // of the terminal
}

// StyleFor is the style that fits w.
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

// fit cuts what is to be taken back again: of what fills more than one line of a terminal only the last can be.
func (s Style) fit(text string) string {
	width, _, err := term.GetSize(s.fd)
	if err != nil {
		return text
	}
	return cut(text, width-1)
}

func (s Style) paint(code, text string) string {
	if !s.TTY || os.Getenv("NO_COLOR") != "" {
		return text
	}
	return control("\x1b["+code+"m") + text + control("\x1b[0m")
}

func (s Style) Good(text string) string { return s.paint("32", text) }
func (s Style) Bad(text string) string  { return s.paint("31", text) }
func (s Style) Warn(text string) string { return s.paint("33", text) }
func (s Style) Dim(text string) string  { return s.paint("2", text) }

// Step is one thing that a command did, or could not do.
type Step struct {
	Name    string  `json:"name"`
	OK      bool    `json:"ok"`
	Result  string  `json:"result,omitempty"`
	Seconds float64 `json:"seconds"`

	warning bool
}

// Steps shows what a command does while it does it, and remembers it. Not safe for concurrent use.
type Steps struct {
	W       io.Writer
	Style   Style
	Done    []Step
	started time.Time // of the command
	last    time.Time // end of the step before
	shown   time.Time // of the last progress line
	told    string    // by it
	Changed bool      // something was written to a cluster
	pending []string  // notes for below the current step
}

// NewSteps shows steps on stdout, or on stderr when stdout is for a machine.
func NewSteps(t Terminal, format string) *Steps {
	w := t.Out
	if format == FormatJSON || format == FormatYAML {
		w = t.Err
	}
	now := time.Now()
	return &Steps{W: w, Style: StyleFor(w), started: now, last: now}
}

// Headline writes a line that is no step.
func (s *Steps) Headline(format string, args ...any) {
	s.Clear()
	fmt.Fprintf(s.W, format+"\n", args...)
}

// Run does one step. Its name is a claim ("both API servers answer"), the result says more ("created").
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

func (s *Steps) OK(name, result string) { s.end(Step{Name: name, OK: true, Result: result}) }

func (s *Steps) Failed(name string) { s.end(Step{Name: name}) }

// Warned is OK for a step that found something to know.
func (s *Steps) Warned(name, result string) {
	s.end(Step{Name: name, OK: true, Result: result, warning: true})
}

func (s *Steps) end(done Step) {
	now := time.Now()
	took := now.Sub(s.last)
	s.last, s.shown, s.told = now, now, "" // a step that is over at once needs no word on how far it is
	done.Seconds = Seconds(took)
	s.Done = append(s.Done, done)
	mark := s.Style.Good("✓")
	switch {
	case !done.OK:
		mark = s.Style.Bad("✗")
	case done.warning:
		mark = s.Style.Warn("!")
	}
	s.Clear()
	if done.Result != "" {
		done.Result += " "
	}
	fmt.Fprintf(s.W, "%s %-42s %s%s\n", mark, done.Name, done.Result, s.Style.Dim("("+ShortDuration(took)+")"))
	for _, text := range s.pending {
		s.Note("%s", text)
	}
	s.pending = nil
}

// Below says something beside the current step, when that has ended.
func (s *Steps) Below(format string, args ...any) {
	s.pending = append(s.pending, fmt.Sprintf(format, args...))
}

// Note says something beside the steps.
func (s *Steps) Note(format string, args ...any) {
	s.Clear()
	fmt.Fprintf(s.W, "  "+format+"\n", args...)
}

// Current shows on a terminal what is being done right now.
func (s *Steps) Current(text string) {
	if s.Style.TTY {
		s.Clear()
		fmt.Fprint(s.W, s.Style.Dim(s.Style.fit("… "+text)))
	}
}

// stillEvery is how often a line of progress is repeated outside a terminal while nothing changes.
const stillEvery = 15 * time.Second

// Progress shows how far the current step is: always on a terminal, elsewhere what is new at most once a second, and the same again seldom.
func (s *Steps) Progress(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if s.Style.TTY {
		s.Current(text)
		return
	}
	now := time.Now()
	if gap := now.Sub(s.shown); gap < time.Second || text == s.told && gap < stillEvery {
		return
	}
	s.shown, s.told = now, text
	fmt.Fprintf(s.W, "… %s\n", text)
}

// Clear removes the line of current or progress.
func (s *Steps) Clear() {
	if s.Style.TTY {
		fmt.Fprint(s.W, control("\r\x1b[K"))
	}
}

// Took is the time since the command began.
func (s *Steps) Took() time.Duration { return time.Since(s.started) }

// whatChanged ends an error's text: people must know in which state it left their clusters.
func (s *Steps) whatChanged() string {
	if s.Changed {
		return "What is done so far stays; the same command continues from there."
	}
	return "Nothing was changed."
}

// Stage is progress for what goes on in phases: off a terminal, each new one is told at once.
func (s *Steps) Stage(turned bool, text string) {
	if turned {
		s.shown = time.Time{}
	}
	s.Progress("%s", text)
}

// Results of a write.
const (
	Created   = "created"
	Updated   = "updated"
	Unchanged = "unchanged"
)

// Verdict is the result of a write to something that did or did not exist.
func Verdict(existed bool) string {
	if existed {
		return Updated
	}
	return Created
}
