package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/text/confparse"
)

// DurationVar is like [pflag.FlagSet.DurationVar], with the syntax of [confparse.ParseDuration].
func DurationVar(f *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flag := f.VarPF((*durationValue)(p), name, "", usage)
	if value == 0 {
		flag.DefValue = "0" // the help omits this default, but would print "0s"
	}
}

type durationValue time.Duration

func (d *durationValue) String() string { return time.Duration(*d).String() }

func (d *durationValue) Type() string { return "duration" }

func (d *durationValue) Set(text string) error {
	value, err := confparse.ParseDuration(text)
	if err == nil {
		*d = durationValue(value)
	}
	return err
}
