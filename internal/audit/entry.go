package audit

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/tiers"
)

// The approximate sizes in bytes of an entry, an operation and one of its details, without text.
const entrySize, operationSize, detailSize = 250, 80, 48

// entry holds the records of one transaction, which share their client.
type entry struct {
	client  client
	session tiers.SessionID
	ops     []operation
	began   time.Time

	// These fields, and the operations' results, are set by complete.
	ended   time.Time
	zxid    tiers.Zxid    // 0 unless the transaction was applied
	writeID tiers.WriteID // identifies a write with an unknown outcome
}

// operation is the part of a tiers.Op that may be logged.
type operation struct {
	index      int // position in Txn.Ops
	what, path string
	details    []slog.Attr
	result     string
}

func newEntry(c client, session tiers.SessionID, ops []operation) *entry {
	return &entry{client: c, session: session, ops: ops, began: time.Now()}
}

// operationsOf returns the operations to record, or none if they would change nothing.
func operationsOf(all []tiers.Op) []operation {
	ops := make([]operation, 0, len(all))
	changes := false
	for i := range all {
		op := &all[i]
		if op.Kind.IsExtended() || isUpload(op) {
			continue
		}
		changes = changes || !op.Kind.IsReadOnly()
		o := operation{index: i, what: op.Kind.String(), path: truncate(op.Path, maxPath)}
		if op.Kind == tiers.OpCreate && op.Mode.IsEphemeral() {
			o.details = append(o.details, slog.Bool("ephemeral", true))
		}
		// The default ACL of a create is omitted, because inheritance may replace it.
		if op.Kind == tiers.OpSetACL ||
			op.Kind == tiers.OpCreate && !slices.Equal(op.ACL, tiers.OpenACL) {
			o.details = append(o.details, slog.String("acl", formatACL(op.ACL)))
		}
		ops = append(ops, o)
	}
	if !changes {
		return nil
	}
	return ops
}

// isUpload reports whether op only stores or references the chunks of a large value. The write of
// the value's own znode is recorded instead.
func isUpload(op *tiers.Op) bool {
	return tiers.AtOrBelow(op.Path, tiers.PiecesPath) &&
		(op.Kind == tiers.OpCreate || op.Kind == tiers.OpCheck ||
			op.Kind == tiers.OpSetData && strings.HasSuffix(op.Path, "/turn"))
}

// complete stores the result of the transaction.
func (e *entry) complete(r *tiers.Receipt, err error) {
	e.ended = time.Now()
	if err == nil {
		e.zxid = r.Zxid
	} else if unknown, ok := errors.AsType[*tiers.UnknownOutcomeError](err); ok {
		e.writeID = unknown.Write
	}
	overall := resultOf(err)
	for i := range e.ops {
		op := &e.ops[i]
		op.result = overall
		if op.index >= len(r.Results) {
			continue
		}
		switch own := &r.Results[op.index]; {
		case err == nil && own.Path != "": // includes the sequence number
			op.path = truncate(own.Path, maxPath)
		case len(e.ops) > 1 && overall != resultUnknown && wasAborted(own.Err):
			op.result = resultAborted
		}
	}
}

// wasAborted reports whether an operation failed only because another one did.
func wasAborted(err error) bool {
	return errors.Is(err, tiers.ErrRolledBack) || errors.Is(err, tiers.ErrNotTried)
}

// attrs returns the fields that describe the entry's operation at index i.
func (e *entry) attrs(i int) []slog.Attr {
	op := &e.ops[i]
	attrs := append([]slog.Attr{
		slog.String("what", op.what), slog.String("path", op.path), slog.String("result", op.result),
	}, op.details...)
	if len(e.ops) > 1 {
		attrs = append(attrs, slog.Int("op", i+1), slog.Int("ops", len(e.ops)))
	}
	if e.session != 0 {
		attrs = append(attrs, slog.String("session", e.session.String()))
	}
	if e.zxid != 0 {
		attrs = append(attrs, slog.String("zxid", e.zxid.String()))
	}
	if e.writeID != (tiers.WriteID{}) {
		attrs = append(attrs, slog.String("write", e.writeID.String()))
	}
	return attrs
}

// write logs the records of a completed entry. They are queued as one item.
func (e *entry) write(logger *slog.Logger, admin bool) {
	header := slog.NewRecord(e.ended, slog.LevelInfo, WriteMessage, 0)
	logqueue.WriteBatch(Context(context.Background(), admin), logger, header, e)
}

// Len implements logqueue.Batch.
func (e *entry) Len() int { return len(e.ops) }

// Size implements logqueue.Batch.
func (e *entry) Size() int {
	c := &e.client
	size := entrySize + len(c.who) + len(c.from) + len(c.tag) + cap(e.ops)*operationSize
	for i := range e.ops {
		size += len(e.ops[i].path)
		for _, a := range e.ops[i].details {
			size += detailSize + len(a.Value.String())
		}
	}
	return size
}

// AddAttrs implements logqueue.Batch.
func (e *entry) AddAttrs(r *slog.Record, i int) {
	r.AddAttrs(e.client.attrs()...)
	r.AddAttrs(e.attrs(i)...)
	r.AddAttrs(slog.Duration("took", e.ended.Sub(e.began).Round(time.Millisecond)))
}

const (
	resultUnknown = "unknown"
	resultAborted = "aborted"
)

// results names the errors of a write. The first match applies.
var results = []struct {
	err  error
	name string
}{
	{tiers.ErrUnknownOutcome, resultUnknown},
	{tiers.ErrNoAuth, "denied"},
	{tiers.ErrNoNode, "no-node"},
	{tiers.ErrNodeExists, "node-exists"},
	{tiers.ErrNotEmpty, "not-empty"},
	{tiers.ErrBadVersion, "bad-version"},
	{tiers.ErrBadValue, "bad-value"},
	{tiers.ErrInvalidACL, "invalid-acl"},
	{tiers.ErrBadArguments, "bad-arguments"},
	{tiers.ErrQuotaExceeded, "quota-exceeded"},
	{tiers.ErrTooLarge, "too-large"},
	{tiers.ErrContract, "unsupported"},
	{tiers.ErrSessionExpired, "session-expired"},
	{tiers.ErrSessionMoved, "session-moved"},
	{tiers.ErrNoSpace, "no-space"},
	{tiers.ErrUnavailable, "unavailable"},
}

// resultOf returns a fixed word for err, whose own text may quote a value.
func resultOf(err error) string {
	if err == nil {
		return "ok"
	}
	for _, r := range results {
		if errors.Is(err, r.err) {
			return r.name
		}
	}
	return "failed"
}
