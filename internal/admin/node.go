package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// Node runs the cluster operations. Its methods are documented on [coord.Node].
type Node interface {
	Backup(ctx context.Context, w io.Writer, stale bool) (coord.BackupInfo, error)
	Restore(context.Context, io.Reader) (coord.Restored, error)
	RestoreNow(context.Context, io.Reader) (coord.Restored, error)
	RestoreSubtree(context.Context, io.Reader, coord.SubtreeOptions) (coord.SubtreeReport, error)
	LockHolders(context.Context) (map[tiers.SessionID]time.Duration, error)
	CompareMembers(ctx context.Context, maxPaths int) (*divergence.Report, error)

	ChangeMember(ctx context.Context, name string, change coord.MemberChange, force bool) error
	PrepareStopWith(context.Context, coord.StopOptions) error
	Leave(ctx context.Context, force bool) error
	Upgrade(context.Context) (coord.Upgrade, error)
	FinalizeMigration(context.Context) error
	ChangeRoutes(context.Context, coord.RouteChange) (coord.RoutePlan, error)
	Settings() coord.ClusterSettings

	EndSession(ctx context.Context, id tiers.SessionID, wait bool) (coord.SessionEnd, error)
	Outcome(context.Context, tiers.WriteID) (tiers.Outcome, error)
	LookOutcome(context.Context, tiers.WriteID) (tiers.Outcome, error)
	OutcomeOf(ctx context.Context, session tiers.SessionID, request tiers.RequestID,
		sent time.Time, settle bool) (tiers.Outcome, error)
}

var _ Node = (*coord.Node)(nil)

// ErrAgent is the response of an agent to a request that needs a member.
var ErrAgent = httpjson.WithStatus(http.StatusNotImplemented,
	errors.New("this is an agent: send the request to a member"))

// isAgent reports whether the process will never have a [Node].
func (h *handler) isAgent() bool {
	_, err := h.cfg.Node()
	return errors.Is(err, ErrAgent)
}

// requireNode responds with ErrAgent instead of calling next if the process has no [Node].
func (h *handler) requireNode(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if h.isAgent() {
			httpjson.Error(w, ErrAgent)
			return
		}
		next(w, r)
	}
}

// withNode passes the open node to next. It responds with an error while there is none.
func (h *handler) withNode(next func(http.ResponseWriter, *http.Request, Node)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		node, err := h.cfg.Node()
		if err != nil {
			httpjson.Error(w, err)
			return
		}
		next(w, r, node)
	}
}

// respond sends the result of an operation as JSON, unless the operation has failed.
func respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	httpjson.WriteIndented(w, result)
}

// badRequestIf gives err the status 400 if it matches cause.
func badRequestIf(err, cause error) error {
	if errors.Is(err, cause) {
		return badRequest(err)
	}
	return err
}

func badRequest(err error) error {
	return httpjson.WithStatus(http.StatusBadRequest, fmt.Errorf("invalid request: %w", err))
}

// Overview holds the facts about the cluster that only members know. Voters send it to the
// instances that have no vote.
type Overview struct {
	Leads       bool            `json:"leads"`
	Routes      RoutesAnswer    `json:"routes"`
	Upgrade     *Upgrade        `json:"upgrade"`
	Quarantined map[string]bool `json:"quarantined"`
}
