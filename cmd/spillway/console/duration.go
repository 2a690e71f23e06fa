package console

import (
	"regexp"
	"strconv"
	"time"

	"github.com/spf13/pflag"
)

var leadingDays = regexp.MustCompile(`^(\d+(?:\.\d+)?)d`)

// ParseDuration is time.ParseDuration, and also accepts days of 24 hours, as in 7d or 1d12h.
func ParseDuration(text string) (time.Duration, error) {
	if match := leadingDays.FindStringSubmatch(text); match != nil {
		days, _ := strconv.ParseFloat(match[1], 64) // an overflow yields +Inf, which is refused below
		text = strconv.FormatFloat(days*24, 'f', -1, 64) + "h" + text[len(match[0]):]
	}
	return time.ParseDuration(text)
}

// AcceptDays makes all duration flags of a set use ParseDuration.
func AcceptDays(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = daysValue{f.Value}
		if f.DefValue == "0s" {
			f.DefValue = "0" // the help omits this default
		}
	})
}

type daysValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v daysValue) Set(text string) error {
	d, err := ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}
