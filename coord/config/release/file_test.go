package release_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestInlineDocumentWithoutFormatKeepsJSON(t *testing.T) {
	const (
		file   = "values: {/v: {b: 1.10}}"
		asYAML = "{b: 1.10}\n"
		asJSON = "{\n  \"b\": 1.10\n}\n"
	)
	for name, c := range map[string]struct{ current, file, want string }{
		"JSON object":       {`{"a": 1}`, file, asJSON},
		"JSON array":        {"\ufeff [1]\r\n", file, asJSON},
		"JSON scalar":       {"1", file, asYAML},
		"YAML":              {"{a: 1}", file, asYAML},
		"empty":             {"", file, asYAML},
		"missing":           {"{}", "values: {/new: {b: 1.10}}", asYAML},
		"explicit format":   {"{}", "format: yaml\n" + file, asYAML},
		"JSON file":         {"a: 1", `{"name": "r", "values": {"/v": {"b": 1.10}}}`, asJSON},
		"inline list":       {"{}", "values: {/v: [x]}", "[\n  \"x\"\n]\n"},
		"inline JSON":       {"[1, 2]\n", "values: {/v: [1, 2]}", "[1, 2]\n"},
		"inline text":       {"{}", "values: {/v: 'b: 1'}", "b: 1"},
		"not a JSON number": {"{}", "values: {/v: {pin: 007}}", "007 is not a JSON number"},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.Run(t, memtier.Options{Histories: 10}, func(t *testing.T, cluster *clustertest.Cluster) {
				n := cluster.NewNode()
				defer n.Leave()
				if _, err := data.Put(t.Context(), n, "/v", []byte(c.current)); err != nil {
					t.Fatal(err)
				}
				r, err := release.Parse([]byte(c.file), nil)
				if err != nil {
					t.Fatal(err)
				}
				r.Name = "r"

				p, err := release.Prepare(t.Context(), n, r)
				if err != nil && !strings.Contains(err.Error(), c.want) {
					t.Errorf("Prepare = %v, want %q", err, c.want)
				}
				if err == nil && string(p.Steps[0].Value) != c.want {
					t.Errorf("planned value = %q, want %q", p.Steps[0].Value, c.want)
				}
			})
		})
	}
}

func TestParseRefusesMissingFileName(t *testing.T) {
	_, err := release.Parse([]byte("files: {/config/g: }"), func(string) ([]byte, error) { return nil, nil })
	if err == nil || !strings.Contains(err.Error(), "/config/g: missing file name") {
		t.Errorf("Parse = %v, want an error about the missing file name", err)
	}
}
