package config_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

type maskedString string

func (maskedString) MarshalText() ([]byte, error) { return []byte("(hidden)"), nil }

type lowercaseString string

func (s lowercaseString) MarshalText() ([]byte, error) {
	return []byte(strings.ToLower(string(s))), nil
}

func forEachFormat(t *testing.T, f func(t *testing.T, op operator, format config.Format)) {
	t.Parallel()
	for _, format := range []config.Format{config.JSON, config.YAML, config.TOML} {
		t.Run(string(format), func(t *testing.T) {
			withHistory(t, func(t *testing.T, op operator, _ *hookedTier) { f(t, op, format) })
		})
	}
}

func TestWritesRefuseOnlyMaskedStrings(t *testing.T) {
	type login struct {
		Password maskedString `json:"password,omitempty" toml:"password,omitempty"`
		Level    lowercaseString
		Changed  time.Time
	}
	forEachFormat(t, func(t *testing.T, op operator, format config.Format) {
		ctx, secret := t.Context(), login{Password: "s3cret"}
		plain := must(config.Bind[login](ctx, op.node, path, format))
		defer plain.Close()
		withDefaults := must(config.Bind(ctx, op.node, path, format.Strict(), config.WithFieldDefaults(secret)))
		defer withDefaults.Close()
		for call, write := range map[string]func() error{
			"Set":                       func() error { return plain.Set(ctx, secret) },
			"Set with field defaults":   func() error { return withDefaults.Set(ctx, secret) },
			"Update of a missing znode": func() error { return plain.Update(ctx, func(l *login) error { *l = secret; return nil }) },
			"Update of the default":     func() error { return withDefaults.Update(ctx, func(*login) error { return nil }) },
		} {
			err := write()
			if err == nil { // the TOML library does not call the marshaler of a string
				if stored, _, _ := data.Get(ctx, op.node, path); !strings.Contains(string(stored), "s3cret") {
					t.Errorf("%s stored %s, want the secret or an error", call, stored)
				}
				op.remove(path)
			} else if !strings.Contains(err.Error(), "password: ") || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%s = %v, want an error with the key and without the secret", call, err)
			}
		}

		if err := plain.Set(ctx, login{Level: "INFO", Changed: time.Now()}); err != nil {
			t.Errorf("Set of a timestamp and a normalizing type = %v, want nil", err)
		}
		op.put(path, string(must(format.Encode(map[string]string{"password": "s3cret"}))))
		err := plain.Update(ctx, func(l *login) error {
			l.Level, l.Changed = "DEBUG", time.Now()
			return nil
		})
		if got := plain.Load(); err != nil || got.Password != "s3cret" || got.Level != "debug" {
			t.Errorf("Update beside a secret = %v, with the value %+v; want the new level and the same secret", err, got)
		}
	})
}

// vault is a document whose secrets have the type S.
type vault[S ~string] struct {
	Note     string
	Password S
	Keys     []S
	Tokens   map[string]S
	Accounts []account[S]
	Inner    *vault[S] `json:",omitempty" toml:",omitempty"`
}

type account[S ~string] struct {
	Active bool
	Key    S
}

func randomText(r *rand.Rand) string {
	texts := []string{"", "1.10", "null", "a: b", "# c", "\"'\\", "two\nlines\n", " é ", "[x]", "*a"}
	return texts[r.IntN(len(texts))]
}

func randomSecret(r *rand.Rand) string { return fmt.Sprint("s3cret", r.Uint32(), randomText(r)) }

// randomVault returns nested vaults, of which the outermost has collections of the given size.
func randomVault(r *rand.Rand, size, depth int) *vault[string] {
	v := &vault[string]{Note: randomText(r), Password: randomSecret(r), Tokens: map[string]string{}}
	for i := range size {
		v.Keys = append(v.Keys, randomSecret(r))
		v.Tokens[fmt.Sprint("t", i)] = randomSecret(r)
		v.Accounts = append(v.Accounts, account[string]{r.IntN(2) == 0, randomSecret(r)})
	}
	if depth > 1 {
		v.Inner = randomVault(r, 2, depth-1)
	}
	return v
}

// changeVault makes a random change. It reports whether that may require writing a secret.
func changeVault[S ~string](r *rand.Rand, v *vault[S], depth int) (writesSecret bool) {
	for range r.IntN(depth) {
		v = v.Inner
	}
	key, acct, token := r.IntN(len(v.Keys)), r.IntN(len(v.Accounts)), fmt.Sprint("t", r.IntN(4))
	secret := S(randomSecret(r))
	besideSecrets := []func(){
		func() { v.Note = randomText(r) },
		func() { delete(v.Tokens, token) },
		func() { v.Keys = slices.Delete(v.Keys, key, min(key+1, len(v.Keys)-1)) },
		func() { v.Accounts = slices.Delete(v.Accounts, acct, min(acct+1, len(v.Accounts)-1)) },
		func() {
			for i := range v.Accounts {
				v.Accounts[i].Active = !v.Accounts[i].Active
			}
		},
	}
	changes := slices.Concat(besideSecrets, []func(){
		func() { v.Password = secret },
		func() { v.Password = "" },
		func() { v.Keys[key] = secret },
		func() { v.Keys = slices.Insert(v.Keys, key, secret) },
		func() { v.Tokens[token] = secret },
		func() { v.Accounts[acct] = account[S]{true, secret} },
		func() { slices.Reverse(v.Keys) },
		func() { slices.Reverse(v.Accounts) },
	})
	i := r.IntN(len(changes))
	changes[i]()
	return i >= len(besideSecrets)
}

// checkUpdates checks that each random Update is either read back exactly, or fails without effect
// because it needs to write a masked secret.
func checkUpdates[S ~string](t *testing.T, op operator, format config.Format, seed uint64, size, depth, updates int) {
	r := rand.New(rand.NewPCG(seed, 0))
	op.put(path, string(must(format.Encode(randomVault(r, size, depth)))))
	v := must(config.Bind[vault[S]](t.Context(), op.node, path, format))
	defer v.Close()
	_, masked := any(S("")).(maskedString)
	want := v.Load()
	for i := range updates {
		var changed vault[S]
		var writesSecret bool
		err := v.Update(t.Context(), func(next *vault[S]) error {
			writesSecret = changeVault(r, next, depth)
			changed = *next
			return nil
		})
		switch {
		case err == nil:
			want = changed
		case !masked || !writesSecret:
			t.Fatalf("seed %d: Update %d = %v, want nil", seed, i, err)
		case !strings.Contains(err.Error(), "masks its value") || strings.Contains(err.Error(), "s3cret"):
			t.Fatalf("seed %d: Update %d = %v, want an error about the mask, without the secret", seed, i, err)
		}

		stored, _, readErr := data.Get(t.Context(), op.node, path)
		var got vault[S]
		must(0, format.Decode(must(stored, readErr), &got))
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: Update %d = %v, and the znode holds\n%.2000s\nwant %.2000s", seed, i, err, stored, fmt.Sprint(want))
		}
	}
}

func TestRandomUpdatesAreReadBack(t *testing.T) {
	forEachFormat(t, func(t *testing.T, op operator, format config.Format) {
		const size, depth, updates = 4, 2, 15
		for seed := range uint64(longtest.Pick(5, 50)) {
			checkUpdates[string](t, op, format, seed, size, depth, updates)
			checkUpdates[maskedString](t, op, format, seed, size, depth, updates)
		}
	})
}

// The documents are near the limits for a value under a validation rule: 1 MiB, and 200 levels.
func TestRandomUpdatesOfLargeDocumentsAreReadBack(t *testing.T) {
	longtest.Require(t)
	forEachFormat(t, func(t *testing.T, op operator, format config.Format) {
		const seed, size, depth, updates = 1, 9000, 198, 8
		checkUpdates[maskedString](t, op, format, seed, size, 1, updates)
		checkUpdates[maskedString](t, op, format, seed, 2, depth, updates)
	})
}
