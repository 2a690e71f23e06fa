package console

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// IsInteractive reports whether Confirm asks.
func IsInteractive() bool { return term.IsTerminal(int(os.Stdin.Fd())) }

// RequireConfirmation returns an error if the user does not Confirm.
func RequireConfirmation(ctx context.Context, t Terminal, s *Steps, question string) error {
	if Confirm(ctx, t, s, question) {
		return nil
	}
	return Problemf("Answer y, or give --yes.", "not confirmed")
}

// Confirm asks a question if stdin is a terminal, even if the output is redirected, and reports whether the answer is
// yes. Without a terminal it returns true.
func Confirm(ctx context.Context, t Terminal, s *Steps, question string) bool {
	if !IsInteractive() {
		return true
	}

	s.Clear()
	fmt.Fprintf(t.Err, "%s [y/N] ", question)
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // a read error counts as no
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()

	select {
	case <-ctx.Done(): // Ctrl-C does not interrupt the read
		return false
	case answer := <-answers:
		return answer == "y" || answer == "yes"
	}
}
