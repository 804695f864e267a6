package validation

import (
	"cmp"
	"errors"
	"maps"
	"math/big"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// gate bounds the work and memory of applying a subschema.
//
// The library has no limits, and no hook that runs before its keywords. Every link to a subschema
// is therefore replaced by a link to an empty schema whose only extension is a gate. The gate
// counts the work, and then asks the library to apply the real subschema.
//
// The library also keeps every error: 25,000 wrong items under a "oneOf" of 250 constants make six
// million. Once it holds maxKeptErrors, a gate replaces the errors of alternatives with a shared
// placeholder, and skips a required subschema if another one has already failed the parent. Neither
// changes whether the document is valid.
//
// The library rejects NaN and the infinities before it calls an extension, but true and {} accept
// them. These two subschemas therefore get no gate where they apply to the root, a property or an
// item. Their parent counts the work instead.
type gate struct {
	*subschema
	role role
}

// role specifies whether a subschema's failure implies the failure of its parent.
type role bool

const (
	required    role = true
	alternative role = false
)

const maxKeptErrors = 10_000

// These weights are the work of applying a subschema, without that of its own subschemas.
const (
	gateWork     work = 300 // up to and including the checks of keywords.check
	applyWork    work = 600
	nestingWork  work = 2  // for each enclosing subschema, which the library searches for cycles
	keyWork      work = 60 // for each key of the value
	nameWork     work = 10 // for each name in "required" or in a dependency
	trackingWork work = 80 // for each key or item that "unevaluated*" must track
	boundWork    work = 800
	formatWork   work = 500
)

// subschema is the part of a gate that all links to a subschema share.
type subschema struct {
	run      *schemaRun
	body     *jsonschema.Schema // without the keywords that the next field checks
	keywords keywords
	guard    *schemaGuard
	omitted  *jsonschema.ValidationError // the placeholder for errors that are not kept

	anyOf, oneOf           choice
	objectWork, numberWork work
	childWork              work // for each property or item, of the subschemas without a gate

	dependencyWork map[string]work // for an object that has the key
}

// frame describes one application of a subschema.
type frame struct {
	nesting  int  // the number of enclosing applications
	level    int  // the depth of the value in the document
	tracks   bool // the library tracks the value's unevaluated keys or items
	optional bool // this subschema or an enclosing one is an alternative
	failed   bool // a required subschema has failed
}

// Validate implements jsonschema.SchemaExt.
func (g *gate) Validate(ctx *jsonschema.ValidatorContext, v any) {
	r := g.run
	r.visits++
	parent, kept := r.frame, r.kept
	own := frame{nesting: parent.nesting + 1, level: len(ctx.ValueLocation())}
	own.optional = parent.optional || g.role == alternative
	own.tracks = g.body.UnevaluatedProperties != nil || g.body.UnevaluatedItems != nil ||
		parent.tracks && parent.level == own.level
	overhead := work(own.nesting) * nestingWork
	if own.tracks {
		overhead += work(length(v)) * trackingWork
	}
	r.spend(gateWork + overhead)
	full := kept >= maxKeptErrors
	if acceptsAll(g.body) || full && parent.failed && g.role == required {
		return
	}

	var err error
	mismatch := g.keywords.check(v, r)
	if mismatch == nil {
		r.spend(applyWork + overhead + g.workFor(v) + work(length(v))*g.childWork)
		if r.ambiguity == nil {
			r.ambiguity = g.guard.check(v, r.input)
		}
		visits := r.visits
		r.frame = own
		err = g.apply(ctx, v)
		r.frame = parent
		if err == nil {
			r.kept = kept
			return
		}
		if r.visits == visits && g.delegates() {
			// No other gate ran, so the library may have found a cycle. Describing it is quadratic.
			r.spend(work(own.nesting) * work(own.nesting))
		}
	}

	r.frame.failed = parent.failed || g.role == required
	switch {
	case full && own.optional:
		ctx.AddErr(g.omitted)
	case mismatch != nil:
		ctx.AddError(mismatch)
		r.kept++
	default:
		ctx.AddErr(err)
		const namesPerError = 16 // an error can list all missing or additional keys
		r.kept += 1 + (length(v)+int(g.requiredWork(v)/nameWork))/namesPerError
	}
}

// acceptsAll reports whether x is true or {}. x may be nil.
func acceptsAll(x *jsonschema.Schema) bool { return x != nil && x.Bool != nil && *x.Bool }

// apply makes the library apply the subschema, without the alternatives that cannot match.
func (s *subschema) apply(ctx *jsonschema.ValidatorContext, v any) error {
	x := s.body
	anyOf, oneOf := x.AnyOf, x.OneOf // an enclosing application of x may still need them
	x.AnyOf, x.OneOf = s.anyOf.narrow(v, s.run), s.oneOf.narrow(v, s.run)
	err := ctx.Validate(x, v, nil)
	x.AnyOf, x.OneOf = anyOf, oneOf
	return err
}

// choice holds all alternatives of an "anyOf" or "oneOf", each of which is a gate's schema.
type choice struct {
	alternatives []*jsonschema.Schema
	exclusive    bool // "oneOf"
}

// narrow omits alternatives whose type or constant excludes v. A long list of constants is the
// usual way to document an enum, and the library would build an error for each of them.
func (c choice) narrow(v any, r *schemaRun) []*jsonschema.Schema {
	const maxDescribed = 8 // an error message describes all alternatives of such a short list
	all := c.alternatives
	if len(all) <= maxDescribed {
		return all
	}
	possible := func(x *jsonschema.Schema) bool {
		g, _ := x.Extensions[0].(*gate)
		return g.keywords.allow(v, r)
	}

	switch first := slices.IndexFunc(all, possible); {
	case first < 0 && r.kept >= maxKeptErrors:
		return all[:1]
	case first < 0:
		return all
	case !c.exclusive:
		return all[first:]
	case !slices.ContainsFunc(all[first+1:], possible):
		return all[first : first+1]
	}
	return all // the error for two matches reports their positions
}

// delegates reports whether the subschema applies other subschemas to the same value.
func (s *subschema) delegates() bool {
	x := s.body
	return cmp.Or(x.Ref, x.Not, x.If) != nil ||
		len(x.AllOf)+len(x.AnyOf)+len(x.OneOf)+len(x.DependentSchemas)+len(x.Dependencies) > 0
}

// lookupWork returns the work of looking up names in an object.
func lookupWork(names []string) (w work) {
	for _, name := range names {
		w += nameWork + work(len(name)/16)
	}
	return w
}

// requiredWork returns the work of checking that v has its required keys.
func (s *subschema) requiredWork(v any) work {
	w := s.objectWork
	if object, ok := v.(map[string]any); ok && len(s.dependencyWork) > 0 {
		for key := range object {
			w += s.dependencyWork[key]
		}
	}
	return w
}

// workFor returns the part of an application's work that depends on the value.
func (s *subschema) workFor(v any) work {
	switch v := v.(type) {
	case string:
		if s.body.Format != nil || s.numberWork > 0 { // the guard parses strings under bounds
			return formatWork + 10*work(len(v))
		}
		return work(len(v))
	case map[string]any:
		w := s.requiredWork(v)
		for key := range v {
			w += keyWork + work(len(key)/16)
		}
		return w
	case int64, uint64, float64:
		return s.numberWork
	}
	return 0
}

// addGate returns the schema that replaces a link to x. It also adds gates to all links that are
// reachable from x.
func (c *schemaCompiler) addGate(x *jsonschema.Schema, r role) (*jsonschema.Schema, error) {
	s := c.subschemas[x]
	if s == nil {
		var err error
		if s, err = c.newSubschema(x); err != nil {
			return nil, err
		}
		c.subschemas[x] = s // before the recursion, because references can form cycles
		if err := c.addGatesBelow(s); err != nil {
			return nil, err
		}
	}
	return &jsonschema.Schema{Location: x.Location, DraftVersion: x.DraftVersion,
		Extensions: []jsonschema.SchemaExt{&gate{s, r}}}, nil
}

func (c *schemaCompiler) newSubschema(x *jsonschema.Schema) (*subschema, error) {
	if x.DynamicRef != nil || x.RecursiveRef != nil {
		return nil, errors.New("$dynamicRef and $recursiveRef are not supported: use $ref")
	}
	if x.Ref != nil && c.budget != nil {
		if err := checkReference(c.source, x); err != nil {
			return nil, err
		}
	}
	guard, err := c.newGuard(x) // before takeKeywords removes the type
	if err != nil {
		return nil, err
	}
	s := &subschema{run: c.run, body: x, guard: guard, keywords: takeKeywords(x, c.run),
		anyOf: choice{alternatives: x.AnyOf}, oneOf: choice{alternatives: x.OneOf, exclusive: true},
		omitted: &jsonschema.ValidationError{ErrorKind: omittedError{}}}

	s.dependencyWork = make(map[string]work)
	for name, others := range x.DependentRequired {
		s.dependencyWork[name] += lookupWork(others)
	}
	for name, dependency := range x.Dependencies {
		others, _ := dependency.([]string)
		s.dependencyWork[name] += lookupWork(others)
	}
	s.objectWork = lookupWork(slices.Concat(x.Required,
		slices.Collect(maps.Keys(x.DependentSchemas)), slices.Collect(maps.Keys(s.dependencyWork))))

	for _, bound := range []*big.Rat{
		x.Minimum, x.Maximum, x.ExclusiveMinimum, x.ExclusiveMaximum, x.MultipleOf,
	} {
		if bound != nil {
			s.numberWork = max(s.numberWork, boundWork+work(bound.Num().BitLen()+bound.Denom().BitLen())/4)
		}
	}
	return s, nil
}

// addGatesBelow replaces the links from s to other subschemas with gates, in place.
func (c *schemaCompiler) addGatesBelow(s *subschema) (err error) {
	one := func(y *jsonschema.Schema, r role) *jsonschema.Schema {
		if y != nil && err == nil {
			y, err = c.addGate(y, r)
		}
		return y
	}
	list := func(all []*jsonschema.Schema, r role) {
		for i, y := range all {
			all[i] = one(y, r)
		}
	}

	x := s.body
	x.Not = one(x.Not, alternative)
	x.If = one(x.If, alternative)
	list(x.AnyOf, alternative)
	list(x.OneOf, alternative)

	for _, link := range []**jsonschema.Schema{&x.Ref, &x.Then, &x.Else, &x.PropertyNames,
		&x.ContentSchema} {
		*link = one(*link, required)
	}
	list(x.AllOf, required)
	for name, y := range x.DependentSchemas {
		x.DependentSchemas[name] = one(y, required)
	}
	for name, dependency := range x.Dependencies {
		if y, ok := dependency.(*jsonschema.Schema); ok {
			x.Dependencies[name] = one(y, required)
		}
	}
	if err != nil {
		return err
	}
	return c.addChildGates(s)
}

// addChildGates is the part of addGatesBelow for the subschemas of properties and items.
func (c *schemaCompiler) addChildGates(s *subschema) (err error) {
	one := func(y *jsonschema.Schema, r role) *jsonschema.Schema {
		if acceptsAll(y) {
			s.childWork = max(s.childWork, gateWork)
		} else if y != nil && err == nil {
			y, err = c.addGate(y, r)
		}
		return y
	}
	list := func(all []*jsonschema.Schema) {
		for i, y := range all {
			all[i] = one(y, required)
		}
	}

	x := s.body
	for re, y := range x.PatternProperties {
		if acceptsAll(y) {
			s.childWork += gateWork // a key can match every pattern
		}
		x.PatternProperties[re] = one(y, required)
	}
	for name, y := range x.Properties {
		x.Properties[name] = one(y, required)
	}

	x.Contains = one(x.Contains, alternative)
	list(x.PrefixItems)
	for _, link := range []**jsonschema.Schema{&x.UnevaluatedProperties, &x.Items2020,
		&x.UnevaluatedItems} {
		*link = one(*link, required)
	}
	for _, link := range []*any{&x.AdditionalProperties, &x.Items, &x.AdditionalItems} {
		switch y := (*link).(type) {
		case *jsonschema.Schema:
			*link = one(y, required)
		case []*jsonschema.Schema:
			list(y)
		}
	}
	return err
}
