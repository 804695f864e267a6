package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Set replaces the value, whatever it is now: two programs that Load, change and Set at the same
// time undo each other's changes, which Update does not. It creates the znode and its parents when
// they are missing. When it returns nil, Load returns t or something newer here; other programs
// follow. After tiers.ErrUnknownOutcome the value may or may not have been written: setting it
// again is safe.
func (v *Value[T]) Set(ctx context.Context, t T) error { return v.Because("").Set(ctx, t) }

// Because returns a way to change the value with a message, which is kept with the new version:
//
//	err := features.Because("more for the sale").Update(ctx, func(f *Features) error { ... })
//
// A message has at most tiers.MaxNote bytes.
func (v *Value[T]) Because(message string) Change[T] { return Change[T]{v, message} }

// Change changes a Value, with a message. It may be used many times, and concurrently.
type Change[T any] struct {
	v       *Value[T]
	message string
}

// Set is Value.Set.
func (c Change[T]) Set(ctx context.Context, t T) error {
	v := c.v
	data, err := v.encode(t)
	if err != nil {
		return err
	}
	for {
		begun := time.Now()
		r, err := c.do(ctx, tiers.Op{Kind: tiers.OpSetData, Path: v.path, Data: data,
			Version: tiers.AnyVersion})
		if errors.Is(err, tiers.ErrNoNode) {
			r, err = c.create(ctx, data)
		}
		switch {
		case errors.Is(err, tiers.ErrNodeExists):
			continue // created by someone else between the two
		case err != nil:
			return fmt.Errorf("set: %w", err)
		}
		v.written(data, r, begun)
		return nil
	}
}

// Update changes the value by f, and loses nothing that others write meanwhile. f gets what the
// znode holds now, or the default when it does not exist, and changes it in place. If somebody
// else was faster, f is called again with the new value, until ctx ends.
//
// With a built-in Format, Update writes only the fields that f changes. All other keys keep their
// value, spelling and order, and YAML keeps its comments. Update fails if f changes a list whose
// elements have fields that T lacks.
//
// When Update returns nil, Load returns the new value or a newer one. Nothing is written when f
// fails, which is returned as it is, or changes nothing. Other errors: a *DecodeError when the
// znode holds what can't be decoded; tiers.ErrContract on routes without versions, such as eventual
// ones; tiers.ErrUnknownOutcome: the change may or may not have been written.
func (v *Value[T]) Update(ctx context.Context, f func(*T) error) error {
	return v.Because("").Update(ctx, f)
}

// Update is Value.Update.
func (c Change[T]) Update(ctx context.Context, f func(*T) error) error {
	v := c.v
	contract := v.tier.Contract(v.path)
	conditional := tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: v.path}}}
	if _, err := contract.Refusal(&conditional); err != nil {
		return fmt.Errorf("update: %w", err)
	}
	var backoff retry.Backoff
	for {
		switch done, err := c.attempt(ctx, f); {
		case err != nil:
			return err
		case done:
			return nil
		}
		if err := backoff.Wait(ctx); err != nil {
			return fmt.Errorf("update %s: others change it all the time: %w", v.path, err)
		}
	}
}

// attempt is one of Update. It returns false when somebody else was faster.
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
	} else if err = v.codec.Decode(doc, next); err != nil {
		err = &DecodeError{Path: v.path, Version: view.Stat.Version, Err: err}
	}
	if err != nil {
		return false, fmt.Errorf("update: %w", err)
	}
	data, err := v.edit(doc, missing, next, f)
	if err != nil {
		return false, err
	}
	if !missing && bytes.Equal(data, doc) {
		return true, nil
	}
	var r tiers.Receipt
	if missing {
		r, err = c.create(ctx, data)
	} else {
		r, err = c.do(ctx, tiers.Op{Kind: tiers.OpSetData, Path: v.path, Data: data,
			Version: view.Stat.Version})
	}
	switch {
	case errors.Is(err, tiers.ErrBadVersion), errors.Is(err, tiers.ErrNodeExists),
		errors.Is(err, tiers.ErrNoNode):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("update: %w", err)
	}
	v.written(data, r, begun)
	return true, nil
}

// edit applies f to next and returns the updated document. Unless the znode is missing, next was
// decoded from doc.
func (v *Value[T]) edit(doc []byte, missing bool, next *T, f func(*T) error) ([]byte, error) {
	if err := f(next); err != nil {
		return nil, err
	}
	editor, ok := v.editor()
	if !ok || missing {
		return v.encode(*next)
	}
	before := v.newTarget()
	err := v.codec.Decode(doc, before)
	if err == nil {
		doc, err = editor.Update(doc, *before, *next)
	}
	if err == nil {
		err = v.codec.Decode(doc, v.newTarget()) // a codec that embeds a Format may add validation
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

// copyDefault makes into the default, with maps and slices of its own: f of Update changes them.
func (v *Value[T]) copyDefault(into *T) error {
	if !v.hasDefault {
		return nil
	}
	data, err := v.encode(*v.initial)
	if err != nil {
		return err
	}
	return v.codec.Decode(data, into)
}

// encode returns what every program can decode.
func (v *Value[T]) encode(t T) ([]byte, error) {
	var data []byte
	var err error
	if editor, ok := v.editor(); ok && editor.Defaults != nil {
		data, err = editor.Encode(t)
	} else {
		data, err = v.codec.Encode(t)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", v.path, err)
	}
	// A value that its own codec can't read would be refused by every program.
	if err := v.codec.Decode(data, v.newTarget()); err != nil {
		return nil, fmt.Errorf("encode %s: what was encoded can't be decoded: %w", v.path, err)
	}
	return data, nil
}

func (c Change[T]) do(ctx context.Context, op tiers.Op) (tiers.Receipt, error) {
	r, err := tiers.Do(ctx, c.v.tier, tiers.Txn{Ops: []tiers.Op{op}, Note: c.message})
	if errors.Is(err, tiers.ErrTooLarge) {
		return c.doLarge(ctx, op, err)
	}
	return r, err
}

// acl is that of a znode which this value creates.
func (v *Value[T]) acl() []tiers.ACL {
	if len(v.identities) > 0 {
		return []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	}
	return tiers.OpenACL
}

// create makes the znode, and the parents that are missing, which are open to everybody.
func (c Change[T]) create(ctx context.Context, data []byte) (tiers.Receipt, error) {
	v := c.v
	if err := steps.MakeAll(ctx, v.tier, steps.Parent(v.path)); err != nil {
		return tiers.Receipt{}, err
	}
	return c.do(ctx, tiers.Op{Kind: tiers.OpCreate, Path: v.path, Data: data,
		Mode: tiers.Persistent, ACL: v.acl()})
}

// written takes what this program has written after begun.
func (v *Value[T]) written(data []byte, r tiers.Receipt, begun time.Time) {
	tree := treeOf(v.tier.Contract(v.path))
	v.mu.Lock()
	v.take(data, &r.Results[0].Stat, tree, begun)
	v.mu.Unlock()
	v.ear.wake.Set()
}
