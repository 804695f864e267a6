package validation

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// noLoader rejects all external schema references, so that a rule cannot make a member read files
// or contact other hosts.
type noLoader struct{}

func (noLoader) Load(url string) (any, error) { return nil, externalReferenceError(url) }

var errExternalReference = errors.New("external reference")

func externalReferenceError(target string) error {
	return fmt.Errorf("%w %s is not allowed: move the definition to $defs", errExternalReference, target)
}

// checkReference returns an error if the "$ref" of x names a file that no "$id" stands for. source
// is the whole schema.
//
// If the base URL has no path, like schemaURL or a URN, the library resolves every relative
// reference to that base instead of calling noLoader. "pool.json" then means the schema itself.
func checkReference(source any, x *jsonschema.Schema) error {
	idKey := "$id"
	if x.DraftVersion == 4 {
		idKey = "id"
	}

	var target, declared string // the reference, and the nearest ID as written
	base := &url.URL{Path: "/"} // as the author means it
	pathless := true            // the library's base has no path
	for _, object := range enclosingObjects(source, x.Location) {
		target, _ = object["$ref"].(string)
		text, _ := object[idKey].(string)
		id, err := url.Parse(text)
		if err != nil || text == "" || text[0] == '#' {
			continue
		}
		declared = strings.TrimSuffix(text, "#")
		base = base.ResolveReference(id)
		// Older drafts ignore the keywords beside a reference.
		if id.IsAbs() && (target == "" || x.DraftVersion >= 2019) {
			pathless = id.Opaque != ""
		}
	}

	file, _, _ := strings.Cut(target, "#")
	ref, err := url.Parse(file)
	if err != nil || file == "" || file == declared || ref.IsAbs() || !pathless {
		return err
	}
	if meant := base.ResolveReference(ref); meant.Host != base.Host || meant.Path != base.Path {
		return externalReferenceError(file)
	}
	return nil
}

// enclosingObjects returns the objects from the root of source down to the one at a subschema's
// location. It returns nil for a location in one of the library's metaschemas.
func enclosingObjects(source any, location string) (objects []map[string]any) {
	pointer, ok := strings.CutPrefix(location, schemaURL+"#")
	if !ok {
		return nil
	}
	at := any(map[string]any{"": source}) // a pointer's first token is empty
	for token := range strings.SplitSeq(pointer, "/") {
		token, _ = url.PathUnescape(token) // the library has escaped it
		switch parent := at.(type) {
		case map[string]any:
			at = parent[strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")]
		case []any:
			if i, err := strconv.Atoi(token); err == nil && 0 <= i && i < len(parent) {
				at = parent[i]
			}
		}
		if object, ok := at.(map[string]any); ok {
			objects = append(objects, object)
		}
	}
	return objects
}
