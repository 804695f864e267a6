package history

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Recorder collects the history of one test. Its methods are safe for concurrent use.
type Recorder struct {
	begin time.Time

	mu       sync.Mutex
	last     int64            // the last sequence stamp; guarded by mu, like all fields below
	ops      []*Op            // in call order
	events   []*receivedEvent // in delivery order
	arms     []*arm           // in call order
	grants   []*grant         // in the order in which they were reported
	notes    []note           // in recording order
	sessions map[tiers.SessionID]*sessionLog
}

// stamp is a point in a recorded history. It has a sequence number, which gives a total order, and
// the elapsed time, which is shown in reports.
type stamp struct {
	seq int64
	at  time.Duration // time since the recorder was created
}

// never is a sequence number that is later than every point in a history. It marks something that
// has not happened.
const never = int64(1<<63 - 1)

type note struct {
	when stamp
	text string
}

// New returns an empty Recorder.
func New() *Recorder {
	return &Recorder{begin: time.Now(), sessions: make(map[tiers.SessionID]*sessionLog)}
}

// now returns a new point in the history, later than all earlier ones. The caller must hold r.mu.
func (r *Recorder) now() stamp {
	r.last++
	return stamp{r.last, time.Since(r.begin)}
}

// Note records a cluster event, such as an injected fault, to be shown in violation reports.
func (r *Recorder) Note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, note{r.now(), fmt.Sprintf(format, args...)})
}

// Len returns how many calls were recorded.
func (r *Recorder) Len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.ops)
}

// Outcome classifies the result of a recorded call.
type Outcome uint8

const (
	Open Outcome = iota // the call has not completed
	OK                  // the transaction was applied, or the read succeeded
	// Failed means that the call was evaluated at its zxid and failed without an effect, for
	// example on a version mismatch.
	Failed
	Refused // the call was rejected and will never have an effect
	Unknown // the call may have had an effect, or may have one later
)

func (o Outcome) String() string {
	return [...]string{"open", "ok", "failed", "refused", "unknown"}[o]
}

func outcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return OK
	case errors.Is(err, tiers.ErrUnknownOutcome):
		return Unknown
	}
	for _, decided := range []error{
		tiers.ErrNoNode, tiers.ErrNodeExists, tiers.ErrNotEmpty, tiers.ErrBadVersion,
		tiers.ErrNoAuth, tiers.ErrEphemeral, tiers.ErrQuotaExceeded, tiers.ErrSessionExpired,
		tiers.ErrSessionMoved,
	} {
		if errors.Is(err, decided) {
			return Failed
		}
	}
	return Refused
}

// Op is one recorded call and its result.
type Op struct {
	client  *Client
	txn     *tiers.Txn   // nil for a read
	query   *tiers.Query // nil for a transaction
	called  stamp
	done    stamp // its seq is never until the call completes
	outcome Outcome
	err     error
	zxid    tiers.Zxid // the zxid in the result
	results []tiers.Result
	view    tiers.View // without the ACL; has children only if they were requested
	local   bool       // a read that need not be linearizable
}

// versionMatches reports whether an operation's expected version allows it to apply to a znode with
// the given version.
func versionMatches(want, version int32) bool { return want == tiers.AnyVersion || want == version }

func (o *Op) session() tiers.SessionID {
	if o.txn != nil {
		return o.txn.Session
	}
	return o.query.Session
}

// describe describes the request, for reports.
func (o *Op) describe() string {
	if o.query != nil {
		wants := [...]string{"exists", "get", "children", "acl", "sync", "count", "ephemerals"}
		return wants[o.query.Want] + " " + o.query.Path
	}
	s := ""
	for i := range o.txn.Ops {
		op := &o.txn.Ops[i]
		if i > 0 {
			s += ", "
		}
		s += fmt.Sprintf("%v %s", op.Kind, op.Path)
		if op.Kind == tiers.OpCreate || op.Kind == tiers.OpSetData {
			s += fmt.Sprintf(" %.24q", op.Data)
		}
		if op.Kind != tiers.OpCreate && op.Version != tiers.AnyVersion {
			s += fmt.Sprintf(" v%d", op.Version)
		}
	}
	return s
}

// String formats the call and its result as one line of a violation report.
func (o *Op) String() string {
	result := o.outcome.String()
	switch {
	case o.outcome == OK && o.query != nil:
		result = fmt.Sprintf("%.24q v%d czxid=%v mzxid=%v", o.view.Data, o.view.Stat.Version,
			o.view.Stat.Czxid, o.view.Stat.Mzxid)
	case o.outcome == OK:
		for _, r := range o.results {
			result += fmt.Sprintf(" %s v%d", r.Path, r.Stat.Version)
		}
	case o.err != nil:
		result += fmt.Sprintf(" (%v)", o.err)
	}
	until := "..."
	if o.done.seq != never {
		until = o.done.at.String()
	}
	return fmt.Sprintf("%s at %s, session %v: %s -> %s zxid=%v [until %s]", o.client.name,
		o.client.member, o.session(), o.describe(), result, o.zxid, until)
}
