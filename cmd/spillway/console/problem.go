package console

import (
	"fmt"
	"strings"
)

// Problem is a user-facing error: what is wrong, and what to do about it.
type Problem struct {
	What    string
	Do      string
	isUsage bool  // whether the command line is invalid
	Cause   error // may be nil
}

// Error returns the message followed by the action.
func (p *Problem) Error() string {
	switch {
	case p.Do == "":
		return Sentence(p.What)
	case strings.Contains(p.What, "\n"): // a multi-line list
		return p.What + "\n" + Sentence(p.Do)
	}
	return Sentence(p.What) + " " + Sentence(p.Do)
}

func (p *Problem) Unwrap() error { return p.Cause }

// Problemf returns a Problem with the given action and formatted message.
func Problemf(action, format string, args ...any) *Problem {
	return &Problem{What: fmt.Sprintf(format, args...), Do: action}
}

// Usagef is Problemf for an invalid command line.
func Usagef(action, format string, args ...any) *Problem {
	return &Problem{What: fmt.Sprintf(format, args...), Do: action, isUsage: true}
}
