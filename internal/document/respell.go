package document

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

// respell rewrites the spellings that operators' files contain, but that the YAML library rejects
// or reads differently. It empties comments, and keeps everything on its line.
//
//	Input                      Output
//	{role:read}                {role: read}
//	{path: /up?all, at: :80}   {path: "/up?all", at: ":80"}
//	password: ,abc             password: ",abc"
//	"a\/b"                     "a/b"
//	tabs between tokens        spaces, or nothing in an indentation
//	| before an initial tab    |2; see [respeller.blockHeader]
//	a value below its key      the value, indented
//	a value continued by -x    the value, in quotes; see [respeller.foldOptions]
//	&my.name, *my.name         &1, *1
//
// A custom tag, and an alias without an anchor, become an [escapedTag]. They are usually the start
// of an unquoted password, and would otherwise be a syntax error of the whole file.
//
// Stored values are not respelled, because applications also read them with other parsers.
func respell(text string) string {
	r := respeller{rest: text, parent: -1, anchors: make(map[string]int)}
	for r.rest != "" {
		r.line()
	}
	return r.out.String()
}

// escapedTag is the prefix of the tags that respell creates. The original token follows it.
const escapedTag = "!escaped:"

// respeller splits YAML into tokens, but does not validate it. What it does not recognize, it
// leaves for the library.
type respeller struct {
	rest    string
	out     strings.Builder
	anchors map[string]int // numbers the names, because the library allows few characters in them

	parent int       // the column of the last key or dash
	value  valueForm // of the value after that key or dash
}

// valueForm determines the meaning of the lines that follow a value.
type valueForm int

const (
	missingValue valueForm = iota // the next line may have the value
	plainValue                    // indented lines continue it, unless they are comments
	blockValue                    // indented lines continue it
	completeValue
)

var (
	lineIndent    = lazyre.New(`^[ \t]*`)
	restOfLine    = lazyre.New(`^.*\n?`)
	lineMarkers   = lazyre.New(`^(?m:(---|[-?:])([ \t]+|$))*`)
	documentEnd   = lazyre.New(`^\.\.\.(?m:[ \t]+|$)`)
	keyColon      = lazyre.New(`^[ \t]*:(?m:[ \t]+|$)`)
	valueEnd      = lazyre.New(`^[ \t]*\n`)
	lineGap       = lazyre.New(`^[ \t]*\n[ \t\n]*`)
	notPlainLine  = lazyre.New(`:(\s|$)|(^|\s)#`)
	spaceComment  = lazyre.New(`^[ \t]*(#.*)?`)
	tabbedBlock   = lazyre.New(`^.*\n(?: *\n)*( +)\t[ \t]*\S`)
	quotedScalar  = lazyre.New(`^(?s:"(\\.|[^"\\])*"|'(''|[^'])*')`)
	jsonEscape    = lazyre.New(`(?i)\\ud[89ab]\w\w\\ud[c-f]\w\w|\\.`)
	coreTag       = lazyre.New(`^!![a-z]+$`)
	blockProperty = lazyre.New(`^([&*][ \t]*[^\s#]|[!&*])\S*`)
	flowProperty  = lazyre.New(`^(!<[^\s>]*>|[!&*][^\s,\]}]*)`)

	// These match the end of a plain scalar.
	blockEnd     = lazyre.New(`(?m)[ \t]*(:([ \t]|$)|[ \t]#|$)`)
	flowKeyEnd   = lazyre.New(`(?m)[ \t]*(:([^/]|$)|[,}]|[ \t]#|$)`)
	flowValueEnd = lazyre.New(`(?m)[ \t]*([,}]|[ \t]#|$)`)
	flowItemEnd  = lazyre.New(`(?m)[ \t]*(:([ \t]|$)|[,\]]|[ \t]#|$)`)

	// These match the plain scalars that the library needs in quotes.
	blockUnsafe = lazyre.New(`^[,}]|^\?$|[\p{Cc}\x{2028}\x{2029}]`)
	flowUnsafe  = lazyre.New(`^[:%]|[?\[\]{}\p{Cc}\x{2028}\x{2029}]|: `)
)

// take consumes and returns the match of a pattern that starts with "^".
func (r *respeller) take(pattern func() *regexp.Regexp) string {
	return r.takeBytes(len(pattern().FindString(r.rest)))
}

func (r *respeller) takeBytes(n int) (text string) {
	text, r.rest = r.rest[:n], r.rest[n:]
	return text
}

// at reports whether the next character is one of chars.
func (r *respeller) at(chars string) bool {
	return r.rest != "" && strings.IndexByte(chars, r.rest[0]) >= 0
}

// line rewrites a line outside brackets, and further ones if it opens a bracket or a quote.
func (r *respeller) line() {
	r.take(documentEnd) // the library would require "---" after it
	indent := r.take(lineIndent)
	spaces := strings.ReplaceAll(indent, "\t", "")
	blank := r.rest == "" || r.at("#\n")
	continues := r.value == blockValue || r.value == plainValue && !blank
	if continues && len(spaces) > r.parent {
		r.out.WriteString(indent)
		if r.value == plainValue {
			r.out.WriteString(r.takePlain(blockEnd))
		}
		r.out.WriteString(r.take(restOfLine))
		return
	}

	if !blank {
		if !strings.HasPrefix(indent, "\t") || r.parent < 0 { // the library explains other tabs
			indent = spaces
		}
		r.out.WriteString(indent)
		r.entry(len(indent))
		r.out.WriteString(" ")
	}
	r.out.WriteString(r.comment())
	r.out.WriteString(r.take(restOfLine))
}

// comment consumes white space and any comment after it. It returns an empty comment in place of
// one, because a comment ends a plain value, whereas a blank line would add a line break to it.
func (r *respeller) comment() string {
	if strings.Contains(r.take(spaceComment), "#") {
		return "#"
	}
	return ""
}

// entry rewrites the dashes, key and value of a line, which start at column.
func (r *respeller) entry(column int) {
	markers := r.take(lineMarkers)
	r.out.WriteString(strings.ReplaceAll(markers, "\t", " "))
	if markers != "" {
		r.parent = column + len(strings.TrimRight(markers, " \t")) - 1
	}
	if strings.HasPrefix(markers, "---") {
		r.parent = -1
	}

	text, form := r.blockNode()
	if r.take(keyColon) != "" {
		r.out.WriteString(text + ": ")
		r.parent = column + len(markers)
		text, form = r.blockNode()
	} else if markers == "" && r.value == missingValue && column == r.parent {
		text = " " + text
	}
	r.out.WriteString(text)
	r.value = form
}

// blockNode consumes a key or a value outside brackets, and returns its new spelling.
func (r *respeller) blockNode() (string, valueForm) {
	text := r.properties(blockProperty)
	switch {
	case r.rest == "" || r.at("#\n"):
		return text, missingValue
	case r.at("[{"):
		return text + r.flow(), completeValue
	case r.at(`"'`):
		return text + r.quoted(), completeValue
	case r.at("|>"):
		return text + r.blockHeader(), blockValue
	case r.at("%") && r.parent >= 0: // otherwise a directive
		return text + r.plain(blockEnd, flowUnsafe), plainValue
	}
	first := r.takePlain(blockEnd)
	if folded, ok := r.foldOptions(first); ok {
		return text + folded, completeValue
	}
	return text + quoteIf(blockUnsafe, first), plainValue
}

// blockHeader consumes the header of a block scalar. If the block's text starts with a tab, it adds
// an indentation indicator, because the library cannot detect the indentation of such a block.
func (r *respeller) blockHeader() string {
	header := r.plain(blockEnd, blockUnsafe)
	if m := tabbedBlock().FindStringSubmatch(r.rest); m != nil && strings.Trim(header, "|>+-") == "" {
		if width := len(m[1]) - r.parent; width >= 1 && width <= 9 {
			header += strconv.Itoa(width)
		}
	}
	return header
}

// foldOptions consumes the lines that continue a plain value, if one of them starts with "-", as
// the options of a command do. It returns the value in quotes. That line and the following ones are
// read as a folded block, in which ": " and " #" are text:
//
//	check-command: curl
//	  -H 'Host: web' localhost
func (r *respeller) foldOptions(first string) (quoted string, ok bool) {
	end := valueEnd().FindString(r.rest)
	if end == "" || r.parent < 0 {
		return "", false
	}

	head := []string{first} // the lines before the block
	var margin string       // the indentation of the block
	var start, size int     // the offsets of the block and of its end in r.rest
	offset := len(end)
	for line := range strings.Lines(r.rest[offset:]) {
		text := strings.TrimLeft(line, " ")
		indent, blank := len(line)-len(text), strings.TrimSpace(text) == ""
		if !blank && indent <= r.parent {
			break
		}
		switch {
		case start > 0:
		case strings.HasPrefix(text, "-"):
			start, margin = offset, line[:indent]
		case notPlainLine().MatchString(text):
			return "", false
		default:
			head = append(head, strings.ReplaceAll(strings.Trim(text, " \t\n"), "\t", ""))
		}
		if !blank {
			size = offset + len(strings.TrimRight(line, " \n"))
		}
		offset += len(line)
	}
	if start == 0 {
		return "", false
	}

	block := "value: >-\n" + margin + strings.Join(head, "\n"+margin) + "\n" + r.rest[start:size]
	var folded struct{ Value string }
	if foldedLineBreak().MatchString(block) || yaml.Unmarshal([]byte(block), &folded) != nil {
		return "", false
	}
	lineEnds := strings.Count(r.takeBytes(size), "\n")
	return strconv.Quote(folded.Value) + strings.Repeat("\n", lineEnds), true
}

// flow consumes a list or a mapping in brackets, and returns its new spelling.
func (r *respeller) flow() string {
	var out strings.Builder
	var closer string    // the bracket that ends the innermost collection
	var closers []string // the previous values of closer
	var atKey bool
	for r.rest != "" {
		switch {
		case r.at("[{"):
			closers, atKey = append(closers, closer), r.at("{")
			closer = "]"
			if atKey {
				closer = "}"
			}
			out.WriteString(r.takeBytes(1))
		case r.at(closer):
			out.WriteString(r.takeBytes(1))
			closer, closers = closers[len(closers)-1], closers[:len(closers)-1]
			atKey = false
			if len(closers) == 0 {
				return out.String()
			}
		case r.at(",\n"):
			atKey = closer == "}" && (atKey || r.at(","))
			out.WriteString(r.takeBytes(1))
		case r.at(" \t#"):
			out.WriteString(" " + r.comment())
		case r.at(":") && (atKey || keyColon().MatchString(r.rest)):
			out.WriteString(r.takeBytes(1) + " ")
			atKey = false
		case r.at("!&*"):
			out.WriteString(r.properties(flowProperty))
		case r.at(`"'`):
			out.WriteString(r.quoted())
		case atKey:
			out.WriteString(r.plain(flowKeyEnd, flowUnsafe))
		case closer == "}":
			out.WriteString(r.flowPlain(flowValueEnd))
		default:
			out.WriteString(r.flowPlain(flowItemEnd))
		}
	}
	return out.String()
}

// flowPlain consumes a plain value in brackets, and folds the lines that continue it. A line that
// starts with "&&", for example, must not be respelled as a token of its own. A key or a collection
// does not continue the value, so that a missing comma remains an error.
func (r *respeller) flowPlain(end func() *regexp.Regexp) string {
	parts := []string{r.takePlain(end)}
	var lineEnds int
	for {
		gap := lineGap().FindString(r.rest)
		next := r.rest[len(gap):]
		next = next[:end().FindStringIndex(next)[0]]
		isEntry := notPlainLine().MatchString(next) || strings.IndexAny(next, "[{") == 0
		if gap == "" || next == "" || isEntry {
			return quoteIf(flowUnsafe, strings.Join(parts, "")) + strings.Repeat("\n", lineEnds)
		}
		n := strings.Count(r.takeBytes(len(gap)), "\n")
		parts = append(parts, cmp.Or(strings.Repeat("\n", n-1), " "), r.takePlain(end))
		lineEnds += n
	}
}

// properties consumes any tags, anchors and aliases, and returns their new spelling.
func (r *respeller) properties(pattern func() *regexp.Regexp) string {
	var out strings.Builder
	for r.at("!&*") {
		token := r.take(pattern)
		kind, name := token[:1], strings.TrimSpace(token[1:])
		if kind == "&" && name != "" {
			r.anchors[name] = cmp.Or(r.anchors[name], len(r.anchors)+1)
		}
		switch {
		case kind != "!" && r.anchors[name] > 0:
			token = fmt.Sprint(kind, r.anchors[name])
		case !coreTag().MatchString(token):
			token = escapedTag + url.QueryEscape(token)
		}
		out.WriteString(token + " ")
		r.take(lineIndent)
	}
	return out.String()
}

// plain consumes a scalar without quotes, and quotes it if it matches unsafe.
func (r *respeller) plain(end, unsafe func() *regexp.Regexp) string {
	return quoteIf(unsafe, r.takePlain(end))
}

// takePlain consumes the text before the first match of end, and returns it without tabs. YAML would
// keep them, which would change the passwords and paths that are in use.
func (r *respeller) takePlain(end func() *regexp.Regexp) string {
	return strings.ReplaceAll(r.takeBytes(end().FindStringIndex(r.rest)[0]), "\t", "")
}

func quoteIf(unsafe func() *regexp.Regexp, text string) string {
	if unsafe().MatchString(text) {
		return strconv.Quote(text) // YAML has all of Go's escapes
	}
	return text
}

// quoted consumes a scalar in quotes, and replaces the escapes of JSON that the library lacks.
func (r *respeller) quoted() string {
	text := r.take(quotedScalar)
	switch {
	case text == "": // the quote is not closed
		return r.takeBytes(len(r.rest))
	case text[0] == '\'':
		return text
	}
	return jsonEscape().ReplaceAllStringFunc(text, func(escape string) string {
		if isPair := len(escape) > len(`\uffff`); isPair || escape == `\/` {
			_ = json.Unmarshal([]byte(`"`+escape+`"`), &escape) // the library rejects an invalid one
		}
		return escape
	})
}
