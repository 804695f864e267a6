package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/httpjson"
)

// ErrBadQuestion: what was asked makes no sense, as errors.Is tells of what OutcomeFunc returns.
var ErrBadQuestion = errors.New("invalid request")

var badQuestion = httpjson.Mapping{Err: ErrBadQuestion, Status: http.StatusBadRequest}

// OutcomeQuery names a write: by Write, or by Session and Xid.
type OutcomeQuery struct {
	Write   string // as in the error that told that the outcome is unknown
	Session int64
	Xid     int32
	// Within is how long ago the write was sent at most; 0: not known.
	Within time.Duration
	// Settle seals a write that has not been applied, so that it never will be.
	Settle bool
}

// Outcome is what became of a write.
type Outcome struct {
	Fate    string     `json:"fate"`              // see tiers.Fate.String
	Write   string     `json:"write,omitempty"`   // its id
	Session string     `json:"session,omitempty"` // in hexadecimal
	Xid     int64      `json:"xid,omitempty"`
	Zxid    int64      `json:"zxid,omitempty"` // of applied
	Time    *time.Time `json:"time,omitempty"` // when it was decided, by the leader's clock
	// of applied: the first znode created; of failed: of the op that failed
	Path  string `json:"path,omitempty"`
	Op    int    `json:"op,omitempty"` // of failed: its index in a multi
	Error string `json:"error,omitempty"`
}

// OutcomeFunc tells what became of a write.
type OutcomeFunc func(ctx context.Context, q OutcomeQuery) (Outcome, error)

// outcomeTime bounds an answer.
const outcomeTime = 15 * time.Second

// outcome answers /v1/outcome: GET looks, POST also seals what has not been applied. Parameters:
// write, or session and xid, and within.
func (h handler) outcome(w http.ResponseWriter, r *http.Request) {
	if h.cfg.Outcome == nil {
		h.lacks(w, "looking up write outcomes is not supported by this server")
		return
	}
	q, err := outcomeQuery(r)
	if err != nil {
		httpjson.Text(w, http.StatusBadRequest, err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), outcomeTime)
	defer cancel()
	o, err := h.cfg.Outcome(ctx, q)
	if err != nil {
		httpjson.Error(w, err, badQuestion)
		return
	}
	httpjson.WriteIndented(w, o)
}

func outcomeQuery(r *http.Request) (q OutcomeQuery, err error) {
	v := r.URL.Query()
	q = OutcomeQuery{Write: v.Get("write"), Settle: r.Method == http.MethodPost}
	if s := v.Get("within"); s != "" {
		if q.Within, err = time.ParseDuration(s); err != nil || q.Within <= 0 {
			return q, errors.New("within: want a positive duration, like 10m")
		}
	}
	session, xid := v.Get("session"), v.Get("xid")
	if (q.Write == "") == (session == "" && xid == "") {
		return q, errors.New("identify the write with either write=ID, or session=0x... and " +
			"xid=N")
	}
	if q.Write != "" {
		return q, nil
	}
	// Some clients print session IDs in decimal. Read as hexadecimal, such an ID would name another
	// session, whose writes were "never" applied.
	if decimal, err := strconv.ParseUint(session, 10, 64); err == nil && decimal > 9 {
		return q, fmt.Errorf("session %s is ambiguous: write 0x%x if it is decimal, or 0x%s",
			session, decimal, session)
	}
	n, err := strconv.ParseUint(strings.TrimPrefix(session, "0x"), 16, 64)
	if err != nil || n == 0 {
		return q, errors.New(
			"invalid session: want a hexadecimal session ID, like 0x1000000a3ab0001")
	}
	x, err := strconv.ParseInt(xid, 10, 32)
	if err != nil || x <= 0 {
		return q, errors.New(
			"invalid xid: want the positive number that the client assigned to the request")
	}
	q.Session, q.Xid = int64(n), int32(x)
	return q, nil
}
