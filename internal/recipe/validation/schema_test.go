package validation

import (
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func TestPanicDuringValidationRejectsValue(t *testing.T) {
	t.Parallel()
	c := mustCompile(t, schemaRule(`{"type":"string"}`))
	c.schema.root.Format = &jsonschema.Format{Validate: func(v any) error {
		if v == "bad" {
			panic("defect")
		}
		return nil
	}}

	err := c.Check(valueOf(`"bad"`), new(Budget))
	if err == nil || !strings.Contains(err.Error(), "panicked: defect") {
		t.Errorf("Check = %v, want an error that reports the panic", err)
	}
	if err := c.Check(valueOf(`"good"`), new(Budget)); err != nil {
		t.Errorf("Check after a panic = %v, want success", err)
	}
}

func TestPanicDuringCompilationRejectsRule(t *testing.T) {
	t.Parallel()
	// The library does not expect that math/big can fail to parse a JSON number.
	const text = `{"multipleOf":0e99999999999999999999}`
	if _, err := CompileNew("/app", schemaRule(text), new(Budget)); err == nil {
		t.Errorf("CompileNew(%s) succeeded, want an error", text)
	}
}
