package api

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes text as a single shell word.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// MoveToStrongCommand returns the command that moves a directory to the strong tier.
func MoveToStrongCommand(directory string) string {
	return "strata routes set " + ShellWord(directory) + "=strong --move --yes"
}
