package authfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// entry is one user's entry in a file.
type entry[C comparable] struct {
	name        string
	line        int
	credentials []C
	mistake     error
}

// repeats reports whether e and earlier, which has the same name or is nil, are valid and equal.
func (e *entry[C]) repeats(earlier *entry[C]) bool {
	return earlier != nil && e.mistake == nil && earlier.mistake == nil &&
		slices.Equal(e.credentials, earlier.credentials)
}

// parse returns the credentials of the valid entries, and the mistakes of the others. It skips a
// duplicate of a valid entry, and fails if the file cannot be split into entries.
func (f Format[C]) parse(src []byte) (valid []C, mistakes confparse.Errors, err error) {
	parsed, err := document.ParseEntries(src)
	if syntax, ok := errors.AsType[*document.Error](err); ok {
		return nil, nil, fmt.Errorf("line %d is not YAML: want lines like %s", syntax.Line, f.Example)
	} else if err != nil {
		return nil, nil, err
	}

	var entries []*entry[C]
	latest := make(map[string]*entry[C]) // by name
	for _, p := range parsed {
		if errors.Is(p.Err, document.ErrNotMapping) {
			mistakes.Add(fmt.Errorf("line %d: want lines like %s", p.Value.Line, f.Example))
			continue
		}
		e := &entry[C]{name: p.Key, line: p.Value.Line, mistake: p.Err}
		if e.mistake == nil {
			e.credentials, e.mistake = f.Parse(e.name, p.Value)
		}
		if !e.repeats(latest[e.name]) {
			entries, latest[e.name] = append(entries, e), e
		}
	}
	if len(entries) == 0 {
		return nil, nil, mistakes.Err()
	}

	f.markConflicts(entries)
	for _, e := range entries {
		if e.mistake == nil {
			valid = append(valid, e.credentials...)
		} else {
			mistakes.Add(fmt.Errorf("line %d: %w", e.line, e.mistake))
		}
	}
	return valid, mistakes, nil
}

// markConflicts sets the mistake of every entry that is part of a conflict. Keeping one of them
// would let the order of the lines decide on a client's permissions.
func (f Format[C]) markConflicts(entries []*entry[C]) {
	type key struct{ conflict, key string }
	type claimant struct {
		*entry[C]
		value any
	}
	claimants := make(map[key][]claimant)
	for _, e := range entries {
		claims := []Claim{{Conflict: "the same name", Key: e.name, Value: e}}
		for _, c := range e.credentials {
			if f.Claims != nil {
				claims = append(claims, f.Claims(c)...)
			}
		}
		for _, c := range claims {
			if k := (key{c.Conflict, c.Key}); c.Key != "" {
				claimants[k] = append(claimants[k], claimant{e, c.Value})
			}
		}
	}

	for k, all := range claimants {
		for _, a := range all {
			i := slices.IndexFunc(all, func(b claimant) bool { return b.value != a.value })
			if i >= 0 && a.mistake == nil {
				a.mistake = fmt.Errorf("this user and the user at line %d have %s", all[i].line, k.conflict)
			}
		}
	}
}
