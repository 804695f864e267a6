// Package openapi serves the OpenAPI document of the endpoints that applications use.
//
// The document has two sources, because applications can serve package discoveryhttp without the
// admin API: [servicejson.OpenAPI] describes service discovery, and openapi.yaml everything else.
package openapi

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

//go:embed openapi.yaml
var base string

// Handler returns a handler that serves the document, which it builds at its first request.
func Handler() http.HandlerFunc {
	document := sync.OnceValues(Document)
	return func(w http.ResponseWriter, _ *http.Request) {
		text, err := document()
		if err != nil {
			httpjson.Text(w, http.StatusInternalServerError, "build the OpenAPI document: "+err.Error())
			return
		}
		httpjson.Send(w, http.StatusOK, "application/yaml", text)
	}
}

// Document returns the document in YAML. It refers to no other file.
func Document() ([]byte, error) { return merge(base, servicejson.OpenAPI) }

// document is an OpenAPI document. Its parts remain YAML nodes, which keep the order of their keys.
type document struct {
	OpenAPI    string                          `yaml:"openapi"`
	Info       yaml.Node                       `yaml:"info"`
	Security   yaml.Node                       `yaml:"security,omitempty"`
	Paths      map[string]yaml.Node            `yaml:"paths"`
	Components map[string]map[string]yaml.Node `yaml:"components"` // by kind and name
}

// merge returns the first document with the paths and components of the second added. The first
// must have every kind of component that the second has.
func merge(first, second string) ([]byte, error) {
	var merged, added document
	if err := errors.Join(decode(first, &merged), decode(second, &added)); err != nil {
		return nil, err
	}

	if err := addEntries("paths", merged.Paths, added.Paths); err != nil {
		return nil, err
	}
	for kind, components := range added.Components {
		if err := addEntries(kind, merged.Components[kind], components); err != nil {
			return nil, err
		}
	}

	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(&merged), encoder.Close()); err != nil {
		return nil, err
	}
	return text.Bytes(), nil
}

// decode parses a document. It refuses unknown fields, which the merge would drop.
func decode(text string, d *document) error {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	decoder.KnownFields(true)
	return decoder.Decode(d)
}

// addEntries copies the entries of a section from src to dst. It refuses to replace one, because
// references to it would change their meaning.
func addEntries(section string, dst, src map[string]yaml.Node) error {
	if dst == nil {
		return fmt.Errorf("the first source has no %s", section)
	}
	for name, entry := range src {
		if _, exists := dst[name]; exists {
			return fmt.Errorf("both sources define %s in %s: rename one", name, section)
		}
		dst[name] = entry
	}
	return nil
}
