package validation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxFindings limits the number of violations whose line numbers are looked up.
	maxFindings = 20
	// maxAlternativesText is the length after which a message describes no further alternatives.
	maxAlternativesText = 1000
)

// finding is one schema violation in a document.
type finding struct {
	key []string
	err *jsonschema.ValidationError
}

// omittedError is the jsonschema.ErrorKind of a violation whose details were discarded; see gate.
type omittedError struct{}

func (omittedError) KeywordPath() []string { return nil }

func (omittedError) LocalizedString(*message.Printer) string { return "details omitted" }

// firstViolation describes the violation that comes first in the document.
func firstViolation(e *jsonschema.ValidationError, in input) *tiers.ValueError {
	all := findings(e, maxFindings)
	first := slices.MinFunc(all, func(a, b finding) int {
		if order := cmp.Or(in.lineOf(a.key)-in.lineOf(b.key), slices.Compare(a.key, b.key)); order != 0 {
			return order
		}
		return strings.Compare(a.text(), b.text())
	})
	reason := first.text()
	if len(all) > 1 {
		reason += fmt.Sprintf("; and %d more", len(all)-1)
	}
	return &tiers.ValueError{
		Line: in.lineOf(first.key), Key: document.KeyPath(first.key), Reason: reason,
	}
}

// findings flattens a validation error tree into at least one and at most limit violations.
func findings(e *jsonschema.ValidationError, limit int) (all []finding) {
	switch k := e.ErrorKind.(type) {
	case *kind.AdditionalProperties:
		for _, name := range k.Properties[:min(limit, len(k.Properties))] {
			all = append(all, finding{append(slices.Clone(e.InstanceLocation), name), e})
		}
	case *kind.AnyOf, *kind.OneOf:
	default:
		for _, cause := range e.Causes {
			if _, omitted := cause.ErrorKind.(omittedError); !omitted && len(all) < limit {
				all = append(all, findings(cause, limit-len(all))...)
			}
		}
	}
	if len(all) == 0 {
		all = append(all, finding{e.InstanceLocation, e})
	}
	return all
}

func (f finding) text() string { return f.describe(maxAlternativesText) }

// describe returns the violation's message, with about limit bytes for its alternatives.
func (f finding) describe(limit int) string {
	switch f.err.ErrorKind.(type) {
	case *kind.AdditionalProperties:
		return "key is not allowed by the schema"
	case *kind.FalseSchema:
		return "the schema allows no value at this key"
	case *kind.AnyOf, *kind.OneOf:
		if len(f.err.Causes) > 0 {
			return f.describeAlternatives(limit)
		}
	}
	return f.err.ErrorKind.LocalizedString(message.NewPrinter(language.English))
}

func (f finding) describeAlternatives(limit int) string {
	const heading = "value matches none of the allowed alternatives: "
	limit -= len(heading)
	var forms []string
	for _, cause := range f.err.Causes {
		if limit <= 0 {
			break
		}
		first := findings(cause, 1)[0]
		key := document.KeyPath(first.key[min(len(f.key), len(first.key)):])
		form := strings.TrimPrefix(key+": "+first.describe(limit), ": ")
		forms = append(forms, form)
		limit -= len(form)
	}

	omitted := len(f.err.Causes) - len(forms)
	slices.Sort(forms)
	forms = slices.Compact(forms)
	if omitted > 0 {
		forms = append(forms, fmt.Sprintf("%d not shown", omitted))
	}
	return heading + strings.Join(forms, ", or ")
}
