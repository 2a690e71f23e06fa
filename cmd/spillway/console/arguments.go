package console

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// commandNames returns the sorted names of cmd's subcommands.
func commandNames(cmd *cobra.Command) []string {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "help" && sub.Name() != "completion" {
			names = append(names, sub.Name())
		}
	}
	return names
}

// NoArguments is a cobra.PositionalArgs that rejects all arguments.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.HasSubCommands() {
		return Usagef(fmt.Sprintf("Use one of: %s.", strings.Join(commandNames(cmd), ", ")), "there is no command %q", args[0])
	}
	return Usagef("See its flags, such as --context for a cluster: "+cmd.CommandPath()+" --help", "%s takes no argument, but got %q", cmd.Name(), args[0])
}

// NoArgumentsUnlike is NoArguments for a command that affects all of Spillway, and is easily confused with another that
// takes a name. purpose says what that other command is for.
func NoArgumentsUnlike(other, purpose string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return Usagef(fmt.Sprintf("To %s, use: spillway %s NAME", purpose, other),
			"%s is for the installation of Spillway and takes no argument, but got %q", cmd.Name(), args[0])
	}
}

// AtMostOneName is a cobra.PositionalArgs that accepts at most one Peering name.
func AtMostOneName(cmd *cobra.Command, args []string) error {
	if len(args) <= 1 {
		return nil
	}
	return Usagef("Name one Peering at a time.", "%s takes at most one name, but got %d", cmd.Name(), len(args))
}
