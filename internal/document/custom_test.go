package document_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/strata-coord/strata/internal/document"
)

// Node stands for the interface ast.Node of goccy/go-yaml.
type Node interface{ GetPath() string }

type (
	fromNode        string
	fromNodeContext string
	fromV3Node      string
)

func (*fromNode) UnmarshalYAML(Node) error                         { return nil }
func (*fromNodeContext) UnmarshalYAML(context.Context, Node) error { return nil }
func (*fromV3Node) UnmarshalYAML(*yaml.Node) error                 { return nil }

func TestNodeUnmarshalerOfGoccyFailsWithRemedy(t *testing.T) {
	d, err := document.Parse([]byte("other: 1\nlimit: 15\n"), document.YAML)
	if err != nil {
		t.Fatal(err)
	}
	for name, into := range map[string]any{
		"field":   new(struct{ Limit fromNode }),
		"pointer": new(struct{ Limit *fromNode }),
		"context": new(struct{ Limit fromNodeContext }),
	} {
		got := fmt.Sprint(d.Decode(into, false))
		if !strings.HasPrefix(got, "line 2: limit:") || !strings.Contains(got, "UnmarshalYAML([]byte) error") {
			t.Errorf("%s: Decode = %s, want the position and the remedy", name, got)
		}
	}

	var ignored struct{ Limit fromV3Node }
	if err := d.Decode(&ignored, false); err != nil || ignored.Limit != "15" {
		t.Errorf("with the unmarshaler of yaml.v3, Decode = %q, %v; want 15", ignored.Limit, err)
	}
}
