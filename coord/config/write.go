package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Set unconditionally replaces the value, creating the znode and its parents if they are missing.
// For a read-modify-write, use [Value.Update], which does not overwrite concurrent changes. With a
// built-in [Format], Set fails rather than store the mask of a secret. It fails with
// strata.ErrHasTTL if the znode has a TTL; see [Put].
//
// When Set returns nil, Load on this Value returns t or a newer value; other processes see it
// shortly afterwards. After strata.ErrUnknownOutcome, the value may or may not have been written,
// and it is safe to call Set again.
func (v *Value[T]) Set(ctx context.Context, t T) error { return v.Because("").Set(ctx, t) }

// Because returns a [Change] whose writes store message in the znode's version history:
//
//	err := features.Because("raise limits for the sale").Update(ctx, raiseLimits)
//
// The message may be at most tiers.MaxNote bytes long.
func (v *Value[T]) Because(message string) Change[T] { return Change[T]{v, message} }

// Change writes to a [Value] with a history message. It is reusable and safe for concurrent use.
type Change[T any] struct {
	v       *Value[T]
	message string
}

// Set is like [Value.Set], and records the message with the new version.
func (c Change[T]) Set(ctx context.Context, t T) error {
	v := c.v
	data, err := v.encode(t)
	if err != nil {
		return err
	}
	begun := time.Now()
	stat, err := c.writer().put(ctx, v.path, data)
	if err != nil {
		return fmt.Errorf("set: %w", err)
	}
	v.written(data, &stat, begun)
	return nil
}

// Update performs an atomic read-modify-write. It calls f with the znode's current value, or with
// the default if the znode does not exist, and f modifies that value in place. If another client
// writes first, Update calls f again with the new value, until ctx is done.
//
// With a built-in Format, Update writes only the fields that f changes. All other keys keep their
// value, spelling and order, and YAML keeps its comments. Update fails if f changes a list whose
// elements have fields that T lacks, or if a masked secret would be read back differently; see
// [Format].
//
// When Update returns nil, Load returns the new value or a newer one. Nothing is written if f
// leaves an existing value unchanged or returns an error, which Update returns unwrapped. Update
// fails with a [*DecodeError] if the current data is invalid, and with strata.ErrContract on routes
// without versions, such as eventual routes. Like Set, it does not write to a znode that has a TTL.
// After strata.ErrUnknownOutcome, the change may or may not have been written.
func (v *Value[T]) Update(ctx context.Context, f func(*T) error) error {
	return v.Because("").Update(ctx, f)
}

// Update is like [Value.Update], and records the message with the new version.
func (c Change[T]) Update(ctx context.Context, f func(*T) error) error {
	v := c.v
	contract := v.tier.Contract(v.path)
	conditional := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: v.path}}}
	if _, err := contract.Refusal(&conditional); err != nil {
		return fmt.Errorf("update: %w", err)
	}
	var attempts retry.Attempts
	for {
		switch done, err := c.attempt(ctx, f); {
		case err != nil:
			return attempts.Explain(ctx, err)
		case done:
			return nil
		}
		if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
			return fmt.Errorf("update %s: %w", v.path, err)
		}
	}
}

// attempt performs one compare-and-swap for Update. It returns false if another client wrote first.
func (c Change[T]) attempt(ctx context.Context, f func(*T) error) (done bool, err error) {
	v, begun := c.v, time.Now()
	view, err := v.tier.Read(ctx, tiers.Query{Path: v.path, Want: tiers.WantData, Fresh: true})
	missing := errors.Is(err, tiers.ErrNoNode)
	if err != nil && !missing {
		return false, fmt.Errorf("update: %w", err)
	}
	doc, err := large.Read(ctx, v.tier, v.path, view.Data, nil)
	if errors.Is(err, large.ErrGone) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("update: %w", err)
	}
	next := v.newTarget()
	if missing {
		err = v.copyDefault(next)
	} else if err = v.decode(doc, next); err != nil {
		err = &DecodeError{Path: v.path, Version: view.Stat.Version, Err: err}
	}
	if err != nil {
		return false, wrapReadError("update", err)
	}
	data, err := v.edit(doc, missing, next, f)
	if err != nil {
		return false, err
	}
	if !missing && bytes.Equal(data, doc) {
		// The watch may not have delivered this version yet. It may also have reported a deletion
		// while f ran, so request another read.
		v.written(doc, &view.Stat, begun)
		v.watcher.Notify(tiers.Event{})
		return true, nil
	}
	var stat tiers.Stat
	if missing {
		stat, err = c.writer().create(ctx, v.path, data)
	} else {
		stat, err = c.writer().replace(ctx, v.path, data, &view.Stat)
	}
	switch {
	case steps.IsConflict(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("update: %w", err)
	}
	v.written(data, &stat, begun)
	return true, nil
}

// edit calls f to modify the decoded value, and returns the document with those modifications. If
// the znode exists, the value must have been decoded from doc.
func (v *Value[T]) edit(doc []byte, missing bool, next *T, f func(*T) error) ([]byte, error) {
	if err := f(next); err != nil {
		return nil, err
	}
	editor, ok := v.editor()
	if !ok || missing {
		return v.encode(*next)
	}
	before := v.newTarget()
	err := v.decode(doc, before)
	if err == nil {
		doc, err = editor.Update(doc, *before, *next)
	}
	read := v.newTarget()
	if err == nil {
		err = v.decode(doc, read) // a codec that embeds a Format may add validation
	}
	if err == nil {
		err = document.CheckMasked(editor.Format, next, read)
	}
	if err != nil {
		return nil, fmt.Errorf("update %s: %w", v.path, err)
	}
	return doc, nil
}

// editor returns the editor for a built-in codec.
func (v *Value[T]) editor() (e document.Editor[T], ok bool) {
	codec, ok := v.codec.(editable)
	if !ok {
		return e, false
	}
	e.Format = codec.syntax()
	if v.fieldDefaults != nil {
		e.Defaults = v.newTarget
	}
	return e, true
}

// copyDefault makes a deep copy of the default value, so that Update's callback can modify its maps
// and slices.
func (v *Value[T]) copyDefault(into *T) error {
	if !v.hasDefault {
		return nil
	}
	data, err := v.encode(*v.initial)
	if errors.Is(err, document.ErrEmpty) { // TOML and dotenv cannot represent an empty map
		*into = *deepCopy(v.initial)
		return nil
	}
	if err != nil {
		return err
	}
	return v.decode(data, into)
}

// encode encodes t and verifies that the result can be decoded, and has lost no masked string.
func (v *Value[T]) encode(t T) ([]byte, error) {
	var data []byte
	var err error
	editor, builtIn := v.editor()
	if builtIn && editor.Defaults != nil {
		data, err = editor.Encode(t)
	} else {
		data, err = v.codec.Encode(t)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", v.path, err)
	}

	// Every reader would reject a document that the codec cannot decode.
	read := v.newTarget()
	if err := v.decode(data, read); err != nil {
		return nil, fmt.Errorf("encode %s: the codec cannot decode its own output: %w", v.path, err)
	}
	if builtIn {
		if err := document.CheckMasked(editor.Format, &t, read); err != nil {
			return nil, fmt.Errorf("encode %s: %w", v.path, err)
		}
	}
	return data, nil
}

// writer returns the writer for c. The Value's tier already carries its identities.
func (c Change[T]) writer() *writer {
	w := &writer{tier: c.v.staging.Tier, message: c.message, permanent: &c.v.permanent}
	if len(c.v.identities) > 0 {
		w.acl = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	}
	return w
}

// written stores the result of a Set or Update, so that Load reflects it without waiting for a
// watch event. The attempt's start time is passed as begun.
func (v *Value[T]) written(data []byte, stat *tiers.Stat, begun time.Time) {
	tree := treeOf(v.tier.Contract(v.path))
	v.mu.Lock()
	v.applyData(data, stat, tree, begun)
	if v.known.at == stat.Mzxid {
		v.preStage = nil // the written value is the latest one that is not staged
	}
	v.mu.Unlock()
	v.watcher.wake.Set()
}
