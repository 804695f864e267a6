package large

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/manifest"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Most is the length of the longest value, in bytes. All members have it in memory, compressed.
const Most = 256 << 20

// Write is a value for a znode.
type Write struct {
	Path  string
	Value []byte // must not change until Put returns
	// Version is that of the value which is replaced; tiers.AnyVersion: any, or none.
	Version int32
	Missing bool // only create the znode
	// ACL is that of the znode if it is created; nil: the open one. Then missing parents are
	// created, too, with the open one.
	ACL []tiers.ACL
	// Caller is who writes; empty: the program. Note is a message that is kept with the version.
	Caller []tiers.Identity
	Note   string
	// Refused is the tiers.ErrTooLarge of the txn that did not take the value; nil: none was tried.
	Refused error
	// SkipParents makes Stage leave missing parents to the caller's transaction, which can then
	// choose their ACLs. Put ignores it.
	SkipParents bool
}

// Put writes a value in pieces, and makes it current in one step. Others write beside it: it never
// takes more than a part of the time that the cluster has. While it can't go on, as there is no
// majority, it waits for half a minute.
//
// Errors are those of a txn that writes the znode, and a tiers.TooLargeError for what has more than
// Most. When it fails, the old value stays, and what was written by then goes after ten minutes.
func Put(ctx context.Context, t tiers.Tier, w Write) (tiers.Stat, error) {
	if err := w.refusal(ctx, t); err != nil {
		return tiers.Stat{}, failure(w.Path, err)
	}
	if w.ACL == nil {
		w.ACL = tiers.OpenACL
	}
	p := &put{Write: w, tier: tiers.As(t, w.Caller...)}
	stat, err := p.whole(ctx, p.commit)
	if err != nil {
		return tiers.Stat{}, failure(w.Path, err)
	}
	// Who could read the znode before its list changed could read this value, too, by the old key.
	for err == nil && stat.Aversion != p.m.ACL {
		p.Version, p.Missing = stat.Version, false
		var next tiers.Stat
		if next, err = p.whole(ctx, p.commit); err == nil {
			stat = next
		}
	}
	if errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNoNode) {
		err = nil // somebody has replaced the value by now
	}
	return stat, failure(w.Path, err)
}

// put is a Put under way.
type put struct {
	Write

	tier   tiers.Tier
	codec  *codec
	m      manifest.Manifest
	pieces []piece
	had    *manifest.ID  // the list of the value before, in the same store; nil: there is none
	there  map[name]bool // pieces that the store has
	exists bool          // the znode
	anew   bool          // the store before is damaged

	skipParents bool // Write.SkipParents, set only by Stage
}

// errLost: what was written has gone, as nothing had come for too long.
var errLost = errors.New("its pieces were collected before it was complete")

// whole writes the value, from its beginning to its end, which is what last does.
func (p *put) whole(
	ctx context.Context, last func(context.Context) (tiers.Stat, error),
) (stat tiers.Stat, err error) {
	var backoff retry.Backoff
	for {
		for _, step := range []func(context.Context) error{p.begin, p.announce, p.upload} {
			if err = step(ctx); err != nil {
				break
			}
		}
		if err == nil {
			stat, err = last(ctx)
		}
		p.codec.close()
		if !errors.Is(err, errLost) {
			return stat, err
		}
		if backoff.Wait(ctx) != nil {
			return stat, fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
		}
	}
}

// begin looks at the value before, and cuts the new one. It fails if the znode can't be written.
func (p *put) begin(ctx context.Context) error {
	p.codec = new(codec)
	var v tiers.View
	err := retryStep(ctx, func() (err error) {
		q := tiers.Query{Path: p.Path, Want: tiers.WantData, Fresh: true}
		if v, err = p.tier.Read(ctx, q); errors.Is(err, tiers.ErrNoAuth) { // it may still be written
			q.Want = tiers.WantStat
			v, err = p.tier.Read(ctx, q)
		}
		return err
	})
	if p.exists = !errors.Is(err, tiers.ErrNoNode); err != nil && p.exists {
		return err
	}
	p.m.Size = int64(len(p.Value)) // a rule may refuse it
	if err := p.mayWrite(ctx); err != nil {
		return err
	}
	p.m, p.had, p.there = manifest.Manifest{ACL: v.Stat.Aversion}, nil, make(map[name]bool)
	if old, ok := manifest.Read(p.Path, v.Data); ok && old.ACL == v.Stat.Aversion && !p.anew {
		r := &reader{tier: p.tier, m: &old}
		if pieces, err := r.list(ctx); err == nil {
			p.m.Key, p.m.Store, p.had = old.Key, old.Store, &old.List
			for _, x := range pieces {
				p.there[x.Name] = true
			}
		} else if ctx.Err() != nil || !errors.Is(err, ErrGone) &&
			!errors.Is(err, manifest.ErrList) {
			return err
		}
	}
	if p.had == nil {
		_, _ = rand.Read(p.m.Key[:]) // which never fails
		_, _ = rand.Read(p.m.Store[:])
	}
	_, _ = rand.Read(p.m.List[:])
	p.m.Size = int64(len(p.Value))
	if p.codec, err = newCodec(&p.m); err == nil {
		p.pieces = p.codec.cut(p.Value)
	}
	return err
}

// op is what makes the value current, in the znode as it is believed to be.
func (p *put) op() tiers.Op {
	op := tiers.Op{
		Kind: tiers.OpSetData, Path: p.Path, Data: p.m.Encode(p.Path), Version: p.Version,
	}
	if p.Missing || !p.exists && p.Version == tiers.AnyVersion {
		op.Kind, op.Mode, op.ACL = tiers.OpCreate, tiers.Persistent, p.ACL
	}
	return op
}

// revise tells whether another op may do, as the znode has come or gone. It makes its parents.
func (p *put) revise(ctx context.Context, err error) (bool, error) {
	switch {
	case p.Missing && errors.Is(err, tiers.ErrNoNode),
		p.Version == tiers.AnyVersion && errors.Is(err, tiers.ErrNoNode):
		if !p.exists || p.Missing {
			return true, steps.MakeAll(ctx, p.tier, steps.Parent(p.Path))
		}
		p.exists = false
		return true, nil
	case !p.Missing && p.Version == tiers.AnyVersion && errors.Is(err, tiers.ErrNodeExists):
		p.exists = true
		return true, nil
	}
	return false, nil
}

// mayWrite finds out whether the znode can be written, by a txn that would do it, and fails behind
// that.
func (p *put) mayWrite(ctx context.Context) error {
	// The name is random because the probe would commit if another client created the znode.
	never := check(tiers.OwnPath + "/never-" + rand.Text())
	for {
		var r tiers.Receipt
		err := retryStep(ctx, func() (err error) {
			r, err = tiers.Do(ctx, p.tier, tiers.Txn{Ops: []tiers.Op{p.op(), never}})
			return err
		})
		var bad *tiers.ValueError
		if len(r.Results) == 2 && errors.Is(r.Results[0].Err, tiers.ErrRolledBack) ||
			errors.As(err, &bad) && bad.Rule == "" { // others look at the value when it is there
			return nil
		}
		if p.skipParents && p.op().Kind == tiers.OpCreate && errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		if again, failed := p.revise(ctx, err); !again || failed != nil {
			return errors.Join(failed, err)
		}
	}
}

// Everybody may read pieces, add them, and say that he needs some. Nobody else is let in.
var (
	readable = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	growing  = []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}}
	counting = []tiers.ACL{{Perms: tiers.PermRead | tiers.PermWrite, Who: tiers.Anyone}}
)

func create(path string, data []byte, acl []tiers.ACL) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, ACL: acl}
}

func check(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCheck, Path: path, Version: tiers.AnyVersion}
}

// turn says that pieces begin to be needed.
func (p *put) turn() tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: turnPath(&p.m), Version: tiers.AnyVersion}
}

// announce writes the list of the pieces, which protects them from now on.
func (p *put) announce(ctx context.Context) error {
	list := create(listPath(&p.m), manifest.EncodeList(p.pieces), readable)
	ops := []tiers.Op{
		create(storePath(&p.m), []byte(p.Path), growing), create(turnPath(&p.m), nil, counting),
		list,
	}
	if p.had != nil { // its pieces are there as long as it is
		had := p.m
		had.List = *p.had
		ops = []tiers.Op{check(listPath(&had)), p.turn(), list}
	}
	return retryStep(ctx, func() error {
		_, err := tiers.Do(ctx, p.tier, tiers.Txn{Ops: ops})
		if errors.Is(err, tiers.ErrNoNode) && p.had == nil { // this is the first large value
			if err = p.makeRoot(ctx); err == nil {
				_, err = tiers.Do(ctx, p.tier, tiers.Txn{Ops: ops})
			}
		}
		switch {
		case errors.Is(err, tiers.ErrNodeExists): // by a try whose answer was lost
			return nil
		case errors.Is(err, tiers.ErrNoNode):
			return errLost
		}
		return err
	})
}

// makeRoot makes the znode for all stores.
func (p *put) makeRoot(ctx context.Context) error {
	if err := steps.MakeAll(ctx, p.tier, tiers.OwnPath); err != nil {
		return err
	}
	return steps.Ensure(ctx, p.tier, tiers.PiecesPath, nil, growing)
}

// commit makes the value current, if its pieces are still protected.
func (p *put) commit(ctx context.Context) (tiers.Stat, error) {
	for {
		var r tiers.Receipt
		var err error
		ops := []tiers.Op{check(listPath(&p.m)), p.turn(), p.op()}
		_ = retryStep(ctx, func() error { // err has what it returns, too
			r, err = tiers.Do(ctx, p.tier, tiers.Txn{Ops: ops, Note: p.Note})
			if !errors.Is(err, tiers.ErrUnknownOutcome) {
				return err
			}
			if stat, applies := p.outcome(ctx); applies {
				r.Results, err = []tiers.Result{{Stat: stat}}, nil
			}
			return nil // a second try could undo what others have written in between
		})
		switch {
		case err == nil:
			return r.Results[len(r.Results)-1].Stat, nil
		case len(r.Results) > 0 && errors.Is(r.Results[0].Err, tiers.ErrNoNode):
			return tiers.Stat{}, errLost
		}
		if again, failed := p.revise(ctx, err); !again || failed != nil {
			return tiers.Stat{}, errors.Join(failed, err)
		}
	}
}

// outcome looks whether a commit applies whose answer was lost: no other one has its manifest. If
// it is not seen, it may yet apply.
func (p *put) outcome(ctx context.Context) (stat tiers.Stat, applies bool) {
	v, err := p.tier.Read(ctx, tiers.Query{Path: p.Path, Want: tiers.WantData, Fresh: true})
	m, ok := manifest.Read(p.Path, v.Data)
	return v.Stat, err == nil && ok && m.List == p.m.List
}
