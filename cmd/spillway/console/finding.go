package console

import (
	"fmt"
	"strings"
)

// Levels of findings.
const (
	LevelOK      = "ok"
	LevelWarning = "warning" // the command continues
	LevelProblem = "problem" // the command stops before it creates anything
)

// Finding is the result of one preflight check.
type Finding struct {
	Check   string `json:"check"`
	Level   string `json:"level"`
	Message string `json:"what"`
	Action  string `json:"do,omitempty"`
}

// String returns the message followed by the action.
func (f Finding) String() string {
	return strings.TrimSpace(Sentence(f.Message) + " " + Sentence(f.Action))
}

// Pass returns a Finding with LevelOK.
func Pass(check, format string, args ...any) Finding {
	return Finding{check, LevelOK, fmt.Sprintf(format, args...), ""}
}

// Warn returns a Finding with LevelWarning.
func Warn(check, action, format string, args ...any) Finding {
	return Finding{check, LevelWarning, fmt.Sprintf(format, args...), action}
}

// Fail returns a Finding with LevelProblem.
func Fail(check, action, format string, args ...any) Finding {
	return Finding{check, LevelProblem, fmt.Sprintf(format, args...), action}
}
