package config_test

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
)

// panickingCodec panics when it decodes the number 0.
type panickingCodec struct{ config.Codec }

func (c panickingCodec) Decode(data []byte, into any) error {
	if string(data) == "0" {
		panic("division by zero")
	}
	return c.Codec.Decode(data, into)
}

func TestPanicInCodecIsDecodeError(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		codec := panickingCodec{config.JSON}
		op.put(path, "1")
		v := must(config.Bind[int](t.Context(), reader{app}, path, codec))
		defer v.Close()
		if err := v.Set(t.Context(), 0); err == nil {
			t.Error("Set of an undecodable value succeeded, want an error")
		}

		op.put(path, "0")
		synctest.Wait()
		_, bindErr := config.Bind[int](t.Context(), reader{app}, path, codec)
		for call, err := range map[string]error{
			"Err": v.Err(), "Bind": bindErr, "Update": v.Update(t.Context(), func(*int) error { return nil }),
		} {
			if !errors.As(err, new(*config.DecodeError)) {
				t.Errorf("%s = %v, want a DecodeError", call, err)
			}
		}
		if got := v.Load(); got != 1 {
			t.Errorf("Load = %d, want the last valid value, 1", got)
		}

		op.put(path, "2")
		wantInt(t, v, 2, nil)
	})
}

func TestLoggedDecodeErrorQuotesNoValue(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put(path, "a: 1")
		group := config.NewGroup(reader{app})
		v := must(config.Bind[map[string]int](t.Context(), group, path, config.YAML))
		defer v.Close()
		op.put(path, "a: 1\nsecret-key: secret-value")
		synctest.Wait()

		_, bindErr := config.Bind[map[string]int](t.Context(), reader{app}, path, config.YAML)
		_, snapshotErr := group.Snapshot(t.Context())
		for call, err := range map[string]error{
			"Err": v.Err(), "Bind": bindErr, "Snapshot": snapshotErr,
			"Update": v.Update(t.Context(), func(*map[string]int) error { return nil }),
		} {
			var log strings.Builder
			slog.New(slog.NewTextHandler(&log, nil)).Warn("invalid", "err", err)
			if text := log.String(); strings.Contains(text, "secret") || !strings.Contains(text, "line 2") {
				t.Errorf("logged error of %s = %q, want the line without its content", call, text)
			}
		}
	})
}

type timeouts struct {
	Read    time.Duration            `json:"read" toml:"read"`
	ByName  map[string]time.Duration `json:"by_name,omitempty" toml:"by_name,omitempty"`
	Quoted  time.Duration            `json:"quoted,string,omitempty" toml:"quoted,omitempty"`
	Retries []time.Duration          `json:"retries,omitempty" toml:"retries,omitempty"`
}

func TestShortDurationNeedsUnit(t *testing.T) {
	const refused = time.Duration(-2)
	for number, want := range map[string]time.Duration{
		"0": 0, "-1": -1, "1000000": time.Millisecond, "30000000000": 30 * time.Second, `"30ns"`: 30,
		"1": refused, "30": refused, "30.0": refused, "3e1": refused, "0.5": refused, "999999": refused,
	} {
		for format, layout := range map[config.Format]string{config.JSON: `{"read": %s}`, config.TOML: "read = %s"} {
			var got timeouts
			text := fmt.Sprintf(layout, number)
			err := format.Decode([]byte(text), &got)
			if want == refused && !strings.Contains(fmt.Sprint(err), "with a unit") {
				t.Errorf("Decode(%s) = %v, %v, want a request for a unit", text, got.Read, err)
			}
			if want != refused && (err != nil || got.Read != want) {
				t.Errorf("Decode(%s) = %v, %v, want %v", text, got.Read, err, want)
			}
		}
	}
}

func TestDotEnvDurationNeedsUnit(t *testing.T) {
	var got struct {
		Timeout time.Duration `env:"TIMEOUT"`
	}
	if err := config.DotEnv.Decode([]byte("TIMEOUT=30"), &got); !strings.Contains(fmt.Sprint(err), "with a unit") {
		t.Errorf("Decode(TIMEOUT=30) = %v, want a request for a unit", err)
	}
}

func TestOnlyShortDurationsAreWrittenAsStrings(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		for _, format := range []config.Format{config.JSON, config.TOML} {
			path := "/config/" + string(format)
			v := must(config.Bind[timeouts](t.Context(), reader{app}, path, format))
			defer v.Close()
			for _, c := range []struct {
				value timeouts
				text  string
			}{
				{timeouts{Read: time.Millisecond}, "1000000"},
				{timeouts{Read: 999_999}, "999.999µs"},
				{timeouts{Read: time.Second, Retries: []time.Duration{1}}, "1000000000"},
				{timeouts{ByName: map[string]time.Duration{"a": 30}}, "30ns"},
				{timeouts{Quoted: 40}, "40ns"},
			} {
				expect := func(call string, err error) {
					stored := must(app.Read(t.Context(), tiers.Query{Path: path, Want: tiers.WantData})).Data
					if err != nil || !reflect.DeepEqual(v.Load(), c.value) || !strings.Contains(string(stored), c.text) {
						t.Errorf("%s(%+v) = %v, and stored %s, want %s", call, c.value, err, stored, c.text)
					}
				}
				expect("Set", v.Set(t.Context(), c.value))
				op.put(path, string(must(format.Encode(timeouts{Read: time.Hour}))))
				expect("Update", v.Update(t.Context(), func(x *timeouts) error { *x = c.value; return nil }))
			}
		}
	})
}
