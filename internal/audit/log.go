package audit

import (
	"context"
	"log/slog"
	"slices"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/tiers"
)

const (
	// Prefix starts the message of every audit record.
	Prefix = "audit: "
	// WriteMessage is the message of the record of one operation.
	WriteMessage = Prefix + "write"
)

// Log writes the audit records of one member. Its methods may be called concurrently.
type Log struct {
	logger    *slog.Logger
	allWrites bool
}

// New returns a Log that records the writes of administrators or, with allWrites, of all clients.
// The logger must not block; see package logqueue.
func New(logger *slog.Logger, allWrites bool) *Log {
	return &Log{logger: logger, allWrites: allWrites}
}

// Context returns the context for logging an audit record, which selects its share of the log's
// queue.
func Context(ctx context.Context, admin bool) context.Context {
	if admin {
		return logqueue.WithShare(ctx, logqueue.AdminAudit)
	}
	return logqueue.WithShare(ctx, logqueue.ClientAudit)
}

// Origin describes how a client's requests reach the member.
type Origin struct {
	// Agent is the remote address of the agent connection. It is empty for the member's own
	// listeners and application.
	Agent string
	// Relayed is set if Agent is the address of a relay.
	Relayed bool
	// Identities are those with which the agent has authenticated.
	Identities []tiers.Identity
	// DefaultTag is the tag that the member adds to requests without one.
	DefaultTag string
}

// Observe records txn once p has its result, if txn must be audited. It does not block, and does
// not allocate for a transaction that is not audited.
func (l *Log) Observe(ctx context.Context, from *Origin, txn *tiers.Txn, p *tiers.Pending) {
	request := requestOf(ctx)
	admin := request != nil && request.Admin || isAdministrative(from, txn)
	if !admin && !l.allWrites {
		return
	}
	ops := operationsOf(txn.Ops)
	if len(ops) == 0 {
		return
	}
	e := newEntry(clientOf(ctx, from, request, txn.Caller), txn.Session, ops)
	if request != nil && request.include(e, p) {
		return
	}
	p.Then(func(r tiers.Receipt, err error) {
		e.complete(&r, err)
		e.write(l.logger, admin)
	})
}

// isAdministrative reports whether txn comes from an authenticated super user, or claims the super
// identity to change the cluster's settings.
func isAdministrative(from *Origin, txn *tiers.Txn) bool {
	return tiers.IsSuper(txn.Caller) && (tiers.IsSuper(from.Identities) ||
		slices.ContainsFunc(txn.Caller, identity.IsAuthenticated) ||
		slices.ContainsFunc(txn.Ops, func(op tiers.Op) bool {
			return tiers.AtOrBelow(op.Path, "/zookeeper")
		}))
}

// BeginReconfig returns a function that records the result of a membership change. Such a change is
// always audited, because the permission to make it is an administrative one.
func (l *Log) BeginReconfig(ctx context.Context, r *tiers.Reconfig) (end func(error)) {
	op := operation{what: "reconfig", path: "/zookeeper/config"}
	if r.Whole {
		op.details = []slog.Attr{slog.String("members", truncate(r.Members, maxText))}
	} else {
		op.details = []slog.Attr{
			slog.String("joining", truncate(r.Joining, maxText)),
			slog.String("leaving", truncate(r.Leaving, maxText)),
		}
	}
	e := newEntry(clientOf(ctx, new(Origin), nil, r.Caller), r.Session, []operation{op})
	return func(err error) {
		admin := err == nil || tiers.IsSuper(r.Caller) // any client can be refused
		e.complete(new(tiers.Receipt), err)
		e.write(l.logger, admin)
	}
}
