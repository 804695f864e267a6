package config_test

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/document"
)

func TestFieldDefaultsFillMissingFields(t *testing.T) {
	type pool struct{ Min, Max int }
	type settings struct {
		Limit   int `json:"limit,omitempty" toml:"limit,omitempty"`
		Pool    *pool
		Weights map[string]int
	}
	withNode(t, func(t *testing.T, n node) {
		for f, text := range map[config.Format]string{
			config.JSON: `{"pool": {"min": 0}}`, config.YAML: "pool: {min: 0}", config.TOML: "pool.min = 0",
		} {
			n.write(t, text)
			v, err := config.Bind(t.Context(), n.node(), path, f,
				config.WithFieldDefaults(settings{100, &pool{1, 9}, map[string]int{"a": 1, "b": 2}}))
			if err != nil {
				t.Fatal(err)
			}
			expect := func(err error, want settings) {
				t.Helper()
				if got := v.Load(); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s: got %+v, %v; want %+v", f, got, err, want)
				}
			}
			initial := settings{100, &pool{0, 9}, map[string]int{"a": 1, "b": 2}}
			changed := settings{0, &pool{0, 5}, map[string]int{"b": 2}}
			expect(nil, initial)
			expect(v.Update(t.Context(), func(s *settings) error {
				s.Limit, s.Pool.Max = 0, 5
				delete(s.Weights, "a")
				return nil
			}), changed)
			n.write(t, text)
			expect(nil, initial)
			expect(v.Set(t.Context(), changed), changed)
			v.Close()
		}
	})
}

func TestDecodePreservesStringsAndParsesDurations(t *testing.T) {
	t.Parallel()
	for _, s := range []string{"000415", "1.10", "+4930123456", "pa$5W0RD", "True", "2026-01-02"} {
		for f, text := range map[config.Format]string{
			config.JSON: `{"wait": "30s", "text": "` + s + `"}`, config.YAML: "wait: 30s\ntext: " + s,
			config.TOML: "wait = '30s'\ntext = '" + s + "'", config.DotEnv: "WAIT=30s\nTEXT=" + s,
		} {
			var got struct {
				Text string        `env:"TEXT"`
				Wait time.Duration `env:"WAIT"`
			}
			if err := f.Decode([]byte(text), &got); err != nil || got.Text != s || got.Wait != 30*time.Second {
				t.Errorf("Decode(%q) = %+v, %v, want the exact string and 30s", text, got, err)
			}
		}
	}
}

func TestDecodeErrorsCanBeRedacted(t *testing.T) {
	t.Parallel()
	for f, text := range map[config.Format]string{config.YAML: "limit: x", config.DotEnv: "LIMIT=x"} {
		err := f.Decode([]byte(text), new(shop))
		if _, ok := document.Redact(err); !ok || !errors.As(err, new(*config.FieldError)) {
			t.Errorf("%s: Decode = %#v, want a FieldError that can be redacted", f, err)
		}
	}
}

func TestEmptyDotEnvValueClearsDefault(t *testing.T) {
	type database struct {
		Host string `env:"HOST"`
		User string `env:"USER"`
	}
	type settings struct {
		Limit int       `env:"LIMIT"`
		Tags  []string  `env:"TAGS"`
		DB    *database `envPrefix:"DB_"`
	}
	got, want := settings{1, []string{"x"}, &database{"h", "u"}}, settings{1, nil, &database{"", "u"}}
	err := config.DotEnv.Decode([]byte("LIMIT=\nTAGS=\nDB_HOST=\nUSER="), &got)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestUpdateCreatesZnodeFromEmptyDefault(t *testing.T) {
	t.Parallel()
	for _, format := range []config.Format{config.JSON, config.YAML, config.TOML, config.DotEnv} {
		defaults := map[string]string{}
		v := must(config.Bind(t.Context(), newHistoryNode(t, 1), path, format,
			config.WithDefault(defaults)))
		err := v.Update(t.Context(), func(m *map[string]string) error { (*m)["A"] = "b"; return nil })
		v.Close()
		if err != nil || v.Load()["A"] != "b" {
			t.Errorf("%s: Update = %v with the value %v, want A=b", format, err, v.Load())
		}
		if len(defaults) > 0 {
			t.Errorf("%s: default after Update = %v, want it empty", format, defaults)
		}
	}
}
