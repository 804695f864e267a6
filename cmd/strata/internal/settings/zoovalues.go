package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/zkcompat"
)

// This file converts the values of zoo.cfg keys to those of flags.

// boolean accepts true and false in any case. Java would read other words as false.
func boolean(text string) (string, error) {
	if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
		return "", fmt.Errorf("%q: want true or false", text)
	}
	return strings.ToLower(text), nil
}

// javaBoolean reads every word but true as false, as Java does.
func javaBoolean(text string) (string, error) {
	return strconv.FormatBool(strings.EqualFold(text, "true")), nil
}

func lower(text string) (string, error) { return strings.ToLower(text), nil }

func milliseconds(text string) (string, error) {
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		if n == -1 { // in ZooKeeper, -1 selects the default
			n = 0
		}
		return strconv.FormatInt(n, 10) + "ms", nil
	}
	return "", fmt.Errorf("%q is not a number of milliseconds", text)
}

// integer converts a decimal or hexadecimal Java integer to decimal.
func integer(text string) (string, error) {
	n, err := strconv.ParseInt(text, 0, 32)
	if err != nil {
		return "", fmt.Errorf("%q is not a number", text)
	}
	return strconv.FormatInt(n, 10), nil
}

// lowerCaseBoolean rejects the spellings of true that ZooKeeper reads as false for some keys.
func lowerCaseBoolean(text string) (string, error) {
	if text != "true" && text != "false" {
		return "", fmt.Errorf("%q: want true or false in lower case; ZooKeeper reads this value as false", text)
	}
	return text, nil
}

// splitList splits a comma-separated list, and drops white space and empty elements.
func splitList(text string) (list []string) {
	for element := range strings.SplitSeq(text, ",") {
		if element = strings.TrimSpace(element); element != "" {
			list = append(list, element)
		}
	}
	return list
}

// knownWords drops the unknown commands from a list of four-letter commands, as ZooKeeper does.
func knownWords(text string) (string, error) {
	words := slices.DeleteFunc(splitList(text),
		func(w string) bool { return zkcompat.CheckWords([]string{w}) != nil })
	return cmp.Or(strings.Join(words, ","), "srvr"), nil
}

// knownAlgorithm replaces an unsupported digest algorithm, which is a Finding, with the default.
func knownAlgorithm(name string) (string, error) {
	algorithm, _ := identity.ParseAlgorithm(name)
	return algorithm.String(), nil
}
