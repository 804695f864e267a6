package config_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/config"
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
