package document

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

// respell makes the YAML library, which implements YAML 1.1, read text as YAML 1.2 specifies. It
// rewrites the valid spellings that the library rejects or misreads, and keeps everything on its
// line:
//
//	Input                         Output
//	{path: /up?all, at: :80}      {path: "/up?all", at: ":80"}
//	{a:, b:[c]}                   {a: , b: [c]}
//	"a\/b", "\ud83c\udf89"        the characters of these JSON escapes
//	U+2028 in a scalar            an escape, because the library takes it for a line end
//	a comment                     #, for the same reason
//	tabs before a value           spaces
//	| before an initial tab       |2; see [respeller.blockHeader]
//	... before a bare document    ---
//	&my.name, *my.name            &1, *1
//
// A custom tag, a malformed anchor and an alias without an anchor become an [escapedTag]. They are
// usually the start of an unquoted password, and would otherwise fail the whole file.
//
// Invalid YAML stays invalid. If the library might accept it nevertheless, respell returns an
// *Error along with the text. Like most parsers, it tolerates control characters in comments, and a
// closing bracket in the column of its key.
//
// Stored values are not respelled, because applications also read them with other parsers.
func respell(text string) (string, error) {
	r := respeller{text: text, rest: text, parent: -1, anchors: make(map[string]int)}
	for r.rest != "" {
		r.line()
	}
	return r.out.String(), r.err
}

// escapedTag is the prefix of the tags that respell creates. The original token follows it.
const escapedTag = "!escaped:"

// These errors do not quote the file, which may contain passwords.
var (
	errComment   = errors.New(`a comment needs a space before its "#"`)
	errEscape    = errors.New(`a backslash in double quotes starts an invalid YAML escape: use single quotes, or write a path with forward slashes`)
	errIndent    = errors.New("the line belongs to a value: indent it with more spaces than its key")
	errLineBreak = errors.New(`a Unicode line break (U+0085, U+2028 or U+2029) would change the value: remove it, or write it as an escape in double quotes`)
)

// respeller splits YAML into tokens. What it does not recognize, it leaves for the library.
type respeller struct {
	text, rest string // the input, and its unread end
	out        strings.Builder
	err        error // the first one

	anchors map[string]int // numbers the names, because the library allows few characters in them
	parent  int            // the column of the last key or dash; -1 before the first one
	inBlock bool           // lines that are indented more than parent belong to a block scalar
}

// lineBreaks are the characters that end a line in YAML 1.1, but not in YAML 1.2.
const lineBreaks = "\u0085\u2028\u2029"

var (
	whiteSpace     = lazyre.New(`^[ \t]*`)
	restOfLine     = lazyre.New(`^.*\n?`)
	linePrefix     = lazyre.New(`^[ \t]*(?m:[-?:]([ \t]+|$))*`)
	documentMarker = lazyre.New(`^(---|\.\.\.)(\s|$)`)
	documentEnd    = lazyre.New(`^\.\.\.(?m:([ \t]+(#.*)?)?$)`)
	markerFollows  = lazyre.New(`^([ \t]*(#.*)?\n)*(%|(---|\.\.\.)(\s|$))`)
	keyColon       = lazyre.New(`^[ \t]*:(?m:[ \t]|$)`)
	flowIndicator  = lazyre.New(`^[-?:]([\s,\[\]{}]|$)`)
	reservedStart  = lazyre.New("^([,\\]}|>%@`]|[-?][ \t\n])")
	nextLine       = lazyre.New(`^[ \t\n]*\n( *)[ \t]*[^\s#]`)
	spaceComment   = lazyre.New(`^[ \t]*(#.*)?`)
	blockHeader    = lazyre.New(`^[|>][-+\d]*`)
	tabbedBlock    = lazyre.New(`^.*\n(?: *\n)*( +)\t`)
	quotedScalar   = lazyre.New(`^(?s:"(\\.|[^"\\])*"|'(''|[^'])*')`)
	coreTag        = lazyre.New(`^!![a-z]+$`)
	blockProperty  = lazyre.New(`^\S*`)
	flowProperty   = lazyre.New(`^(!<[^\s>]*>)?[^\s,\]}]*`)

	// escapeOrUnprintable matches an escape, or a character that the library reads only as one.
	escapeOrUnprintable = lazyre.New(
		`(?i)\\ud[89ab]\w\w\\ud[c-f]\w\w|\\.|[\x7f-\x9f\x{2028}\x{2029}\x{fffe}\x{ffff}]`)

	// These match the end of a plain scalar. Outside brackets, the next line may continue it.
	blockEnd = lazyre.New(`(?m)[ \t]*(:([ \t]|$)|[ \t]#|$)`)
	flowEnd  = lazyre.New(`[ \t\n]*(:?[,\[\]{}]|:[ \t\n]|[ \t\n]#|$)`)
)

// take consumes and returns the match of a pattern that starts with "^".
func (r *respeller) take(pattern func() *regexp.Regexp) string {
	return r.takeBytes(len(pattern().FindString(r.rest)))
}

// takeUntil consumes and returns the text before the first match of end.
func (r *respeller) takeUntil(end func() *regexp.Regexp) string {
	return r.takeBytes(end().FindStringIndex(r.rest)[0])
}

func (r *respeller) takeBytes(n int) (text string) {
	text, r.rest = r.rest[:n], r.rest[n:]
	return text
}

// at reports whether the next character is one of chars.
func (r *respeller) at(chars string) bool {
	return r.rest != "" && strings.IndexByte(chars, r.rest[0]) >= 0
}

func (r *respeller) offset() int { return len(r.text) - len(r.rest) }

// fail records that the input is invalid at an offset.
func (r *respeller) fail(offset int, err error) {
	if r.err == nil {
		r.err = &Error{Line: 1 + strings.Count(r.text[:offset], "\n"), Err: err}
	}
}

// indentOf returns the number of spaces at the start of line. Tabs do not indent.
func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

// line rewrites a line outside brackets, and any further ones that continue its value.
func (r *respeller) line() {
	text := strings.TrimLeft(r.rest, " \t")
	indent := indentOf(r.rest)
	switch {
	case r.take(documentEnd) != "":
		r.startDocument()
		if markerFollows().MatchString(r.rest) {
			r.out.WriteString("#") // the library needs no end marker, and rejects a repeated one
		} else {
			r.out.WriteString("---")
		}
	case documentMarker().MatchString(r.rest):
		r.startDocument()
		r.out.WriteString(r.takeBytes(len("---")) + " ")
		r.entry()
	case r.inBlock && (indent > r.parent || strings.HasPrefix(r.rest[indent:], "\t")):
		r.copyLine()
		return
	case text == "" || text[0] == '\n':
	case text[0] == '#':
		r.inBlock = false
	default:
		r.inBlock = false
		r.entry()
	}
	r.out.WriteString(r.comment())
	r.copyLine()
}

// copyLine copies the rest of a line, which is empty, invalid, or the text of a block scalar.
func (r *respeller) copyLine() {
	start := r.offset()
	line := r.take(restOfLine)
	if strings.ContainsAny(line, lineBreaks) { // a block scalar has no escapes
		r.fail(start, errLineBreak)
	}
	r.out.WriteString(line)
}

func (r *respeller) startDocument() {
	r.parent, r.inBlock = -1, false
	clear(r.anchors)
}

// comment consumes white space and any comment after it. It returns an empty comment in place of
// one, because a comment ends a plain value, whereas a blank line would add a line break to it.
func (r *respeller) comment() string {
	r.take(whiteSpace)
	if !r.at("#") {
		return ""
	}
	if at := r.offset(); at > 0 && !strings.Contains(" \t\n", r.text[at-1:at]) {
		r.fail(at, errComment)
	}
	r.take(spaceComment)
	return "#"
}

// entry rewrites the indentation, dashes, key and value of a line.
func (r *respeller) entry() {
	prefix := r.take(linePrefix)
	dashes := strings.TrimRight(prefix, " \t")
	if dashes != "" {
		r.parent = len(dashes) - 1
	}

	start := r.offset()
	text := r.blockNode()
	switch {
	case r.take(keyColon) != "":
		r.parent = len(prefix)
		text += ": " + r.blockNode()
	case dashes == "" && indentOf(prefix) <= r.parent:
		r.fail(start, errIndent)
	default: // tabs may precede a value, but the library rejects them as it does before a key
		prefix = dashes + strings.Repeat(" ", len(prefix)-len(dashes))
	}
	r.out.WriteString(prefix + text + " ")
}

// blockNode consumes a key or a value outside brackets, and returns its new spelling.
func (r *respeller) blockNode() string {
	r.take(whiteSpace)
	text := r.properties(blockProperty)
	switch {
	case r.rest == "" || r.at("#\n"):
		return text
	case r.at("[{"):
		return text + r.flow()
	case r.at(`"'`):
		return text + r.quoted()
	case r.at("|>"):
		return text + r.blockHeader()
	}
	return text + r.blockPlain()
}

// blockHeader consumes the header of a block scalar. If the block's text starts with a tab, it adds
// an indentation indicator, because the library cannot detect the indentation of such a block.
func (r *respeller) blockHeader() string {
	r.inBlock = true
	header := r.take(blockHeader)
	if m := tabbedBlock().FindStringSubmatch(r.rest); m != nil && strings.Trim(header, "|>+-") == "" {
		if width := len(m[1]) - r.parent; width >= 1 && width <= 9 {
			header += strconv.Itoa(width)
		}
	}
	return header
}

// blockPlain consumes a plain scalar outside brackets, with the indented lines that continue it.
func (r *respeller) blockPlain() string {
	start := r.offset()
	for r.takeUntil(blockEnd); ; r.takeUntil(blockEnd) {
		next := nextLine().FindStringSubmatchIndex(r.rest)
		if next == nil || next[3]-next[2] <= max(r.parent, 0) {
			return quoteIfAny(r.text[start:r.offset()], lineBreaks)
		}
		r.takeBytes(next[3])
	}
}

// flow consumes a list or a mapping in brackets, and returns its new spelling.
func (r *respeller) flow() string {
	var out strings.Builder
	var depth int
	var afterJSON bool // the last token was a closing quote or bracket, after which ":" needs no space
	for start := r.offset(); r.rest != ""; {
		isJSON := r.at(`"']}`)
		switch {
		case r.at(" \t\n#"):
			out.WriteString(r.flowSpace())
			continue
		case r.at("[{"):
			depth++
			out.WriteString(r.takeBytes(1))
		case r.at("]}") && depth == 1:
			out.WriteString(r.takeBytes(1))
			r.checkIndent(start, true)
			return out.String()
		case r.at("]}"):
			depth--
			out.WriteString(r.takeBytes(1))
		case r.at(",") || r.at(":") && afterJSON || flowIndicator().MatchString(r.rest):
			out.WriteString(r.takeBytes(1) + " ")
		case r.at("!&*"):
			out.WriteString(r.properties(flowProperty))
		case r.at(`"'`):
			out.WriteString(r.quoted())
		default:
			out.WriteString(quoteIfAny(r.takeUntil(flowEnd), "?:"+lineBreaks))
		}
		afterJSON = isJSON
	}
	return out.String()
}

// flowSpace consumes a line end, or white space and any comment.
func (r *respeller) flowSpace() string {
	if r.at("\n") {
		return r.takeBytes(1)
	}
	return " " + r.comment()
}

// checkIndent checks that the lines of the value from the offset start on are indented, which the
// library does not require in brackets or quotes. A missing quote could otherwise turn the next
// entry into a part of this one.
func (r *respeller) checkIndent(start int, inBrackets bool) {
	at := start
	for line := range strings.Lines(r.text[start:r.offset()]) {
		text := strings.TrimLeft(line, " \t")
		closes := len(text) == 1 && indentOf(line) == r.parent
		exempt := at == start || text == "\n" || inBrackets && (text[0] == '#' || closes)
		isMarker := documentMarker().MatchString(line)
		if !exempt && (indentOf(line) <= r.parent || isMarker) {
			r.fail(at, errIndent)
		}
		at += len(line)
	}
}

// properties consumes any tags, anchors and aliases, and returns their new spelling.
func (r *respeller) properties(pattern func() *regexp.Regexp) string {
	var out strings.Builder
	for r.at("!&*") {
		token := r.take(pattern)
		kind, name := token[:1], token[1:]
		if kind == "&" && name != "" && !strings.ContainsAny(name, ",[]{}") {
			r.anchors[name] = cmp.Or(r.anchors[name], len(r.anchors)+1)
		}
		switch {
		case kind != "!" && r.anchors[name] > 0:
			token = fmt.Sprint(kind, r.anchors[name])
		case !coreTag().MatchString(token):
			token = escapedTag + url.QueryEscape(token)
		}
		out.WriteString(token + " ")
		r.take(whiteSpace)
	}
	return out.String()
}

// quoteIfAny returns a plain scalar in quotes if it contains one of chars. It leaves text that
// starts with a reserved character for the library to reject.
func quoteIfAny(text, chars string) string {
	if strings.ContainsAny(text, chars) && !reservedStart().MatchString(text) {
		return doubleQuote(text)
	}
	return text
}

// doubleQuote returns text in double quotes. It keeps line ends, which all styles but block scalars
// fold alike.
func doubleQuote(text string) string {
	escapes := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\u0085", `\N`, "\u2028", `\L`, "\u2029", `\P`)
	return `"` + escapes.Replace(text) + `"`
}

// quoted consumes a scalar in quotes, and returns it in double quotes.
func (r *respeller) quoted() string {
	start := r.offset()
	text := r.take(quotedScalar)
	if text == "" { // the quote is not closed
		return r.takeBytes(len(r.rest))
	}
	r.checkIndent(start, false)
	if text[0] == '\'' {
		text = doubleQuote(strings.ReplaceAll(text[1:len(text)-1], "''", "'"))
	}
	return escapeOrUnprintable().ReplaceAllStringFunc(text, func(match string) string {
		switch isPair := len(match) > len(`\uffff`); {
		case match[0] != '\\':
			return fmt.Sprintf(`\u%04x`, []rune(match)[0])
		case match == `\'`, strings.ContainsAny(match, lineBreaks):
			r.fail(start+strings.Index(r.text[start:], match), errEscape)
		case match == `\/`, isPair:
			_ = json.Unmarshal([]byte(`"`+match+`"`), &match) // the library rejects an invalid one
		}
		return match
	})
}
