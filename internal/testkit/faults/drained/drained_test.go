package drained

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

type queue struct {
	items []string
	bytes atomic.Int64
	limit int
	err   error

	peers  map[string]any
	latest atomic.Pointer[queue]
}

func TestCensusFindsCountersBehindMapsAndAtomicPointers(t *testing.T) {
	const name = "internal/testkit/faults/drained.queue"
	root, peer, last := &queue{limit: 1}, &queue{items: []string{"a", "b"}}, new(queue)
	root.peers = map[string]any{"peer": peer, "self": root, "closed": &queue{items: []string{"c"}, err: io.EOF}}
	peer.latest.Store(last)
	last.bytes.Store(-7)

	c := take(map[string][]string{name: {"items", "bytes"}}, root)
	if want := map[string]int64{name + ".items": 2, name + ".bytes": -7}; !maps.Equal(c.Left, want) {
		t.Errorf("Left = %v, want %v", c.Left, want)
	}
	if c.Found[name] != 3 {
		t.Errorf("Found = %v, want 3 queues", c.Found)
	}
}

func TestCountersExistInCheckout(t *testing.T) {
	for name, want := range counters {
		dir, structName, _ := strings.Cut(name, ".")
		fields := fieldsOf(t, filepath.Join("../../../..", dir), structName)
		for _, field := range want {
			if !slices.Contains(fields, field) {
				t.Errorf("%s has no field %s: update the list of counters", name, field)
			}
		}
	}
}

// fieldsOf returns the names of the fields of a struct that a package declares.
func fieldsOf(t *testing.T, dir, structName string) (names []string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || spec.Name.Name != structName {
				continue
			}
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				for _, name := range field.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}
