package console

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// Failure marks a runtime error of a command. All other errors are usage errors.
type Failure struct{ error }

func (f *Failure) Unwrap() error { return f.error }

// AsFailure wraps err in a Failure, unless it is nil or a usage error.
func AsFailure(err error) error {
	var p *Problem
	if err == nil || (errors.As(err, &p) && p.isUsage) {
		return err
	}
	return &Failure{err}
}

// commandResult is the object that a command prints with -o json or yaml.
type commandResult interface {
	// Ended records the steps and the error of the command. failure is nil on success.
	Ended(s *Steps, failure *JSONError)
}

// Outcome has the fields that the results of commands with steps share. A result embeds it last.
type Outcome struct {
	OK      bool       `json:"ok"`
	Changed bool       `json:"changed"` // something was written to a cluster
	Steps   []Step     `json:"steps"`
	Error   *JSONError `json:"error,omitempty"`
	Seconds float64    `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (o *Outcome) Ended(s *Steps, failure *JSONError) {
	*o = Outcome{OK: failure == nil, Changed: s.Changed, Steps: append([]Step{}, s.Done...), Error: failure, Seconds: Seconds(s.Elapsed())}
}

// ResultVar adds the flag --output of a command with steps.
func ResultVar(flags *pflag.FlagSet, format *string) {
	flags.StringVarP(format, "output", "o", "", "print one object at the end, as json or yaml (progress goes to stderr)")
}

// CheckRunFlags validates --timeout and --output of a command with steps.
func CheckRunFlags(timeout time.Duration, format string) error {
	return cmp.Or(CheckTimeout(timeout), CheckFormat(format, FormatJSON, FormatYAML))
}

// CheckTimeout validates --timeout.
func CheckTimeout(timeout time.Duration) error {
	if timeout <= 0 {
		return Usagef("Use a duration like 60s or 5m.", "--timeout %s must be positive", timeout)
	}
	return nil
}

// JSONError is the form of an error in JSON and YAML output.
type JSONError struct {
	Message string `json:"message"`
	Action  string `json:"action,omitempty"`
}

// NewJSONError converts err to a JSONError.
func NewJSONError(err error) *JSONError {
	var p *Problem
	if errors.As(err, &p) {
		return &JSONError{Message: Sentence(p.Message), Action: Sentence(p.Action)}
	}
	return &JSONError{Message: Sentence(err.Error())}
}

// PrintFailure prints the error of a command that has printed no result. It uses the keys that all results share.
func PrintFailure(w io.Writer, format, command string, err error) error {
	return Print(w, format, struct {
		Command string     `json:"command"`
		OK      bool       `json:"ok"`
		Error   *JSONError `json:"error"`
	}{command, false, NewJSONError(err)})
}

// Finish completes result, prints it if format is set, and returns err as a Failure.
func Finish(t Terminal, s *Steps, format string, result commandResult, err error) error {
	s.Clear()
	var failure *JSONError
	if err != nil {
		failure = NewJSONError(err)
	}

	result.Ended(s, failure)
	if format != "" {
		if printErr := Print(t.Out, format, result); printErr != nil && err == nil {
			err = fmt.Errorf("print result: %w", printErr)
		}
	}
	return AsFailure(err)
}

// FinishChange is Finish for commands that change clusters in several steps. It appends to err whether anything was
// changed. A usage error is returned as it is, and no result is printed.
func FinishChange(t Terminal, s *Steps, format string, result commandResult, err error) error {
	var p *Problem
	switch {
	case err == nil:
		return Finish(t, s, format, result, nil)
	case errors.As(err, &p) && p.isUsage:
		return Finish(t, s, "", result, err)
	case p == nil:
		p = &Problem{Message: err.Error(), Cause: err}
	}

	_ = Finish(t, s, format, result, err) // returns err, which is wrapped below
	return AsFailure(&Problem{Message: p.Message, Action: strings.TrimSpace(Sentence(p.Action) + " " + s.changeSummary()), Cause: err})
}
