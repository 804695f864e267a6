package document

import (
	"bytes"
	"errors"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

var (
	dotEnvName = lazyre.New(
		`^(?:export[ \t]+)?([\pL\pN_.]+(?: +[\pL\pN_.]+)*)[\t\p{Zs}]*[=:]`)
	dotEnvSpace = lazyre.New(`^[\t\p{Zs}]*`)
	// A comment in place of a value needs a space on both sides of its "#", unlike "A= #fff".
	dotEnvOnlyComment = lazyre.New(`^[\t\p{Zs}]+#(?:[\s\p{Zs}]|$)`)
	dotEnvComment     = lazyre.New(`[\t\p{Zs}]#`)
	dotEnvReference   = lazyre.New(`^\$(?:\{[A-Z0-9_]+\}|[A-Z0-9_]+)`)
)

// parseDotEnv parses NAME=value lines. The last assignment to a name wins.
func parseDotEnv(d *Document) error {
	d.Root = &Node{Kind: Map, Line: 1}
	lines, budget := lineCounter{text: d.text}, maxExpandedBytes+2*len(d.text)
	for rest := d.text; ; {
		if rest = bytes.TrimLeftFunc(rest, unicode.IsSpace); len(rest) == 0 {
			return nil
		}
		if rest[0] == '#' {
			_, rest, _ = bytes.Cut(rest, []byte("\n"))
			continue
		}
		offset := len(d.text) - len(rest)
		line, name := lines.lineAt(offset), dotEnvName().FindSubmatch(rest)
		if name == nil {
			return &Error{Line: line, Err: errors.New("want NAME=value")}
		}
		rest = rest[len(name[0]):]
		if !dotEnvOnlyComment().Match(rest) { // otherwise an edit must keep the space before the "#"
			rest = rest[len(dotEnvSpace().Find(rest)):]
		}
		raw, closed := scanDotEnvValue(rest)
		if !closed {
			return &Error{Line: line, Err: errors.New("a quote is not closed: want NAME=value")}
		}
		n := stringNode(expandDotEnvValue(string(raw), d.Root, budget))
		budget -= len(n.Text)
		if budget < 0 {
			return &Error{Line: line, Err: errExpansion}
		}
		d.builtNodes++
		d.expandedBytes += len(n.Text) / copiesPerParsedByte
		n.Line, n.keyStart, n.start, n.raw = line, offset, len(d.text)-len(rest), raw
		d.Root.set(string(name[1]), n)
		d.Root.appendAt, rest = n.start+len(raw), rest[len(raw):]
	}
}

// scanDotEnvValue returns the value at the start of text, including its quotes.
func scanDotEnvValue(text []byte) (raw []byte, closed bool) {
	if len(text) == 0 || text[0] != '"' && text[0] != '\'' {
		raw, _, _ = bytes.Cut(text, []byte("\n"))
		if at := dotEnvComment().FindIndex(raw); at != nil {
			raw = raw[:at[0]]
		}
		return bytes.TrimRightFunc(raw, unicode.IsSpace), true
	}
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case text[0]:
			return text[:i+1], true
		}
	}
	return nil, false
}

// expandDotEnvValue resolves quotes, escapes and references to variables that are already
// defined. Any other dollar sign or backslash is literal. It stops once the result exceeds limit.
func expandDotEnvValue(s string, defined *Node, limit int) string {
	escapable := "$"
	if strings.HasPrefix(s, "'") {
		return s[1 : len(s)-1]
	} else if strings.HasPrefix(s, `"`) {
		s, escapable = s[1:len(s)-1], "$nr\\\"'!`"
	}
	var out strings.Builder
	for i := 0; i < len(s) && out.Len() <= limit; i++ {
		c := s[i]
		if c == '$' {
			reference := dotEnvReference().FindString(s[i:])
			if n := defined.Get(strings.Trim(reference, "${}")); n != nil {
				out.WriteString(n.Text)
				i += len(reference) - 1
				continue
			}
		}
		if c == '\\' && i+1 < len(s) && strings.IndexByte(escapable, s[i+1]) >= 0 {
			i++
			switch c = s[i]; c {
			case 'n':
				c = '\n'
			case 'r':
				c = '\r'
			}
		}
		out.WriteByte(c)
	}
	return out.String()
}

var (
	dotEnvEscaper = strings.NewReplacer(
		`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "$", `\$`, "`", "\\`")
	dotEnvInteger = lazyre.New(`^(0|-?[1-9]\d*)$`)
)

func appendDotEnvValue(out []byte, n *Node) []byte {
	switch s := n.Text; {
	case dotEnvInteger().MatchString(s):
		return append(out, s...)
	case strings.HasSuffix(s, `"`) && !strings.ContainsAny(s, "'\r"):
		return append(out, "'"+s+"'"...) // godotenv drops an escaped quote at the end
	default:
		return append(out, `"`+dotEnvEscaper.Replace(s)+`"`...)
	}
}

func appendDotEnvAssignment(out []byte, name string, n *Node) []byte {
	return appendDotEnvValue(append(out, name+"="...), n)
}

func renderDotEnv(n *Node) (out []byte) {
	for i, name := range n.Keys {
		out = append(appendDotEnvAssignment(out, name, n.Items[i]), '\n')
	}
	return out
}

// detachStaleReferences prevents an edit of one dotenv variable from changing others that refer to
// it. It returns a copy of root in which each affected variable has lost its source text, and is
// therefore written as a literal.
func detachStaleReferences(root *Node) *Node {
	out := root.emptyCopy()
	for i, n := range root.Items {
		if n.raw != nil && expandDotEnvValue(string(n.raw), out, len(n.Text)) != n.Text {
			n = stringNode(n.Text)
		}
		out.set(root.Keys[i], n)
	}
	return out
}
