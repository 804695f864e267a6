package release

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/document"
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
// Inline documents are stored as YAML, unless the file is JSON or specifies "format: json".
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
		r.Changes = append(r.Changes, Change{Path: path, Value: value})
	}
	for _, path := range slices.Sorted(maps.Keys(d.Files)) {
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
