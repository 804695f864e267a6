package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/recipe/throttle"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// limitTimeout bounds the cluster write that sets or removes a rate limit. It is shorter than
	// the console's timeout, so that the console receives the cause of a failure.
	limitTimeout = 10 * time.Second
	// limitOutageTimeout bounds that write if the node reports an outage. It is not refused outright,
	// because an overloaded member that lags reports one too, but still forwards the write.
	limitOutageTimeout = time.Second
	// maxTrialDuration bounds how long a dry run of a rate limit observes requests.
	maxTrialDuration = clusterquery.MaxObserve
)

// Limits applies the rate limits that are stored in the cluster to this process, and serves
// /v1/limits.
type Limits struct {
	Gate     *gate.Gate
	Requests *Traffic
	// Routes returns the prefixes of the routes, for the labels of metrics. It may be nil.
	Routes  func() []string
	log     *slog.Logger
	held    chan struct{}         // semaphore for throttled HTTP requests
	shared  bool                  // see Share
	queries *clusterquery.Service // nil before Connect

	tree atomic.Pointer[limits.Tree] // nil before Start
	stop context.CancelFunc          // nil unless Start is watching the limits
	work sync.WaitGroup
}

// Init prepares c for use. At most maxHeld HTTP requests can be delayed by rate limits at a time;
// further ones are refused immediately.
func (c *Limits) Init(r *Traffic, maxHeld int, log *slog.Logger) {
	c.Gate, c.Requests, c.log = gate.New(), r, log
	c.held = make(chan struct{}, maxHeld)
}

// Share replaces the gate with one that its owner keeps in sync with the cluster. It must be called
// before c serves requests or metrics.
func (c *Limits) Share(g *gate.Gate) { c.Gate, c.shared = g, true }

// Start watches the cluster's limits until Stop, unless the gate is shared.
func (c *Limits) Start(t limits.Tree) {
	c.tree.Store(&t)
	if c.shared {
		return
	}
	var ctx context.Context
	ctx, c.stop = context.WithCancel(context.Background())
	c.work.Go(func() { throttle.Follow(ctx, t, c.Gate, c.log) })
}

func (c *Limits) Stop() {
	if c.stop != nil {
		c.stop()
	}
	c.work.Wait()
}

// ServeList serves GET /v1/limits.
func (c *Limits) ServeList(w http.ResponseWriter, _ *http.Request) { httpjson.Write(w, c.list()) }

// ServeChange serves /v1/limits. PUT sets the limit in the query, and DELETE removes the limit with
// the same selector.
func (c *Limits) ServeChange(w http.ResponseWriter, r *http.Request) {
	limit, err := c.change(r)
	// Avoid status 404 here, which would make the CLI report that the server has no such endpoint.
	httpjson.Respond(w, limit, err,
		httpjson.Mapping{Err: tiers.ErrNoNode, Status: http.StatusConflict},
		httpjson.Mapping{Err: limits.ErrTooMany, Status: http.StatusConflict})
}

func (c *Limits) list() []trafficjson.Limit {
	all := []trafficjson.Limit{}
	for _, x := range c.Gate.Counts(time.Now()) {
		all = append(all, trafficjson.Limit{Limit: x.Limit,
			Held: x.Held, HeldMS: x.HeldFor.Milliseconds(), Waiting: x.Waiting, Latest: x.Latest,
			HasWatches: x.HasWatches, HasSessions: x.HasSessions})
	}
	return all
}

var errNoCluster = fmt.Errorf("%w: not connected to the cluster yet: see /readyz for the cause",
	tiers.ErrUnavailable)

func (c *Limits) change(r *http.Request) (l traffic.Limit, err error) {
	query := r.URL.Query()
	if l, err = api.ParseLimit(query, time.Now()); err != nil {
		return l, err
	}
	if err := api.CheckLimitSelectors(query); err != nil {
		return l, err
	}
	if r.Method == http.MethodPut {
		if err := gate.Complete(&l); err != nil {
			return l, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
		}
	}
	t := c.tree.Load()
	if t == nil {
		return l, errNoCluster
	}
	ctx, cancel := context.WithTimeout(r.Context(), limitTimeout)
	defer cancel()
	apply := limits.Set
	if r.Method == http.MethodDelete {
		apply = limits.Remove
	}
	interrupted, err := apptier.UntilOutage(ctx, *t, limitOutageTimeout,
		func(ctx context.Context) error { return apply(ctx, *t, l) })
	if interrupted { // any of the attempts may have been sent
		err = &tiers.UnknownOutcomeError{Cause: errors.New(
			`this server cannot reach a quorum: once it can, check with "strata limit list" whether the change has taken effect`)}
	}
	return l, err
}

// trialArgs describes a dry run of a rate limit.
type trialArgs struct {
	Limit  traffic.Limit `json:"limit"`
	During time.Duration `json:"during"`
}

func parseTrial(q url.Values) (args trialArgs, err error) {
	text := cmp.Or(q.Get("during"), "10s")
	args.During, err = confparse.ParseDuration(text)
	if err != nil || args.During <= 0 || args.During > maxTrialDuration {
		return args, fmt.Errorf("%w: during=%s: want a duration like 10s, up to %v",
			tiers.ErrBadArguments, text, maxTrialDuration)
	}
	if args.Limit, err = api.ParseLimit(q, time.Now()); err != nil {
		return args, err
	}
	args.Limit.Until = time.Time{}
	normalized := args.Limit // the response has the limit as it was written
	if err := gate.Complete(&normalized); err != nil {
		return args, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	return args, nil
}

// ServeTrial serves GET /v1/limits/trial, which reports the clients that a limit would throttle.
func (c *Limits) ServeTrial(w http.ResponseWriter, r *http.Request) { serveResult(w, r, c.tryLocal) }

func (c *Limits) tryLocal(r *http.Request) (trafficjson.Trial, error) {
	args, err := parseTrial(r.URL.Query())
	if err != nil {
		return trafficjson.Trial{}, err
	}
	return c.try(r.Context(), args, func(*traffic.Request) bool { return true })
}

// try performs a dry run of a rate limit. It observes the requests that wants selects for a while,
// and reports the clients that the limit would have throttled.
func (c *Limits) try(
	ctx context.Context, args trialArgs, wants func(*traffic.Request) bool,
) (trafficjson.Trial, error) {
	a := trafficjson.Trial{Limit: args.Limit}
	trial, err := c.Gate.Trial(a.Limit)
	if err != nil {
		return a, fmt.Errorf("%w: %w", tiers.ErrBadArguments, err)
	}
	select {
	case c.Requests.streams <- struct{}{}:
		defer func() { <-c.Requests.streams }()
	default:
		return a, fmt.Errorf("%w: too many clients are streaming requests from this server (limit %d): retry later",
			tiers.ErrUnavailable, maxStreams)
	}
	f := c.Requests.Recorder.Follow(wants)
	defer f.Close()
	start, end := time.Now(), time.After(args.During)
	for over := false; !over; {
		select {
		case x := <-f.C:
			trial.Add(&x)
		case <-end:
			over = true
		case <-ctx.Done():
			return a, ctx.Err()
		}
	}
	a.Seconds, a.Clients, a.Dropped = time.Since(start).Seconds(), trial.Victims(), f.Dropped()
	return a, nil
}
