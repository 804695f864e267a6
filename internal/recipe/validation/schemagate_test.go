package validation

import "testing"

func TestEmptySubschemaAcceptsInfinityAndNaN(t *testing.T) {
	t.Parallel()
	const (
		object = "a: .inf"
		list   = "--- [.nan, -.inf]"
		draft7 = `"$schema":"http://json-schema.org/draft-07/schema#",`
	)
	for text, value := range map[string]string{
		`{}`:                             "--- .inf",
		`{"properties":{"a":{}}}`:        object,
		`{"patternProperties":{"a":{}}}`: object,
		`{"additionalProperties":{}}`:    object,
		`{"unevaluatedProperties":true}`: object,
		`{"items":true}`:                 list,
		`{"prefixItems":[true]}`:         list,
		`{"contains":true}`:              list,
		`{"unevaluatedItems":true}`:      list,
		`{` + draft7 + `"items":{}}`:     list,

		`{` + draft7 + `"items":[{}],"additionalItems":{}}`: list,
	} {
		if got := checkWithin(t, smallLimit, schemaRule(text), value); got != "" {
			t.Errorf("check of %q against %s = %q, want success", value, text, got)
		}
	}
}
