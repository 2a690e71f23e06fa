package console

import (
	"fmt"
	"strconv"

	"github.com/spf13/pflag"
)

// DryRunVar registers --dry-run. It also accepts kubectl's values; server and client are equivalent.
func DryRunVar(flags *pflag.FlagSet, dry *bool, usage string) {
	flags.Var((*dryRunValue)(dry), "dry-run", usage)
	flags.Lookup("dry-run").NoOptDefVal = "true"
}

type dryRunValue bool

// String implements pflag.Value.
func (d *dryRunValue) String() string { return strconv.FormatBool(bool(*d)) }

// Type returns "bool", so that help shows the flag without a value.
func (d *dryRunValue) Type() string { return "bool" }

// Set implements pflag.Value.
func (d *dryRunValue) Set(text string) error {
	switch text {
	case "server", "client":
		*d = true
	case "none":
		*d = false
	default:
		value, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%q must be true, false, server, client or none", text)
		}
		*d = dryRunValue(value)
	}

	return nil
}

// WaitVar registers --no-wait and its opposite, --wait, which is the default.
func WaitVar(flags *pflag.FlagSet, noWait *bool) {
	flags.BoolVar(noWait, "no-wait", false, "do not wait until everything works")
	flags.Var((*negatedBool)(noWait), "wait", "wait until everything works")
	flags.Lookup("wait").NoOptDefVal = "true"
}

// negatedBool is a flag value that stores the negation of its argument.
type negatedBool bool

// String implements pflag.Value.
func (i *negatedBool) String() string { return strconv.FormatBool(!bool(*i)) }

// Type returns "bool", so that help shows the flag without a value.
func (i *negatedBool) Type() string { return "bool" }

// Set implements pflag.Value.
func (i *negatedBool) Set(text string) error {
	value, err := strconv.ParseBool(text)
	*i = negatedBool(!value)
	return err
}

// WaitFlags holds --wait and --no-wait of a command that starts work which continues without it.
type WaitFlags struct{ wait, noWait bool }

// AddFlags registers both flags. condition completes the help text "wait and show the progress, until".
func (w *WaitFlags) AddFlags(flags *pflag.FlagSet, condition string) {
	flags.BoolVar(&w.wait, "wait", true, "wait and show the progress, until "+condition)
	flags.BoolVar(&w.noWait, "no-wait", false, "return without waiting; the operation continues in the cluster")
}

// Enabled reports whether the command should wait.
func (w WaitFlags) Enabled() bool { return w.wait && !w.noWait }
