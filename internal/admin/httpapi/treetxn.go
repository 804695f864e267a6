package httpapi

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/tiers"
)

const (
	failedOpHeader = "Strata-Failed-Op"
	// timeoutPerMiB extends clusterTimeout for a large transaction.
	timeoutPerMiB = time.Second
)

// ServeTxn serves POST /v1/tree/txn.
func (z *Tree) ServeTxn(w http.ResponseWriter, r *http.Request) {
	body := txnBodyOf(r)
	znodes, err := z.commit(r, body)
	if err == nil {
		sendResults(w, body.ops, znodes)
		return
	}
	if failed, ok := errors.AsType[*data.TxnError](err); ok {
		w.Header().Set(failedOpHeader, strconv.Itoa(failed.Index))
	}
	// Clients read again and retry after 409, which no route without transactions would ever end.
	httpjson.Error(w, err, httpjson.Mapping{Err: tiers.ErrNoNode, Status: http.StatusConflict},
		httpjson.Mapping{Err: tiers.ErrContract, Status: http.StatusBadRequest})
}

// commit applies the operations of body, and returns their results. The index of a data.TxnError
// refers to those operations, even if a guard precedes them.
func (z *Tree) commit(r *http.Request, body *txnBody) ([]data.Znode, error) {
	if body.err != nil {
		return nil, body.err
	}
	t, err := z.treeFor(r)
	if err != nil {
		return nil, err
	}
	for i := range body.ops {
		if err := body.ops[i].checkAccess(r); err != nil {
			return nil, &data.TxnError{Index: i, Err: err}
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(),
		clusterTimeout+time.Duration(body.size>>20)*timeoutPerMiB)
	defer cancel()

	// The guard comes first, so that a lost lock is reported instead of the conflicts that its next
	// holder has caused.
	var txn data.Txn
	var guard *handleGuard
	first := 0
	if r.Header.Values(handleHeader) != nil { // an empty header must not drop the guard
		if guard, err = z.Locks.verifyGuard(ctx, r); err != nil {
			return nil, err
		}
		txn.Guard(guard)
		first = 1
	}
	for i := range body.ops {
		body.ops[i].addTo(&txn)
	}

	as := apptier.View{Tree: tiers.As(t.Tier(), authorOf(r))} // the history shows this author
	znodes, err := txn.Do(ctx, as)
	failed, ok := errors.AsType[*data.TxnError](err)
	switch {
	case err == nil:
		return znodes[first:], nil
	case !ok:
		return nil, err
	case failed.Index >= first:
		return nil, &data.TxnError{Index: failed.Index - first, Err: failed.Err}
	case errors.Is(err, data.ErrNotHeld):
		return nil, guard.lock.lostError(znodeDeleted)
	}
	return nil, failed.Err
}

// checkAccess applies the rules for the paths below /zookeeper to op.
func (op *txnOp) checkAccess(r *http.Request) error {
	if err := checkPathAccess(r, op.path, op.writes()); err != nil || op.kind != "delete" {
		return err
	}
	return checkDeletable(op.path)
}

// addTo appends op to txn.
func (op *txnOp) addTo(txn *data.Txn) {
	switch op.kind {
	case "put":
		txn.Put(op.path, op.value, op.options...)
	case "create":
		txn.Create(op.path, op.value, op.options...)
	case "delete":
		txn.Delete(op.path, op.options...)
	case "check":
		txn.Check(op.path, op.options...)
	default:
		txn.Get(op.path, data.OmitLarge())
	}
}

// sendResults sends the response of a committed transaction. It encodes the results as the client
// reads them, because JSON can be six times as large as the values.
func sendResults(w http.ResponseWriter, ops []txnOp, znodes []data.Znode) {
	var memory delivery.Memory
	for i := range znodes {
		if ops[i].hasValue() {
			znodes[i].Value = ops[i].value
		}
		memory.Own += int64(pathOverhead + len(znodes[i].Path) + len(znodes[i].Value))
	}
	if memory.Own > delivery.SmallResponse && !delivery.Admit(w, memory) {
		return
	}

	httpjson.SetHeaders(w, "application/json")
	b := bytes.NewBuffer(make([]byte, 0, min(memory.Own+64, batchBytes)))
	b.WriteString(`{"results":[`)
	var result api.ZnodeAt
	for i := range znodes {
		result = api.ZnodeAt{}
		if z := &znodes[i]; z.Path != "" && (ops[i].hasValue() || ops[i].kind == "get") {
			result = api.ZnodeAt{Path: z.Path, Znode: api.NewZnode(z.Value, &z.Stat)}
		}
		if i > 0 {
			b.WriteByte(',')
		}
		err := appendJSON(b, &result)
		if err == nil && b.Len() >= batchBytes {
			_, err = b.WriteTo(w)
		}
		if err != nil {
			return // the client cannot parse the truncated response
		}
	}
	b.WriteString("]}\n")
	_, _ = b.WriteTo(w) // fails only if the client has disconnected
}
