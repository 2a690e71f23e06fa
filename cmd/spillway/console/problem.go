package console

import (
	"fmt"
	"strings"
)

// Problem is a user-facing error: what is wrong, and what to do about it.
type Problem struct {
	Message string
	Action  string
	isUsage bool  // whether the command line is invalid
	Cause   error // may be nil
}

// Error returns the message followed by the action.
func (p *Problem) Error() string {
	switch {
	case p.Action == "":
		return Sentence(p.Message)
	case strings.Contains(p.Message, "\n"): // a multi-line list
		return p.Message + "\n" + Sentence(p.Action)
	}
	return Sentence(p.Message) + " " + Sentence(p.Action)
}

func (p *Problem) Unwrap() error { return p.Cause }

// Problemf returns a Problem with the given action and formatted message.
func Problemf(action, format string, args ...any) *Problem {
	return &Problem{Message: fmt.Sprintf(format, args...), Action: action}
}

// Usagef is Problemf for an invalid command line.
func Usagef(action, format string, args ...any) *Problem {
	return &Problem{Message: fmt.Sprintf(format, args...), Action: action, isUsage: true}
}
