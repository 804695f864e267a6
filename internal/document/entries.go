package document

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/text/textfile"
)

// maxAliasedNodes limits the number of values that the aliases of a file of entries stand for.
const maxAliasedNodes = 100_000

// ErrNotMapping is the error of an [Entry] that stands for a whole document.
var ErrNotMapping = errors.New("want lines of KEY: VALUE")

// These errors do not quote the file, because an unquoted password can look like a tag or an alias.
var (
	errTag      = errors.New(`the YAML tag is unsupported or does not match its value: remove it, or quote a value that starts with "!"`)
	errAnchor   = errors.New(`the YAML anchor has no value or no valid name: quote a value that starts with "&"`)
	errAlias    = errors.New(`the YAML alias has no anchor: quote a value that starts with "*"`)
	errMerge    = errors.New(`the YAML merge key "<<" is unsupported: repeat the keys`)
	errKey      = errors.New("the YAML key is a list or a mapping: want a name")
	errHidden   = errors.New(`the text follows an empty YAML document: remove it, or remove the lines "---" before it`)
	errAliasing = fmt.Errorf("the YAML aliases stand for more than %d values", maxAliasedNodes)
)

// Entry is a key of the top-level mapping of a YAML file, with its value.
type Entry struct {
	Key string
	// Value has the line of the key. Its scalars keep their text, so that 0640 and 007 mean what
	// their setting defines: only true and false are of kind Bool, and none is a Number. If Err is
	// set, the value is Null, and has the line of the fault.
	Value *Node
	// Document is the index of the entry's document in the file.
	Document int
	// Marks lists the value's tag as written, "&" if it has an anchor, and "*" if it is an alias.
	Marks []string
	// Err is the reason why the entry cannot be applied.
	Err error
}

// ParseEntries parses a YAML file of settings or credentials. It differs from [Parse] in these ways:
//
//   - It follows YAML 1.2 where the library does not; see [respell].
//   - Only a syntax error fails the file. Other faults belong to an entry, and keys may repeat.
//   - No error quotes the file. A syntax error is an *Error with a line.
//   - Invalid UTF-8 is read as U+FFFD.
//   - The file may have any number of documents. Each one after an empty document is a single
//     faulty entry, because releases up to 0.12.0 ignored it, and it may grant access.
func ParseEntries(data []byte) (entries []Entry, err error) {
	defer finish(new(YAML), &err)
	if data, err = textfile.Normalize(data); err != nil {
		return nil, err
	}
	text, invalid := respell(string([]rune(string(data))))
	roots, err := parseStream(text)
	// An unclosed bracket can cause an error of respell, and a line break one of the library.
	if err != nil && !errors.Is(invalid, errLineBreak) {
		return nil, locateSyntaxError(text, err)
	}
	if invalid != nil {
		return nil, invalid
	}

	var r entryReader
	var afterEmpty bool
	for i, root := range roots {
		if root.Tag == "!!null" {
			afterEmpty = true
			continue
		}
		if afterEmpty {
			entries = append(entries, Entry{Value: &Node{Line: root.Line}, Document: i, Err: errHidden})
			continue
		}
		if root.Kind != yaml.MappingNode || root.Style&yaml.TaggedStyle != 0 {
			entries = append(entries, Entry{Value: &Node{Line: root.Line}, Document: i, Err: ErrNotMapping})
			continue
		}
		for pair := range slices.Chunk(root.Content, 2) {
			key, value, err := r.readPair(pair)
			if err != nil {
				value = &Node{Line: r.line}
			}
			entries = append(entries, Entry{key, value, i, marksOf(pair[1]), err})
		}
	}
	return entries, nil
}

// parseStream returns the roots of the documents, except for an explicit null such as "~".
func parseStream(text string) (roots []*yaml.Node, err error) {
	for stream := newYAMLDecoder([]byte(text)); ; {
		var doc yaml.Node
		if err := stream.Decode(&doc); errors.Is(err, io.EOF) {
			return roots, nil
		} else if err != nil {
			return nil, err
		}
		if root := doc.Content[0]; root.Tag != "!!null" || root.Value == "" {
			roots = append(roots, root)
		}
	}
}

// locateSyntaxError returns err with the first line that causes it. The library reports no line
// for some errors, and the start of the enclosing mapping for others.
func locateSyntaxError(text string, err error) error {
	lines := strings.SplitAfter(text, "\n")
	located := yamlSyntaxError(err)
	located.Line = 1 + sort.Search(len(lines)-1, func(last int) bool {
		_, other := parseStream(strings.Join(lines[:last+1], ""))
		return other != nil && other.Error() == err.Error()
	})
	switch problem := located.Err.Error(); {
	case strings.HasPrefix(problem, "unknown anchor"): // the message quotes its name
		located.Err = errAlias
	case strings.Contains(problem, "escape"), strings.Contains(problem, "hexdecimal"):
		located.Err = errEscape
	}
	hintNoBreakSpace(located, []byte(text))
	return located
}

// tagOf returns the tag of y as written, or "" if it has none. For a malformed anchor or an alias
// without an anchor, it returns that token.
func tagOf(y *yaml.Node) string {
	if y.Style&yaml.TaggedStyle == 0 {
		return ""
	}
	return strings.TrimPrefix(y.Tag, escapedTag)
}

func marksOf(y *yaml.Node) (marks []string) {
	tag := tagOf(y)
	if y.Kind == yaml.AliasNode || strings.HasPrefix(tag, "*") {
		marks = append(marks, "*")
	} else if tag != "" && tag[0] != '&' {
		marks = append(marks, tag)
	}
	if y.Anchor != "" || strings.HasPrefix(tag, "&") {
		marks = append(marks, "&")
	}
	return marks
}

// entryReader converts the syntax trees of entries to Nodes.
type entryReader struct {
	aliasDepth int // the number of aliases that are being expanded
	aliased    int // the number of values that aliases have stood for
	line       int // of the latest key or value outside an alias
}

func (r *entryReader) readPair(pair []*yaml.Node) (string, *Node, error) {
	name := resolveAlias(pair[0]).Value
	key, err := r.read(pair[0])
	switch {
	case isMergeKey(pair[0]):
		return name, nil, errMerge
	case err != nil:
		return name, nil, err
	case !key.IsScalar():
		return name, nil, errKey
	}
	value, err := r.read(pair[1])
	if err == nil {
		value.Line = key.Line
	}
	return name, value, err
}

func (r *entryReader) read(y *yaml.Node) (*Node, error) {
	n := &Node{Line: y.Line}
	if r.aliasDepth == 0 {
		r.line = y.Line
	}
	if y.Kind == yaml.AliasNode {
		y = y.Alias
		r.aliasDepth++
		defer func() { r.aliasDepth-- }()
	}
	if r.aliasDepth > 0 {
		r.aliased++
		if r.aliasDepth > maxDepth || r.aliased > maxAliasedNodes {
			return nil, errAliasing
		}
	}
	if err := checkMarks(y); err != nil {
		return nil, err
	}

	switch {
	case y.Kind == yaml.SequenceNode:
		n.Kind = List
		for _, child := range y.Content {
			item, err := r.read(child)
			if err != nil {
				return nil, err
			}
			n.Items = append(n.Items, item)
		}
	case y.Kind == yaml.MappingNode:
		n.Kind = Map
		for pair := range slices.Chunk(y.Content, 2) {
			key, item, err := r.readPair(pair)
			if err != nil {
				return nil, err
			}
			if n.set(key, item) {
				return nil, fmt.Errorf("the key in line %d is repeated", item.Line)
			}
		}
	case y.Tag == "!!null":
	case y.Tag == "!!bool" && (y.Value == "true" || y.Value == "false"):
		n.Kind, n.Text = Bool, y.Value
	case y.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		n.Kind, n.Text = String, strings.TrimSpace(y.Value)
	default:
		n.Kind, n.Text = String, y.Value
	}
	return n, nil
}

// checkMarks accepts only the tags of YAML's core schema, and anchors with a value.
func checkMarks(y *yaml.Node) error {
	tag := tagOf(y)
	if name, verbatim := strings.CutPrefix(tag, "!<tag:yaml.org,2002:"); verbatim && strings.HasSuffix(name, ">") {
		tag = "!!" + strings.TrimSuffix(name, ">")
	}
	untagged := yaml.Node{Kind: y.Kind, Style: y.Style &^ yaml.TaggedStyle, Value: y.Value}
	isText := slices.Contains([]string{"!!str", "!!int", "!!float", "!!bool"}, tag)
	switch {
	case strings.HasPrefix(tag, "*"):
		return errAlias
	case strings.HasPrefix(tag, "&"), tag == "" && y.Tag == "!!null" && y.Anchor != "":
		return errAnchor
	case tag == "", tag == untagged.ShortTag(), isText && y.Kind == yaml.ScalarNode:
		return nil
	}
	return errTag
}

// Texts returns the text of a scalar, or those of a list of scalars. Null has the empty text.
func (n *Node) Texts() (texts []string, err error) {
	switch n.Kind {
	case Map:
		return nil, errors.New("want a plain value or a list of them, found a mapping")
	case List:
		for _, item := range n.Items {
			if !item.IsScalar() {
				return nil, fmt.Errorf("line %d: want a plain value in the list", item.Line)
			}
			texts = append(texts, item.Text)
		}
		return texts, nil
	}
	return []string{n.Text}, nil
}
