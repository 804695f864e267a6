package validation

import (
	"fmt"
	"math/bits"
	"strings"

	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// call runs a function and counts its work. Searches count as they proceed. Other functions are
// charged before the library runs them.
func (e *evaluation) call(c *countedCall, args []ref.Val) ref.Val {
	if result := e.search(c, args); result != nil {
		return result
	}

	// map() and filter() append to a list in place, which makes it forget its size.
	if list, ok := args[0].(traits.MutableLister); ok && c.name == operators.Add {
		if listLength(list) == 0 {
			e.accumulated[c.id] = 0
		}
		e.accumulated[c.id] += e.size(args[1]) - 1
		e.limitSize(e.accumulated[c.id])
		return c.callLibrary(args)
	}

	promote(c, args)
	if err := checkDivision(c, args); err != nil {
		return err
	}
	e.spend(e.predictWork(c.name, args))
	result := c.callLibrary(args)
	if c.name == "slice" || c.name == "flatten" || c.name == "lists.range" {
		e.spend(listLength(result) * elementWork)
	}
	if listLength(result)+textLength(result) > 0 {
		e.limitSize(e.size(result))
	}
	return result
}

// search runs the functions that compare values or match patterns. It returns nil for other
// functions, and for arguments of other types.
func (e *evaluation) search(c *countedCall, args []ref.Val) ref.Val {
	switch c.name {
	case operators.Equals:
		return types.Bool(e.equal(args[0], args[1]))
	case operators.NotEquals:
		return types.Bool(e.notEqual(c, args))
	case overloads.Matches:
		return e.matches(args[0], args[1], c.pattern)
	}

	first, firstIsList := args[0].(traits.Lister)
	last, lastIsList := args[len(args)-1].(traits.Lister)
	if c.name == operators.In && lastIsList {
		return types.Bool(e.contains(last, args[0]))
	}
	if !firstIsList || !lastIsList {
		return nil
	}
	switch c.name {
	case "distinct":
		return e.distinct(first)
	case "sets.contains", "hasAll":
		return types.Bool(e.containsAll(first, last))
	case "hasOnly":
		return types.Bool(e.containsAll(last, first))
	case "sets.equivalent", "hasExactly":
		return types.Bool(e.containsAll(first, last) && e.containsAll(last, first))
	case "sets.intersects", "hasAny":
		return types.Bool(e.containsAny(last, first))
	}
	return nil
}

// predictWork returns the work of a library function. A function without a case is assumed to take
// linear time. If the result would be too large, predictWork cancels the check.
func (e *evaluation) predictWork(name string, args []ref.Val) work {
	const runeWork, timeZoneWork = 5, 10_000
	first, last := args[0], args[len(args)-1]
	var text, items work
	for _, arg := range args {
		text += textLength(arg)
		items += listLength(arg)
	}

	switch name {
	case "type", "dyn", "first", "last", "slice", "optional.of", "optional.ofNonZeroValue":
		return 0
	case operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals,
		overloads.StartsWith, overloads.EndsWith:
		return min(textLength(first), textLength(last)) / 32
	case operators.Add, overloads.Contains, "bytes":
		return text/5 + items*elementWork/2
	case operators.In: // a map
		return text / 64
	case "string":
		data, _ := first.(types.Bytes)
		return work(len(data))
	case overloads.Size:
		counted, _ := first.(types.String)
		return work(len(counted)) * 3 / 4
	case "indexOf", "lastIndexOf":
		return text*runeWork + textLength(first)*textLength(args[1])
	case "split":
		return text + occurrences(args, 2)*5*elementWork
	case "replace":
		count := occurrences(args, 3)
		text += count * textLength(args[2])
		e.limitSize(text / bytesPerElement)
		return text + count*elementWork
	case "join":
		text = e.size(first)*bytesPerElement + items*text
		e.limitSize(text / bytesPerElement)
		return text + items*elementWork
	case "format":
		return text*runeWork + e.size(last)*elementWork*2/3
	case "hasValue":
		if len(args) > 1 {
			return min(e.size(first), e.size(last)) * elementWork
		}
	case "sort", "@sortByAssociatedKeys":
		return (listLength(last)*elementWork/2 + e.size(last)) * work(1+bits.Len64(uint64(items)))
	}
	if zone, ok := last.(types.String); ok && first.Type() == types.TimestampType {
		if zone != "UTC" && !strings.Contains(string(zone), ":") { // the zone is loaded from a file
			return timeZoneWork + text*runeWork
		}
	}
	return text*runeWork + items*elementWork
}

// occurrences returns how often the first argument of split() or replace() contains the second, up
// to the optional limit in args[limitAt].
func occurrences(args []ref.Val, limitAt int) work {
	text, _ := args[0].(types.String)
	part, _ := args[1].(types.String)
	count := work(strings.Count(string(text), string(part)))
	if len(args) > limitAt {
		if limit, ok := args[limitAt].(types.Int); ok && limit >= 0 {
			return min(count, work(limit))
		}
	}
	return count
}

// matches implements the function of that name. p is nil unless the expression is a constant.
func (e *evaluation) matches(subject, expression ref.Val, p *pattern) ref.Val {
	text, isText := subject.(types.String)
	source, isSource := expression.(types.String)
	if !isText || !isSource {
		return types.NoSuchOverloadErr()
	}
	if p == nil {
		var err error
		if p, err = e.computedPattern(string(source)); err != nil {
			return types.WrapErr(err)
		}
	}
	found, used := p.match(string(text), e.left)
	e.spend(used)
	return types.Bool(found)
}

func (e *evaluation) computedPattern(text string) (*pattern, error) {
	const maxCached, maxCachedLength = 100, 256
	e.spend(work(len(text)))
	if p := e.patterns[text]; p != nil {
		return p, nil
	}
	p, err := compileCELPattern(text, func(w work) error {
		e.spend(w / 4) // the full weights also account for memory, which the cache limits here
		return nil
	})
	if len(e.patterns) < maxCached && len(text) <= maxCachedLength {
		e.patterns[text] = p
	}
	return p, err
}

func compileCELPattern(text string, spend func(work) error) (*pattern, error) {
	p, err := compilePattern(text, spend)
	if err == nil && len(p.program.Inst) > maxPattern {
		return nil, fmt.Errorf("regex program size %d exceeds limit of %d: use smaller repetition counts, or a \"pattern\" in a schema", len(p.program.Inst), maxPattern)
	}
	return p, err
}
