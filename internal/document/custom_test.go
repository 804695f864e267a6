package document

import (
	"testing"

	"github.com/goccy/go-yaml/ast"
)

type syntaxText string

func (s *syntaxText) UnmarshalYAML(n ast.Node) error {
	*s = syntaxText(n.Type().String() + " " + n.String())
	return nil
}

func TestNodeUnmarshalerReceivesResolvedSubtree(t *testing.T) {
	d, err := Parse([]byte("base: &base 15\nlimit: *base\n"), YAML)
	if err != nil {
		t.Fatal(err)
	}
	var got struct{ Limit syntaxText }
	if err := d.Decode(&got, false); err != nil || got.Limit != "Integer 15" {
		t.Errorf("got %q, %v; want \"Integer 15\"", got.Limit, err)
	}
}
