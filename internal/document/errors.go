package document

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
)

var (
	// ErrEmpty indicates a document that contains only white space, comments or null.
	ErrEmpty = errors.New("the document is empty")
	// ErrUnknownField indicates a key without a struct field during strict decoding.
	ErrUnknownField = errors.New("unknown field")

	errDepth      = fmt.Errorf("more than %d levels of nesting", maxDepth)
	errBareTag    = errors.New("a YAML tag has no value: quote strings that start with !")
	errUnknownTag = errors.New("unknown YAML tag: quote strings that start with !")
	errJoinedKey  = errors.New("a YAML key contains a colon and has no value: add a space after the colon, or the value null")
	errDuplicate  = errors.New("duplicate key")
	errExpansion  = errors.New("YAML aliases or dotenv references expand to too much data")
)

// Error describes an invalid document. Key and Err may quote its content; see [Redact].
type Error struct {
	Format Format // empty if unknown
	Line   int    // 1-based; 0 if unknown
	Key    string // such as servers[2].port; may be empty
	Err    error
}

func (e *Error) Error() string {
	text := e.Err.Error()
	if e.Key != "" {
		text = fmt.Sprintf("%.200s: %s", e.Key, text)
	}
	if e.Line > 0 {
		text = fmt.Sprintf("line %d: %s", e.Line, text)
	}
	return text
}

func (e *Error) Unwrap() error { return e.Err }

// Redact describes the *Error in err's chain by its format and position only. The message has no
// keys or values, so it is safe to publish. If there is no *Error, ok is false.
func Redact(err error) (msg string, ok bool) {
	e, ok := errors.AsType[*Error](err)
	switch {
	case !ok:
		return "", false
	case errors.Is(e, ErrEmpty):
		return ErrEmpty.Error(), true
	case e.Format == "":
		msg = "invalid document"
	default:
		msg = "invalid " + strings.ToUpper(string(e.Format))
	}
	if e.Line > 0 {
		msg += fmt.Sprintf(" at line %d", e.Line)
	}
	return msg, true
}

// finish is deferred by the package's exported functions. It adds the document format to the error,
// and recovers from panics in parsers and custom unmarshalers so that one document cannot crash all
// of its readers.
func finish(f *Format, err *error) {
	if p := recover(); p != nil {
		*err = &Error{Err: fmt.Errorf("panic while processing the document: %v", p)}
	}
	if e, ok := errors.AsType[*Error](*err); ok {
		e.Format = *f
	}
}

// hintNoBreakSpace extends a syntax error if its line or the previous one contains U+00A0, which
// is common in pasted text and looks like a space.
func hintNoBreakSpace(err error, text []byte) {
	e, ok := errors.AsType[*Error](err)
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !ok || number > e.Line {
			return
		}
		if number >= e.Line-1 && bytes.ContainsRune(line, '\u00a0') {
			e.Err = fmt.Errorf("%w (line %d contains a no-break space, U+00A0)", e.Err, number)
			return
		}
	}
}

// KeyPath formats the path servers/2/port as servers[2].port.
func KeyPath(path []string) string {
	var text strings.Builder
	for _, name := range path {
		switch {
		case name != "" && strings.Trim(name, "0123456789") == "":
			text.WriteString("[" + name + "]")
		case text.Len() > 0:
			text.WriteString("." + name)
		default:
			text.WriteString(name)
		}
	}
	return text.String()
}
