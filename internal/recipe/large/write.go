package large

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Most is the maximum size of a value, in bytes. Every member keeps the compressed value in memory.
const Most = 256 << 20

// Write describes a large value to store with [Put] or [Stage].
type Write struct {
	Path  string
	Value []byte // must not be modified until Put returns
	// Version is the expected version of the znode. With tiers.AnyVersion, the write is
	// unconditional and creates the znode if necessary.
	Version int32
	Missing bool // fail if the znode already exists
	// Checks are further conditions on the existing znode, such as tiers.OpCheckMzxid. They are
	// evaluated before the upload, and again atomically with the write.
	Checks []tiers.Op
	// ACL is used if the znode is created. If nil, it is derived from the parent's, as it always is
	// for missing parents; see tiers.InheritOwned.
	ACL []tiers.ACL
	// Caller holds the ACL identities that authorize the write. If it is empty, the application's
	// own identity is used. The Note field is a message that is stored in the znode's history with
	// this version.
	Caller []tiers.Identity
	Note   string
	// Refused is the tiers.ErrTooLarge from an earlier attempt to write the value in one
	// transaction, or nil if there was no such attempt.
	Refused error
}

// Put uploads a value in chunks and then publishes it atomically. The upload is throttled so that
// other clients can continue to write. Each step is retried for up to 30 seconds while there is no
// quorum.
//
// Put returns the errors of an ordinary write to the znode, and a tiers.TooLargeError if the value
// exceeds [Most]. After tiers.ErrUnknownOutcome, the value may or may not have been written. If Put
// fails otherwise, the old value remains, and the uploaded chunks are deleted after ten minutes.
func Put(ctx context.Context, t tiers.Tier, w Write) (tiers.Stat, error) {
	if err := w.checkSupported(t); err != nil {
		return tiers.Stat{}, opError(w.Path, err)
	}
	p := &put{Write: w, tier: tiers.As(t, w.Caller...)}
	stat, err := p.run(ctx, p.commit)
	if err != nil {
		return tiers.Stat{}, opError(w.Path, err)
	}
	// If the ACL changed during the upload, clients that lost read access may still know the
	// encryption key of the chunks. Rewrite the value with a new key.
	rewrite := func(checks []tiers.Op) (tiers.Stat, error) {
		p.Checks = checks
		return p.run(ctx, p.commit)
	}
	for err == nil && stat.Aversion != p.m.ACL {
		p.Version, p.Missing = stat.Version, false
		unchanged := []tiers.Op{steps.Unchanged(p.Path, &stat)}
		var next tiers.Stat
		if next, err = steps.PreferChecks(unchanged, rewrite); err == nil {
			stat = next
		}
	}
	switch {
	case errors.Is(err, tiers.ErrBadVersion) || errors.Is(err, tiers.ErrNoNode):
		err = nil // another client has already replaced or deleted the value
	case err != nil && !errors.Is(err, tiers.ErrUnknownOutcome):
		// The first write succeeded and only the re-encryption failed. Report an unknown outcome,
		// because any other error would tell the caller that nothing was written.
		err = &tiers.UnknownOutcomeError{
			Cause: fmt.Errorf("re-encrypt the large value after an ACL change: %w", err),
		}
	}
	return stat, opError(w.Path, err)
}

// put holds the state of one call to Put or Stage.
type put struct {
	Write

	tier          tiers.Tier
	codec         *codec
	m             manifest.Manifest
	chunks        []chunk
	previousList  *manifest.ID  // the previous value's chunk list in the same store, or nil
	stored        map[name]bool // chunks that are already in the store
	exists        bool          // the znode exists
	needsNewStore bool          // the previous store contains a corrupt chunk

	skipParents bool // set by Stage
}

// errCollected indicates that the upload stalled for so long that its chunks were
// garbage-collected.
var errCollected = errors.New("the large value's chunks were garbage-collected before the upload finished")

// run uploads the value's chunks and then calls the given function to finish the write. It starts
// over if the chunks are garbage-collected in the meantime.
func (p *put) run(
	ctx context.Context, last func(context.Context) (tiers.Stat, error),
) (stat tiers.Stat, err error) {
	var backoff retry.Backoff
	for {
		for _, step := range []func(context.Context) error{p.begin, p.writeList, p.upload} {
			if err = step(ctx); err != nil {
				break
			}
		}
		if err == nil {
			stat, err = last(ctx)
		}
		p.codec.close()
		if !errors.Is(err, errCollected) {
			return stat, err
		}
		if backoff.Wait(ctx) != nil {
			return stat, ctxerr.Add(ctx, fmt.Errorf("%w: %w", tiers.ErrUnavailable, err))
		}
	}
}

// begin reads the previous value's manifest and splits the new value into chunks. It fails early if
// the znode cannot be written.
func (p *put) begin(ctx context.Context) error {
	p.codec = new(codec)
	var v tiers.View
	err := retryStep(ctx, func() (err error) {
		q := tiers.Query{Path: p.Path, Want: tiers.WantData, Fresh: true}
		// If the caller may write the znode but not read its data, read only its Stat.
		if v, err = p.tier.Read(ctx, q); errors.Is(err, tiers.ErrNoAuth) {
			q.Want = tiers.WantStat
			v, err = p.tier.Read(ctx, q)
		}
		return err
	})
	if p.exists = !errors.Is(err, tiers.ErrNoNode); err != nil && p.exists {
		return err
	}
	p.m.Size = int64(len(p.Value)) // validation rules can limit the size
	if err := p.probeWrite(ctx); err != nil {
		return err
	}
	p.m, p.previousList, p.stored = manifest.Manifest{ACL: v.Stat.Aversion}, nil, make(map[name]bool)
	if old, ok := manifest.Read(p.Path, v.Data); ok && old.ACL == v.Stat.Aversion &&
		!p.needsNewStore {
		r := &reader{tier: p.tier, m: &old}
		if chunks, err := r.list(ctx); err == nil {
			p.m.Key, p.m.Store, p.previousList = old.Key, old.Store, &old.List
			for _, x := range chunks {
				p.stored[x.Name] = true
			}
		} else if ctx.Err() != nil || !errors.Is(err, ErrGone) &&
			!errors.Is(err, manifest.ErrList) {
			return err
		}
	}
	if p.previousList == nil {
		_, _ = rand.Read(p.m.Key[:]) // crypto/rand.Read never fails
		_, _ = rand.Read(p.m.Store[:])
	}
	_, _ = rand.Read(p.m.List[:])
	p.m.Size = int64(len(p.Value))
	if p.codec, err = newCodec(&p.m); err == nil {
		p.chunks = p.codec.split(p.Value)
	}
	return err
}

// op returns the operation that makes the znode refer to the uploaded chunks: a create or an
// update, depending on whether the znode was last seen to exist.
func (p *put) op() tiers.Op {
	data := p.m.Encode(p.Path)
	if p.Missing || !p.exists && p.upserts() {
		return steps.CreateWithACL(p.Path, data, p.ACL)
	}
	return tiers.Op{Kind: tiers.OpSetData, Path: p.Path, Data: data, Version: p.Version}
}

// upserts reports whether the write is unconditional, and so creates the znode if necessary.
func (p *put) upserts() bool {
	return !p.Missing && p.Version == tiers.AnyVersion && len(p.Checks) == 0
}

// adjustOp handles a write that failed because the znode was created or deleted concurrently, or
// its parents are missing. It creates missing parents and reports whether to retry.
func (p *put) adjustOp(ctx context.Context, err error) (bool, error) {
	switch {
	case (p.Missing || p.upserts()) && errors.Is(err, tiers.ErrNoNode):
		if !p.exists || p.Missing {
			return true, steps.MakeParents(ctx, p.tier, p.Path)
		}
		p.exists = false
		return true, nil
	case p.upserts() && errors.Is(err, tiers.ErrNodeExists):
		p.exists = true
		return true, nil
	}
	return false, nil
}

// probeWrite checks whether the znode can be written. It submits the real operation followed by a
// check that always fails, so the transaction is rolled back.
func (p *put) probeWrite(ctx context.Context) error {
	// Make the probe transaction fail by checking a znode that does not exist. Its name is random,
	// so that no other client can create it and let the probe commit.
	never := steps.Check(tiers.OwnPath + "/never-" + rand.Text())
	for {
		var r tiers.Receipt
		err := retryStep(ctx, func() (err error) {
			r, err = steps.DoIf(ctx, p.tier, p.Checks, tiers.Txn{Ops: []tiers.Op{p.op(), never}})
			return err
		})
		var bad *tiers.ValueError
		if len(r.Results) == 2 && errors.Is(r.Results[0].Err, tiers.ErrRolledBack) ||
			errors.As(err, &bad) && bad.Rule == "" { // content validation needs the uploaded value
			return nil
		}
		if p.skipParents && p.op().Kind == tiers.OpCreate && errors.Is(err, tiers.ErrNoNode) {
			return nil
		}
		again, failed := p.adjustOp(ctx, err)
		if errors.Is(failed, tiers.ErrNoSpace) {
			// Only the refusal of a large value makes room, so probe it together with its parents.
			ops := []tiers.Op{steps.WithParents(p.op(), tiers.InheritOwned), never}
			if err := steps.Apply(ctx, p.tier, ops...); errors.Is(err, tiers.ErrNoSpace) {
				return err
			}
		}
		if !again || failed != nil {
			return cmp.Or(failed, err)
		}
	}
}

// These are the ACLs of the znodes that store chunks. Any client may read chunks, add chunks and
// update the garbage collector's guard znode, "turn". No other access is granted.
var (
	readable = []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	growing  = []tiers.ACL{{Perms: tiers.PermCreate, Who: tiers.Anyone}}
	counting = []tiers.ACL{{Perms: tiers.PermRead | tiers.PermWrite, Who: tiers.Anyone}}
)

func create(path string, data []byte, acl []tiers.ACL) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, ACL: acl}
}

// reference returns the operations of a transaction that adds a reference to the chunks of m. The
// first fails if the chunks have been deleted. The second increments the version of the store's
// "turn" znode, which aborts any collection that has not seen the new reference.
func reference(m *manifest.Manifest) []tiers.Op {
	return []tiers.Op{steps.Check(m.ListPath()), steps.Set(m.TurnPath(), nil)}
}

// writeList creates the value's chunk list, which protects its chunks from garbage collection.
func (p *put) writeList(ctx context.Context) error {
	list := create(p.m.ListPath(), manifest.EncodeList(p.chunks), readable)
	ops := []tiers.Op{
		create(p.m.StorePath(), []byte(p.Path), growing), create(p.m.TurnPath(), nil, counting),
		list,
	}
	if p.previousList != nil { // the previous value's chunks exist for as long as its list does
		had := p.m
		had.List = *p.previousList
		ops = append(reference(&had), list)
	}
	return retryStep(ctx, func() error {
		err := steps.Apply(ctx, p.tier, ops...)
		// Create the parent znode of all chunk stores if it is missing, and retry.
		if errors.Is(err, tiers.ErrNoNode) && p.previousList == nil {
			if err = p.makeRoot(ctx); err == nil {
				err = steps.Apply(ctx, p.tier, ops...)
			}
		}
		switch {
		case errors.Is(err, tiers.ErrNodeExists): // created by an attempt whose response was lost
			return nil
		case errors.Is(err, tiers.ErrNoNode):
			return errCollected
		}
		return err
	})
}

// makeRoot creates the parent znode of all chunk stores.
func (p *put) makeRoot(ctx context.Context) error {
	if err := steps.MakeAll(ctx, p.tier, tiers.OwnPath); err != nil {
		return err
	}
	return steps.Ensure(ctx, p.tier, tiers.PiecesPath, nil, growing)
}

// commit makes the uploaded value visible by writing a reference to its chunks to the znode. It
// fails if the chunks have been garbage-collected.
func (p *put) commit(ctx context.Context) (tiers.Stat, error) {
	// A retry after an unknown outcome could overwrite another client's later write.
	notApplied := func(err error) bool {
		return retry.Transient(err) && !errors.Is(err, tiers.ErrUnknownOutcome)
	}
	for {
		var r tiers.Receipt
		ops := slices.Concat(reference(&p.m), p.Checks, []tiers.Op{p.op()})
		err := retryStepIf(ctx, notApplied, func() (err error) {
			r, err = steps.Do(ctx, p.tier, tiers.Txn{Ops: ops, Note: p.Note})
			if !errors.Is(err, tiers.ErrUnknownOutcome) {
				return err
			}
			if stat, applies := p.outcome(ctx); applies {
				r.Results, err = []tiers.Result{{Stat: stat}}, nil
			}
			return err
		})
		switch {
		case err == nil:
			return r.Results[len(r.Results)-1].Stat, nil
		case len(r.Results) > 0 && errors.Is(r.Results[0].Err, tiers.ErrNoNode):
			return tiers.Stat{}, errCollected
		}
		if again, failed := p.adjustOp(ctx, err); !again || failed != nil {
			return tiers.Stat{}, cmp.Or(failed, err)
		}
	}
}

// outcome checks whether a write whose response was lost has been applied, by looking for this
// upload's unique ID in the znode. If it reports false, the write may still be applied later.
func (p *put) outcome(ctx context.Context) (stat tiers.Stat, applies bool) {
	v, err := p.tier.Read(ctx, tiers.Query{Path: p.Path, Want: tiers.WantData, Fresh: true})
	m, ok := manifest.Read(p.Path, v.Data)
	return v.Stat, err == nil && ok && m.List == p.m.List
}
