package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

const commandsHeader = `<!-- make generate writes this page from the commands themselves. -->
# Commands

What ` + "`--help`" + ` says, on one page. [` + "`spillway`" + `](#spillway) is for people; [` + "`spillwayd`" +
	`](#spillwayd) is what the chart runs in a cluster.
Exit status: 0 when it went well, 1 when it failed, 2 when the command line was wrong.
`

// commandsPage generates the command reference by running the docs subcommand of both binaries.
func commandsPage(ctx context.Context) (string, error) {
	var b strings.Builder
	b.WriteString(commandsHeader)
	for _, program := range []string{"spillway", "spillwayd"} {
		text, err := exec.CommandContext(ctx, "go", "run", "./cmd/"+program, "docs").Output()
		if err != nil {
			return "", fmt.Errorf("list commands of %s: %w", program, err)
		}
		fmt.Fprintf(&b, "\n## %s\n\n%s", program, text)
	}
	return b.String(), nil
}
