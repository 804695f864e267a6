package main

import (
	"strings"
	"testing"
)

func TestUnknownSubcommandsNameTheRightCommand(t *testing.T) {
	for line, want := range map[string]string{
		"config rm /a":         `did you mean "strata rm PATH"?`,
		"config remove /a -r":  `did you mean "strata rm PATH"?`,
		"config history /a":    `did you mean "strata config log"?`,
		"config release list":  `did you mean "strata config release log"?`,
		"config rule zzz":      "want one of get, ls, rm, set, test",
		"backup list":          "use ./list",
		"backup restore":       `"strata restore FILE"`,
		"routes list":          `did you mean "strata routes"?`,
		"limit set --rate 1":   `did you mean "strata limit"? Omit the word "set"`,
		"backup create a":      `did you mean "strata backup FILE"?`,
		"services list api":    `did you mean "strata services"?`,
		"services regster a b": `did you mean "strata services register"?`,
	} {
		var out, errs strings.Builder
		code := run(splitCommand(line), &out, &errs)
		if code != 1 || !strings.Contains(errs.String(), "unknown command") ||
			!strings.Contains(errs.String(), want) {
			t.Errorf("%s: exit %d, stderr %q; want %q", line, code, errs.String(), want)
		}
	}
}
