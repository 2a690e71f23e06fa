package console

import (
	"fmt"
	"strconv"

	"github.com/spf13/pflag"
)

// DryRunVar adds --dry-run, which also takes the words that kubectl has for it. Every dry run asks the API server and changes nothing.
func DryRunVar(flags *pflag.FlagSet, dry *bool, usage string) {
	flags.Var((*dryRun)(dry), "dry-run", usage)
	flags.Lookup("dry-run").NoOptDefVal = "true"
}

type dryRun bool

// String is the value as a user gives it.
func (d *dryRun) String() string { return strconv.FormatBool(bool(*d)) }

// Type has help show it as a flag without a value.
func (d *dryRun) Type() string { return "bool" }

// Set reads a value.
func (d *dryRun) Set(text string) error {
	switch text {
	case "server", "client":
		*d = true
	case "none":
		*d = false
	default:
		yes, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%q is none of true, false, server, client and none", text)
		}
		*d = dryRun(yes)
	}
	return nil
}

// WaitVar adds --wait, which is how it is anyway, and --no-wait.
func WaitVar(flags *pflag.FlagSet, noWait *bool) {
	flags.BoolVar(noWait, "no-wait", false, "do not wait until everything works")
	flags.Var((*inverse)(noWait), "wait", "wait until everything works")
	flags.Lookup("wait").NoOptDefVal = "true"
}

// inverse is a flag that says the opposite of another.
type inverse bool

// String is the value as a user gives it.
func (i *inverse) String() string { return strconv.FormatBool(!bool(*i)) }

// Type has help show it as a flag without a value.
func (i *inverse) Type() string { return "bool" }

// Set reads a value.
func (i *inverse) Set(text string) error {
	yes, err := strconv.ParseBool(text)
	*i = inverse(!yes)
	return err
}

// WaitFlags holds --wait and --no-wait of a command that starts work which continues without it.
type WaitFlags struct{ wait, noWait bool }

// AddFlags registers both flags. condition completes the help text "wait and show the progress, until".
func (w *WaitFlags) AddFlags(flags *pflag.FlagSet, condition string) {
	flags.BoolVar(&w.wait, "wait", true, "wait and show the progress, until "+condition)
	flags.BoolVar(&w.noWait, "no-wait", false, "do not wait until it ends; it continues by itself")
}

// Enabled reports whether the command should wait.
func (w WaitFlags) Enabled() bool { return w.wait && !w.noWait }
