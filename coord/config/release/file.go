package release

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// releaseFile is the schema of a release file. V represents an inline value.
type releaseFile[V any] struct {
	Name    string            `yaml:"name,omitempty"`
	Message string            `yaml:"message,omitempty"`
	Format  string            `yaml:"format,omitempty"`
	Base    map[string]int64  `yaml:"base,omitempty"`
	Values  map[string]V      `yaml:"values,omitempty"`
	Files   map[string]string `yaml:"files,omitempty"`
	Delete  []string          `yaml:"delete,omitempty"`

	// The rollout settings are parsed by package rollout.
	Stage    any `yaml:"stage,omitempty"`
	For      any `yaml:"for,omitempty"`
	While    any `yaml:"while,omitempty"`
	Services any `yaml:"watch-service,omitempty"`
}

// Parse parses a release file in YAML or JSON:
//
//	name: sale
//	message: raise limits for the sale
//	values:
//	  /config/limits: 500                      # stored as text
//	  /config/features: {new_checkout: true}   # stored as a document
//	files:
//	  /config/nginx: nginx.conf                # loaded by calling open
//	delete: [/config/banner]
//	base: {/config/limits: 3}                  # optional: the expected current versions
//
// The file may also contain rollout settings; see rollout.ParseHow.
//
// The key "format" selects json or yaml for inline documents. Without it, they have the syntax of
// the file, but [Prepare] converts a document to JSON if its znode holds a JSON object or array.
func Parse(text []byte, open func(file string) ([]byte, error)) (r Release, err error) {
	var d releaseFile[*document.Node]
	doc, err := document.Parse(text, document.YAML)
	if err == nil {
		err = errors.Join(doc.Ambiguity, doc.Decode(&d, true))
	}
	switch {
	case errors.Is(err, document.ErrEmpty):
		return r, errors.New("the release file is empty")
	case errors.Is(err, document.ErrUnknownField):
		return r, fmt.Errorf("%w: a release has name, message, values, files, delete, base, format, stage, for, while and watch-service", err)
	case err != nil:
		return r, err
	case d.Format != "" && d.Format != "yaml" && d.Format != "json":
		return r, fmt.Errorf("format %q: want yaml or json", d.Format)
	}

	r = Release{Name: d.Name, Message: d.Message}
	for _, path := range slices.Sorted(maps.Keys(d.Values)) {
		node := d.Values[path]
		value, err := valueOf(node, d.Format == "json" || d.Format == "" && doc.Syntax == document.JSON)
		if err != nil {
			return r, fmt.Errorf("line %d: %s: %w", node.Line, path, err)
		}
		isDocument := node.Kind == document.Map || node.Kind == document.List
		r.Changes = append(r.Changes,
			Change{Path: path, Value: value, followsZnode: isDocument && d.Format == ""})
	}
	for _, path := range slices.Sorted(maps.Keys(d.Files)) {
		if d.Files[path] == "" {
			return r, fmt.Errorf(`%s: missing file name under "files"`, path)
		}
		value, err := open(d.Files[path])
		if err != nil {
			return r, fmt.Errorf("%s: %w", path, err)
		}
		r.Changes = append(r.Changes, Change{Path: path, Value: value})
	}
	for _, path := range d.Delete {
		r.Changes = append(r.Changes, Change{Path: path, Delete: true})
	}

	positions := make(map[string]int, len(r.Changes))
	for i, c := range r.Changes {
		positions[c.Path] = i
	}
	for path, number := range d.Base {
		i, ok := positions[path]
		if !ok {
			return r, fmt.Errorf("the release file lists %s under \"base\", but does not change that path", path)
		}
		r.Changes[i].Base = &number
	}
	return r, nil
}

// valueOf returns the znode data for an inline value: a scalar as written, or a document.
func valueOf(n *document.Node, asJSON bool) ([]byte, error) {
	switch {
	case n.Kind == document.Null:
		return nil, errors.New(`missing value: write '' for an empty value, or list the path ` +
			`under "delete"`)
	case n.Kind != document.Map && n.Kind != document.List:
		return []byte(n.Text), nil
	case asJSON:
		return n.JSON()
	}
	return n.YAML()
}

// keepJSON converts an inline YAML document to JSON if it replaces a JSON document, whose readers
// would reject YAML.
func (s *Step) keepJSON(ctx context.Context, t tiers.Tier) error {
	if !s.followsZnode || !s.Exists || isJSONDocument(s.Value) {
		return nil
	}
	current, err := large.Read(ctx, t, s.Path, s.Was, nil)
	if err != nil || !isJSONDocument(current) {
		return err
	}

	doc, err := document.Parse(s.Value, document.YAML)
	if err == nil {
		s.Value, err = valueOf(doc.Root, true)
	}
	if err != nil {
		return fmt.Errorf("convert the value to JSON, which the znode holds: %w", err)
	}
	return nil
}

// isJSONDocument reports whether data is a JSON object or array.
func isJSONDocument(data []byte) bool {
	text, err := document.ReadText(data)
	text = bytes.TrimSpace(text)
	return err == nil && json.Valid(text) && (text[0] == '{' || text[0] == '[')
}

// Format returns a release file from which Parse recovers every value byte for byte. Values that
// are not UTF-8 are written as !!binary.
func Format(r *Release) ([]byte, error) {
	d := releaseFile[string]{Name: r.Name, Message: r.Message, Values: make(map[string]string),
		Base: make(map[string]int64)}
	for _, c := range r.Changes {
		if c.Base != nil {
			d.Base[c.Path] = *c.Base
		}
		if c.Delete {
			d.Delete = append(d.Delete, c.Path)
			continue
		}
		d.Values[c.Path] = string(c.Value)
	}
	return document.Encode(d, document.YAML)
}
