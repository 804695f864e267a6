package config_test

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/unicode"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// shop is a document that every format can represent.
type shop struct {
	Name    string   `json:"name" yaml:"name" toml:"name" env:"NAME"`
	Limit   int      `json:"limit" yaml:"limit" toml:"limit" env:"LIMIT"`
	Rate    float32  `json:"rate" yaml:"rate" toml:"rate" env:"RATE"`
	Regions []string `json:"regions" yaml:"regions" toml:"regions" env:"REGIONS"`
	DB      struct {
		Port uint16 `json:"port" yaml:"port" toml:"port" env:"PORT"`
	} `json:"db" yaml:"db" toml:"db" envPrefix:"DB_"`
}

var documents = map[config.Format]string{
	config.JSON: "{\n\"name\": \"Müller\",\n\"limit\": 5,\n\"rate\": 0.5,\n" +
		"\"regions\": [\"eu\", \"us\"],\n\"db\": {\"port\": 5432},\n\"extra\": 1\n}\n",
	config.YAML: "# our shop\nname: Müller\nlimit: 5 # a day\nrate: 0.5\nregions: [eu, us]\ndb:\n  port: 5432\n" +
		"extra: 1\n",
	config.TOML: "# our shop\nname = \"Müller\"\nlimit = 5\nrate = 0.5\nregions = [\"eu\", \"us\"]\n" +
		"extra = 1\n[db]\nport = 5432\n",
	config.DotEnv: "# our shop\nexport NAME=\"Müller\"\nLIMIT=5 # a day\nRATE=0.5\nREGIONS=eu,us\n" +
		"DB_PORT=5432\nextra=1\n",
}

func (s shop) String() string {
	return fmt.Sprint([]any{s.Name, s.Limit, s.Rate, s.Regions, s.DB.Port})
}

const wantShop = "[Müller 5 0.5 [eu us] 5432]"

func TestDecodeAcceptsBOMAndCRLFAndUTF16(t *testing.T) {
	t.Parallel()
	encode := func(e unicode.Endianness) func(string) string {
		return func(s string) string {
			text, err := unicode.UTF16(e, unicode.UseBOM).NewEncoder().String(s)
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
	}
	encodings := map[string]func(string) string{
		"UTF-8":                 func(s string) string { return s },
		"with a BOM":            func(s string) string { return "\ufeff" + s },
		"CRLF":                  func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"UTF-16, little endian": encode(unicode.LittleEndian),
		"UTF-16, big endian":    encode(unicode.BigEndian),
	}
	for format, text := range documents {
		for name, encoding := range encodings {
			var s shop
			if err := format.Decode([]byte(encoding(text)), &s); err != nil || s.String() != wantShop {
				t.Errorf("%s, %s: Decode = %v, %v, want %s", format, name, s, err, wantShop)
			}
		}
		for name, encoding := range map[string]func(string) string{
			"line 2: the byte 0xfc is not valid UTF-8": func(s string) string {
				return strings.ReplaceAll(s, "ü", "\xfc")
			},
			"line 1: found a NUL byte": func(s string) string { return encode(unicode.LittleEndian)(s)[2:] },
		} {
			err := format.Decode([]byte(encoding(text)), new(shop))
			if err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v, want %q", format, err, name)
			}
		}
	}
}

func TestDecodeErrorsNameLineAndKey(t *testing.T) {
	t.Parallel()
	for format, cases := range map[config.Format][]struct{ old, new, want string }{
		config.JSON: {
			{`5,`, `"many",`, `line 3: limit: want int, found "many"`},
			{`5,`, `5.7,`, `line 3: limit: want int, found 5.7`},
			{`5432`, `-1`, `line 6: db.port: want uint16, found -1`},
			{`"us"`, `7`, `line 5: regions[1]: want string, found 7`},
			{`{"port": 5432}`, `[]`, `line 6: db: want struct`},
			{`5,`, `5`, `line 4: `},
			{`}` + "\n", ``, `line 7: `},
			{documents[config.JSON], "null", "empty"},
			{documents[config.JSON], " \n", "empty"},
		},
		config.YAML: {
			{`5 #`, `many #`, `line 3: limit: want int, found "many"`},
			{`5 #`, `5.7 #`, `line 3: limit: want int, found "5.7"`},
			{`5 #`, `"5.7" #`, `line 3: limit: want int, found "5.7"`},
			{`5432`, `-1`, `line 7: db.port: want uint16, found "-1"`},
			{`5432`, `70000`, `line 7: db.port: want uint16, found "70000"`},
			{`limit`, `name`, `line 3: `},
			{`[eu, us]`, `[eu`, `line 5: `},
			{`extra: 1`, "---\nextra: 1", `line 9: a second YAML document`},
			{`[eu, us]`, strings.Repeat("[", 1e5), `line 5: more than 1000 levels`},
			{`[eu, us]`, "\n" + strings.Repeat("- ", 1e5), `line 5: more than 1000 levels`},
			{documents[config.YAML], "# limit: 5\n", "empty"},
			{documents[config.YAML], "---\n", "empty"},
			{documents[config.YAML], "---\n# a\n---\n", "empty"},
			{documents[config.YAML], "~", "empty"},
			{documents[config.YAML], "", "empty"},
		},
		config.TOML: {
			{`= 5` + "\n", `= "many"` + "\n", `line 3: limit: `},
			{`= 5` + "\n", `= 5.7` + "\n", `line 3: limit: `},
			{`5432`, `-1`, `line 8: db.port: `},
			{`["eu", "us"]`, `["eu"`, `line 6: `},
			{documents[config.TOML], "# limit = 5\n", "empty"},
		},
		config.DotEnv: {
			{`5 #`, `many #`, `line 3: LIMIT: want int, found "many"`},
			{`5432`, `-1`, `line 6: DB_PORT: want uint16, found "-1"`},
			{`RATE=0.5`, `RATE`, `line 4: `},
			{`RATE=0.5`, `RA-TE=0.5`, `line 4: `},
			{`"Müller"`, `"Müller`, `line 2: a quote is not closed`},
			{documents[config.DotEnv], "# LIMIT=5\n", "empty"},
		},
	} {
		for _, c := range cases {
			if !strings.Contains(documents[format], c.old) {
				t.Fatalf("%s has no %q", format, c.old)
			}
			text := strings.Replace(documents[format], c.old, c.new, 1)
			err := format.Decode([]byte(text), new(shop))
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s with %q: %v, want %q", format, c.new, err, c.want)
			}
		}
	}
}

func TestStrictFindsUnknownFields(t *testing.T) {
	t.Parallel()
	for format, want := range map[config.Format]string{
		config.JSON: "line 7: extra", config.YAML: "line 8: extra", config.TOML: "line 6: extra",
		config.DotEnv: "line 7: extra",
	} {
		var e *config.FieldError
		err := format.Strict().Decode([]byte(documents[format]), new(shop))
		if !errors.As(err, &e) || err.Error() != want+": unknown field" {
			t.Errorf("%s: %v, want %s", format, err, want)
		}
		clean := strings.NewReplacer(`,`+"\n"+`"extra": 1`, "", "extra: 1", "", "extra = 1", "",
			"extra=1", "").Replace(documents[format])
		var s shop
		if err := format.Strict().Decode([]byte(clean), &s); err != nil || s.String() != wantShop {
			t.Errorf("%s: Decode without the unknown field = %v, %v, want %s", format, s, err, wantShop)
		}
	}
}

func TestFormatsRoundTripValues(t *testing.T) {
	t.Parallel()
	variables := map[string]string{"A": "007", "B": "a \"b\" $c #d", "C": "two\nlines", "D": "",
		"E": "it's", "F": `back\slash`, "G": "-5"}
	for format := range documents {
		data, err := format.Encode(variables)
		if err != nil {
			t.Errorf("%s: Encode = %v, want nil", format, err)
			continue
		}
		back := make(map[string]string)
		if err := format.Decode(data, &back); err != nil || fmt.Sprint(back) != fmt.Sprint(variables) {
			t.Errorf("%s: Decode = %v, %v, want the encoded map:\n%s", format, back, err, data)
		}
	}
	for _, format := range []config.Format{config.JSON, config.YAML, config.TOML} {
		var empty map[string]int
		data, err := format.Encode(empty)
		if format == config.TOML {
			continue // encodes to an empty document, which Decode rejects
		}
		if err := errors.Join(err, format.Decode(data, &empty)); err != nil || empty == nil {
			t.Errorf("%s: a nil map encodes to %q and decodes with error %v, want an empty map",
				format, data, err)
		}
	}
}

// An older application must preserve the fields that only newer versions know.
func TestUpdateKeepsUnknownFields(t *testing.T) {
	t.Parallel()
	for format, want := range map[config.Format][]string{
		config.JSON: {`"extra": 1`, `"limit": 6`, `"port": 5432`},
		config.YAML: {"extra: 1", "limit: 6 # a day", "port: 5432", "# our shop"},
		config.TOML: {"extra = 1", "limit = 6", "port = 5432"},
	} {
		n := newNode(t)
		n.write(t, documents[format])
		v, err := config.Bind[shop](t.Context(), n.node(), path, format)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if err := v.Update(t.Context(), func(s *shop) error { s.Limit++; return nil }); err != nil {
			t.Fatal(err)
		}
		view, err := n.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
		for _, part := range want {
			if err != nil || !strings.Contains(string(view.Data), part) {
				t.Errorf("%s: %q is missing in\n%s\n%v", format, part, view.Data, err)
			}
		}
	}
}

func TestUpdateRefusesToLoseFieldsInLists(t *testing.T) {
	type server struct {
		Host string `json:"host"`
	}
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `[{"host":"a","port":1}]`)
		v, err := config.Bind[[]server](t.Context(), n.node(), path, config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		err = v.Update(t.Context(), func(s *[]server) error {
			*s = append(*s, server{Host: "b"})
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), "would lose them") {
			t.Errorf("Update = %v, want an error about losing unknown fields", err)
		}
	})
}

func TestEnvAndFlagsOverrideValueWithoutBeingStored(t *testing.T) {
	t.Setenv("SHOP_LIMIT", "3000000000")
	t.Setenv("SHOP_DB_PORT", "1")
	std := flag.NewFlagSet("std", flag.ContinueOnError)
	std.Int("db-port", 0, "")
	std.Int("limit", 7, "")
	long := pflag.NewFlagSet("long", pflag.ContinueOnError)
	long.StringSlice("regions", nil, "")
	if err := errors.Join(std.Parse([]string{"-db-port", "2"}),
		long.Parse([]string{"--regions", "ap,sa"})); err != nil {
		t.Fatal(err)
	}
	n := newNode(t)
	v, err := config.Bind(t.Context(), n.node(), path, config.YAML, config.WithEnv[shop]("SHOP_"),
		config.WithFlags[shop](std), config.WithFlags[shop](long), config.WithDefault(shop{Name: "none"}))
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if got := v.Load().String(); got != "[none 3000000000 0 [ap sa] 2]" {
		t.Errorf("default with overrides = %s, want [none 3000000000 0 [ap sa] 2]", got)
	}
	if err := v.Update(t.Context(), func(s *shop) error { s.Name, s.Limit = "x", 5; return nil }); err != nil {
		t.Fatal(err)
	}
	if got := v.Load().String(); got != "[x 3000000000 0 [ap sa] 2]" {
		t.Errorf("value with overrides = %s, want [x 3000000000 0 [ap sa] 2]", got)
	}
	view, err := n.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if err != nil || !strings.Contains(string(view.Data), "limit: 5\n") {
		t.Errorf("stored document = %s, %v, want limit 5", view.Data, err)
	}
	t.Setenv("SHOP_LIMIT", "many")
	_, err = config.Bind(t.Context(), n.node(), path, config.YAML, config.WithEnv[shop]("SHOP_"))
	if err == nil || !strings.Contains(err.Error(), `SHOP_LIMIT: want int, found "many"`) {
		t.Errorf("Bind with a variable of the wrong type = %v, want an error that names it", err)
	}
	if _, err := config.Bind(t.Context(), n.node(), path, config.YAML,
		config.WithEnv[int]("SHOP_")); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("Bind of an int with WithEnv = %v, want ErrBadArguments", err)
	}
}

// The check that rejects fractions applies only to integer fields, not to durations or other types.
func TestYAMLAcceptsFractionsInNonIntegerFields(t *testing.T) {
	t.Parallel()
	type times struct {
		Wait  time.Duration  `yaml:"wait"`
		Rate  float32        `yaml:"rate"`
		Any   any            `yaml:"any"`
		Text  string         `yaml:"text"`
		Rates map[string]any `yaml:"rates"`
	}
	var got times
	err := config.YAML.Decode([]byte("wait: 1.5s\nrate: 1.5\nany: 1.5\ntext: '1.10'\nrates: {a: 1.5}\n"), &got)
	if err != nil || got.Wait != 1500*time.Millisecond || got.Rate != 1.5 || got.Any != 1.5 ||
		got.Text != "1.10" || got.Rates["a"] != 1.5 {
		t.Errorf("Decode = %+v, %v, want every fraction preserved", got, err)
	}
}

func TestOverridesDoNotModifyDefaultOrReachZnode(t *testing.T) {
	type database struct {
		Password string `env:"PASSWORD"`
	}
	type settings struct {
		DB    *database
		Limit int `env:"LIMIT"`
	}
	t.Setenv("SHOP_PASSWORD", "local secret")
	n, defaults := newHistoryNode(t, 1), settings{DB: &database{"none"}}
	v := must(config.Bind(t.Context(), n, path, config.JSON,
		config.WithDefault(defaults), config.WithEnv[settings]("SHOP_")))
	defer v.Close()
	if got := v.Load().DB.Password; got != "local secret" {
		t.Errorf("loaded password = %q, want that of the environment", got)
	}
	if got := defaults.DB.Password; got != "none" {
		t.Errorf("default password after Bind = %q, want none", got)
	}

	if err := v.Update(t.Context(), func(s *settings) error { s.Limit++; return nil }); err != nil {
		t.Fatal(err)
	}
	stored := must(n.Tier().Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})).Data
	if want := `{"DB":{"Password":"none"},"Limit":1}`; string(stored) != want {
		t.Errorf("Update stored %s, want %s", stored, want)
	}
}
