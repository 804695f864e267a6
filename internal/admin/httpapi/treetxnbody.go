package httpapi

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/audit"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// maxTxnBody leaves room for a transaction of the default maximum size in which JSON escapes every
// byte.
const maxTxnBody = 32 << 20

// txnBody is the parsed body of POST /v1/tree/txn. It replaces the request's Body, because the rate
// limits and the audit log need the paths of the operations before and after the handler runs.
type txnBody struct {
	io.ReadCloser // the original body, which has been read

	size int     // in bytes
	ops  []txnOp // nil after an error
	err  error
}

// ParseTxn reads the transaction in the body of r, and replaces that body with the result. The
// handler reports any error, so that an invalid request is subject to rate limits too.
func ParseTxn(r *http.Request) { r.Body = txnBodyOf(r) }

// txnBodyOf returns the transaction in the body of r. It ignores Content-Type, which curl sets to
// that of a form.
func txnBodyOf(r *http.Request) *txnBody {
	if parsed, ok := r.Body.(*txnBody); ok {
		return parsed
	}
	var text []byte
	var err error
	if r.ContentLength <= maxTxnBody {
		text, err = io.ReadAll(io.LimitReader(r.Body, maxTxnBody+1))
	}

	b := &txnBody{ReadCloser: r.Body, size: len(text)}
	switch {
	case err != nil:
		b.err = httpjson.BadRequest("read the request body: %w", err)
	case max(r.ContentLength, int64(len(text))) > maxTxnBody:
		b.err = httpjson.Errorf(http.StatusRequestEntityTooLarge,
			"the body of a transaction is limited to %d MiB: split the transaction", maxTxnBody>>20)
	default:
		b.ops, err = parseOps(bytes.TrimPrefix(text, []byte("\uFEFF"))) // editors on Windows add a BOM
		if errors.Is(err, errTooManyOps) {
			b.err = httpjson.WithStatus(http.StatusRequestEntityTooLarge, err)
		} else if err != nil {
			b.err = httpjson.BadRequest("invalid transaction: %w", err)
		}
	}
	return b
}

// gateRequest maps b to the equivalent ZooKeeper request. As for a Go client, one operation counts
// as itself, and several as a multi.
func (b *txnBody) gateRequest() gate.Request {
	x := gate.Request{Op: jute.OpMulti, Path: "/", Bytes: b.size}
	if len(b.ops) == 0 {
		return x
	}
	x.Path = cmp.Or(b.ops[0].path, "/")
	if len(b.ops) == 1 {
		x.Op = opKinds[b.ops[0].kind].opcode
		return x
	}
	if !slices.ContainsFunc(b.ops, func(op txnOp) bool { return op.writes() }) {
		x.Op = jute.OpMultiRead
	}
	x.Multi = &traffic.Multi{Paths: make([]string, len(b.ops))}
	for i := range b.ops {
		x.Multi.Paths[i] = b.ops[i].path
	}
	return x
}

// AuditedOperations returns the kind and the path of each operation that [ParseTxn] has found in r,
// keyed by its index. It returns nil for any other request.
func AuditedOperations(r *http.Request) []slog.Attr {
	b, ok := r.Body.(*txnBody)
	if !ok {
		return nil
	}
	attrs := make([]slog.Attr, len(b.ops))
	for i := range b.ops {
		attrs[i] = slog.String(strconv.Itoa(i), b.ops[i].kind+" "+audit.Path(b.ops[i].path))
	}
	return attrs
}
