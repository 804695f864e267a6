package openapi

import (
	"strings"
	"testing"
)

func TestMergeRefusesToLoseDefinitions(t *testing.T) {
	const first = "{paths: {/a: {}}, components: {schemas: {A: {}}}}"
	for name, c := range map[string]struct{ second, want string }{
		"same path":      {"{paths: {/a: {}}}", "both sources define /a in paths"},
		"same component": {"{components: {schemas: {A: {}}}}", "both sources define A in schemas"},
		"new kind":       {"{components: {headers: {A: {}}}}", "has no headers"},
		"unknown field":  {"{tags: []}", "field tags not found"},
	} {
		if _, err := merge(first, c.second); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: merge error = %v, want %q", name, err, c.want)
		}
	}
}
