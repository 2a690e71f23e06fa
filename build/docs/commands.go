package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

const commandsHeader = `<!-- make generate writes this page from the commands themselves. -->
# Commands

The output of ` + "`--help`" + ` for all commands. [` + "`spillway`" + `](#spillway) is the CLI; [` + "`spillwayd`" +
	`](#spillwayd) runs in the cluster.
Exit status: 0 on success, 1 on failure, 2 on a usage error.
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
