package validation

// Neither library can interrupt a compilation, so its work is estimated in advance from the shape
// of the source. Patterns are counted separately, by compilePattern.

import (
	"encoding/json"
	"regexp"
	"slices"

	"cel.dev/cel-go/common/ast"
)

// schemaShape holds the properties of a schema on which the time of its compilation depends. A
// reference can turn any object or Boolean into a subschema, so all of them count.
type schemaShape struct {
	subschemas, ids, depth work
	pointerBytes           work            // the total length of the subschemas' JSON pointers
	unusualTargets         map[string]bool // references to places that may hold no subschema
	local                  work            // the work that does not depend on these totals
}

// usualTarget matches the references whose targets the library has already seen as subschemas.
var usualTarget = regexp.MustCompile(
	`^[^#]*(#[^/%]*(/(\$defs|definitions|properties|allOf|anyOf|oneOf)/[^/%]+|/items)*)?$`)

// schemaCompileWork estimates the work of compiling a schema, which is given as a JSON value.
func schemaCompileWork(source any) work {
	s := schemaShape{unusualTargets: make(map[string]bool)}
	s.add(source, "", "", 0, 0)
	unusual := work(len(s.unusualTargets))

	each := work(20_000)                       // validation against the metaschema
	each += 4*s.subschemas + s.pointerBytes/64 // a linear search of the compiler's queue
	each += 30 * s.ids                         // a linear search of the resources
	// For an unusual target, the library copies its index and validates the subtree again.
	each += 100*unusual + 10_000*min(unusual, s.depth)
	return s.local + s.subschemas*each
}

// add counts a value and returns the number of its nodes. key and parentKey end its JSON pointer,
// whose length is pointer.
func (s *schemaShape) add(v any, parentKey, key string, depth, pointer work) (nodes work) {
	s.depth = max(s.depth, depth)
	s.local += 1000 + pointer*(20+depth) // the library builds pointers by repeated concatenation
	switch v := v.(type) {
	case bool, map[string]any:
		s.subschemas++
		s.pointerBytes += pointer
		object, _ := v.(map[string]any)
		for name, child := range object {
			nodes += s.add(child, key, name, depth+1, pointer+1+work(len(name)))
		}
	case []any:
		var containers work
		for _, child := range v {
			nodes += s.add(child, key, "", depth+1, pointer+4)
			if isContainer(child) {
				containers++
			}
		}
		// The metaschemas require unique items here, and may compare all pairs of containers.
		if slices.Contains([]string{"enum", "required", "type"}, key) ||
			parentKey == "dependencies" || parentKey == "dependentRequired" {
			s.local += 100 * containers * nodes
		}
	case string:
		switch key {
		case "$id", "id", "$dynamicAnchor":
			s.ids += 1 + work(len(v)/8)
		case "$ref", "$dynamicRef", "$recursiveRef":
			if !usualTarget.MatchString(v) {
				s.unusualTargets[v] = true
			}
		}
	case json.Number: // the library expands it to a fraction
		exponent := parseDecimal(string(v)).exponent
		digits := min(work(len(v))+work(max(exponent, -exponent)), 1e6)
		s.local += digits * digits / 10
	}
	return nodes + 1
}

// celParseWork estimates the work of creating an environment and parsing an expression.
func celParseWork(text string) work { return 500_000 + 3000*work(min(len(text), 4*maxCheck)) }

// celCheckWork estimates the work of type-checking an expression. The checker copies its type
// variables at each call, and formats a type at each of its levels. Literals make types deeper, and
// a map with a computed key can double a type's size, as in x.map(a, {a: a}).
func celCheckWork(parsed *ast.AST) work {
	var calls, doublings work
	var typeDepth func(e ast.NavigableExpr) work
	typeDepth = func(e ast.NavigableExpr) work {
		var deepest, sum work
		for _, child := range e.Children() {
			depth := typeDepth(child)
			deepest = max(deepest, depth)
			sum += depth
		}
		switch e.Kind() {
		case ast.CallKind:
			calls++
			if slices.Contains([]string{"of", "ofNonZeroValue", "type"}, e.AsCall().FunctionName()) {
				deepest++
			}
		case ast.ComprehensionKind: // the body's literals wrap the type of the range
			return sum
		case ast.MapKind:
			if slices.ContainsFunc(e.AsMap().Entries(), hasComputedKey) {
				doublings++
			}
			deepest++
		case ast.ListKind:
			deepest++
		}
		return deepest
	}

	depth := typeDepth(ast.NavigateAST(parsed))
	typeSize := depth + 1<<min(doublings, 20)
	return 100*calls*calls + 100*(calls+depth)*depth*typeSize
}

func hasComputedKey(e ast.EntryExpr) bool { return e.AsMapEntry().Key().Kind() != ast.LiteralKind }
