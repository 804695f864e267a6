package scenario

import (
	"flag"
	"fmt"
)

// Parse parses the arguments of a scenario, and returns quick if they include -quick, and otherwise
// full. If flags is not nil, it defines additional flags.
func Parse[Plan any](args []string, flags *flag.FlagSet, full, quick Plan) (Plan, error) {
	if flags == nil {
		flags = flag.NewFlagSet("scenario", flag.ContinueOnError)
	}
	useQuick := flags.Bool("quick", false, "run a short smoke test")
	switch err := flags.Parse(args); {
	case err != nil:
		return full, err
	case flags.NArg() > 0:
		return full, fmt.Errorf("unexpected argument %q; see bench/run help", flags.Arg(0))
	case *useQuick:
		return quick, nil
	}
	return full, nil
}
