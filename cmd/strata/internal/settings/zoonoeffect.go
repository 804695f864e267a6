package settings

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/magiconair/properties"

	"github.com/strata-coord/strata/zkcompat"
)

// This file finds the values in a zoo.cfg that are accepted, but do not have the effect that their
// author evidently intended. ZooKeeper reads them in the same way, so they are not Findings. The
// warnings omit the values, which can be secret.

// trailingComment matches a comment after a value. Java properties make it part of the value.
var trailingComment = regexp.MustCompile(`(^|\s)(#|//(\s|$))|\s[;!](\s|$)`)

// ineffectiveValues returns a warning for each such value. It must run after the keys were applied.
func (z *zooFile) ineffectiveValues() (notes []string) {
	repeated := z.overwrittenKeys()
	for _, key := range z.p.Keys() {
		bare := strings.TrimPrefix(key, zooPrefix)
		rule := ruleFor(bare)
		if rule == nil || !z.used[key] && rule.problem == nil {
			continue // classifyZooKeys reports that the key is ignored
		}
		if rule.flag != "" && z.flags.Changed(rule.flag) {
			continue
		}
		if reason := z.whyIneffective(bare, z.peek(key), rule); reason != "" {
			notes = append(notes, fmt.Sprintf("%q: %s", key, reason))
		}
		if slices.Contains(repeated, key) || key != bare && z.used[key] && z.used[bare] &&
			z.peek(key) != z.peek(bare) {
			notes = append(notes, fmt.Sprintf(
				"%q: the key has several values, of which only one has an effect: remove the others", key))
		}
	}
	return notes
}

// whyIneffective returns the problem with a value and its remedy, or "".
func (z *zooFile) whyIneffective(key, value string, rule *zooRule) string {
	_, notBoolean := boolean(value)
	switch commented := trailingComment.MatchString(value); {
	case value == "" || strings.HasSuffix(key, "assword"):
	case commented && rule.isSwitch:
		return "the value includes a comment, so it is read as false: move the comment to a line of its own"
	case commented:
		return "the value includes a comment: move the comment to a line of its own"
	case rule.isSwitch && notBoolean != nil:
		return "the value is read as false: want true or false"
	case len(value) > 1 && strings.ContainsAny(value[:1], `"'`) && value[0] == value[len(value)-1]:
		return "the quotation marks are part of the value: remove them"
	case key == zooWords:
		unknown := slices.DeleteFunc(splitList(value),
			func(w string) bool { return zkcompat.CheckWords([]string{w}) == nil })
		if len(unknown) > 0 {
			return fmt.Sprintf("ignoring the unknown commands %q: want four-letter commands in lower case, separated by commas", unknown)
		}
	case key == zooSchemes && z.peek(zooEnforced) == "" && !z.flags.Changed("enforce-auth-schemes"):
		return "the value has no effect: set " + zooEnforced + "=true"
	}
	return ""
}

// overwrittenKeys returns the keys to which a later line gives a different value.
func (z *zooFile) overwrittenKeys() (keys []string) {
	load := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	var entry string
	for line := range strings.Lines(string(z.src)) {
		if entry += line; strings.HasSuffix(line, "\\\n") {
			continue // the entry continues on the next line
		}
		if p, err := load.LoadBytes([]byte(entry)); err == nil { // the whole file has loaded
			for key, value := range p.Map() {
				if strings.TrimSpace(value) != z.peek(key) {
					keys = append(keys, key)
				}
			}
		}
		entry = ""
	}
	return keys
}
