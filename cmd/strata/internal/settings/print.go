package settings

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/lazyre"
)

// This file prints the settings for --check. Used as a configuration file, the output must mean the
// same as the original settings. That has two parts:
//
//   - Each value is read back unchanged. The YAML library's encoder does not ensure that, so
//     formatSetting writes the few forms that settings have.
//   - A default is commented out if setting the same value explicitly has another effect.

// print writes the member's settings. Unset cluster-wide settings follow the others as comments,
// because the member adopts the cluster's values for them.
func (s *Member) print(w io.Writer, flags *pflag.FlagSet) error {
	var own, clusters, adopted string
	flags.VisitAll(func(f *pflag.Flag) {
		if !isKey(f) || f.Name == trustHashesFlag {
			return
		}
		text := s.formatFlag(f, s.remarkOn(f.Name))
		switch f.Name {
		case "route":
			if !s.routesGiven && slices.Equal(s.routes, defaultRoutes) {
				clusters += commentOut(text)
				return
			} else if !s.routesGiven && hasMemberData(s.DataDir) {
				adopted = "# The member adopts its cluster's routes. To form a new cluster as zoo.cfg does, set:\n" + commentOut(text)
				return
			}
		case "tick", "min-session-timeout", "max-session-timeout":
			if !s.timeoutsGiven {
				clusters += commentOut(text)
				return
			}
		}
		own += text
	})
	if clusters != "" {
		own += "# Defaults for a new cluster. An existing cluster's stored values take precedence.\n"
	}
	return cli.PrintText(w, own+clusters+adopted)
}

// print writes the agent's settings.
func (s *Agent) print(w io.Writer, flags *pflag.FlagSet) error {
	var text string
	flags.VisitAll(func(f *pflag.Flag) {
		if isKey(f) {
			text += s.formatFlag(f, "")
		}
	})
	return cli.PrintText(w, text)
}

// formatFlag returns the lines of a setting. remark is a comment for a scalar, or empty.
func (s *Common) formatFlag(f *pflag.Flag, remark string) string {
	text := formatSetting(f.Name, yamlValueOf(f))
	if remark != "" {
		text = strings.TrimSuffix(text, "\n") + " # " + remark + "\n"
	}
	if !cli.FlagGiven(f) && s.mustStayUnset(f.Name) {
		return commentOut(text)
	}
	return text
}

// mustStayUnset reports whether a setting's default differs from the same explicit value, and is
// derived again from the printed settings.
func (s *Common) mustStayUnset(name string) bool {
	switch name {
	case "client-memory", "mirror-bytes": // only the default follows the memory limit
		return true
	case "zk-listen": // only the default also binds ::1
		return true
	case "trust-loopback":
		// Neither value equals the default. A false that only a zoo.cfg implies must be explicit, or
		// the printed settings would open the admin API.
		return s.listeners.Admin.Loopback != "none" || s.security.markedDir
	}
	return false
}

// remarkOn returns the comment on a setting, or "".
func (s *Member) remarkOn(name string) string {
	switch {
	case name == "tls-key-password-file" && s.stores.keys.isInline(),
		name == "tls-ca-password-file" && s.stores.trust.isInline():
		return "set this to a file with the password in zoo.cfg, which is not printed"
	case name == "trust-loopback" && !s.security.trustLoopback && s.isAloneWithoutKey():
		return "if set to false without key-file, no other member can join, and commands with the local token bypass ACLs"
	}
	return s.describeZeroValue(name)
}

// describeZeroValue describes the computed default of a setting whose value is 0. It returns "" for
// other settings and values.
func (s *Member) describeZeroValue(name string) string {
	switch {
	case name == "max-heartbeat" && s.maxHeartbeat == 0:
		return fmt.Sprintf("%v, ten heartbeats", 10*s.heartbeat)
	case name == "disk-deadline" && s.diskDeadline == 0:
		return fmt.Sprintf("%v, 2.5 heartbeats", s.heartbeat*5/2)
	case name == "disk-reserve" && s.diskReserve == 0:
		return "40 to 64 MiB, depending on the disk size"
	case name == "session-timeout" && s.sessionTimeout == 0:
		return "five ticks"
	case name == "max-txn" && s.maxTxn == 0:
		return "twice max-frame, at least 4 MiB"
	case name == "max-connections" && s.listeners.ZK.MaxConnections == 0,
		name == "max-agents" && s.maxAgents == 0:
		return "derived from the open file limit"
	case name == "max-client-connections" && s.listeners.ZK.MaxPerAddress == 0:
		return "no limit"
	}
	return ""
}

var (
	// word matches the numbers, durations and booleans that need no quotes.
	word = lazyre.New(`^-?[\pL\d][\pL\d.+-]*$`)
	// plainText matches text without YAML syntax. Unless it is a path or an IPv4 address, it starts
	// with a letter, because the versions of YAML have many different notations for numbers.
	plainText = lazyre.New(`^(\pL|\.{0,2}/|(\d+\.){3}\d)[\pL\pN/._:=,@+-]*$`)
	// notString matches the plainText that YAML parsers may read as another type.
	notString = lazyre.New(`^(?i:null|true|false|y|n|yes|no|on|off)$|:$`)
)

func textNode(text string) *document.Node { return &document.Node{Kind: document.String, Text: text} }

// yamlValueOf returns the value of f as it appears in a configuration file.
func yamlValueOf(f *pflag.Flag) *document.Node {
	if structured, ok := f.Value.(yamlValue); ok {
		return structured.yaml()
	}
	if values, ok := f.Value.(pflag.SliceValue); ok {
		list := &document.Node{Kind: document.List}
		for _, text := range values.GetSlice() {
			list.Items = append(list.Items, textNode(text))
		}
		return list
	}
	n := textNode(f.Value.String())
	if kind := f.Value.Type(); kind != "string" && kind != "text" && word().MatchString(n.Text) {
		n.Kind = document.Number // needs no quotes
	}
	return n
}

// sameYAML reports whether two values are printed alike.
func sameYAML(a, b *document.Node) bool { return formatSetting("", a) == formatSetting("", b) }

// formatSetting returns the lines of a key with its value.
func formatSetting(key string, value *document.Node) string {
	if len(value.Items) > 0 {
		return key + ":\n" + prefixLines("  ", formatValue(value))
	}
	return key + ": " + formatValue(value)
}

// formatValue returns the lines of a value.
func formatValue(n *document.Node) string {
	var b strings.Builder
	switch n.Kind {
	case document.Map:
		for i, key := range n.Keys {
			b.WriteString(formatSetting(formatString(key), n.Items[i]))
		}
		return cmp.Or(b.String(), "{}\n")
	case document.List:
		for _, item := range n.Items {
			b.WriteString("-" + prefixLines("  ", formatValue(item))[1:])
		}
		return cmp.Or(b.String(), "[]\n")
	case document.Bool, document.Number:
		return n.Text + "\n"
	}
	return formatString(n.Text) + "\n"
}

// formatString returns a scalar on one line that YAML parsers read as the string text.
//
// YAML cannot represent invalid UTF-8. Such text is returned unescaped, so that ReadYAML rejects
// it, whereas an escape would be read as another character.
func formatString(text string) string {
	switch {
	case !utf8.ValidString(text):
		return `"` + text + `"`
	case plainText().MatchString(text) && !notString().MatchString(text):
		return text
	}
	return strconv.Quote(text) // YAML has all of Go's escapes
}

func commentOut(text string) string { return prefixLines("# ", text) }

func prefixLines(prefix, text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(prefix + line)
	}
	return b.String()
}
