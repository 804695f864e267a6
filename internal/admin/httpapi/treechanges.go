package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/api/delivery"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/changelog"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/tiers"
)

// changesRequest holds the parameters of GET /v1/tree/changes.
type changesRequest struct {
	path  string
	after tiers.Zxid // tiers.NoCursor if the request has none
	wait  time.Duration
}

// WaitsForChanges reports whether r, a request for changes, may wait. Its input may be invalid.
func WaitsForChanges(r *http.Request) bool {
	return r.Method == http.MethodGet && httpinput.Param(r, "wait") != ""
}

func parseChangesRequest(r *http.Request) (c changesRequest, err error) {
	query := r.URL.Query()
	c = changesRequest{path: query.Get("path"), after: tiers.NoCursor}
	if !tiers.ValidPath(c.path) {
		return c, invalidPath("path", c.path, "/jobs")
	}
	if query.Has("after") { // an empty cursor must not silently skip to the present
		if c.after, err = api.ParseZxid(query.Get("after")); err != nil {
			return c, fmt.Errorf("after: %w", err)
		}
	}
	if text := query.Get("wait"); text != "" {
		if c.wait, err = confparse.ParseDuration(text); err != nil || c.wait < 0 || c.wait > longpoll.MaxWait {
			return c, httpjson.BadRequest("wait=%.64q: want a duration with its unit, like 30s, and at most 10m", text)
		}
	}
	if c.after == tiers.NoCursor || !WaitsForChanges(r) {
		c.wait = 0
	}
	return c, nil
}

// ServeChanges serves GET /v1/tree/changes?path=PATH&after=ZXID&wait=DURATION.
func (z *Tree) ServeChanges(w http.ResponseWriter, r *http.Request) {
	page, err := z.readChanges(r)
	if err != nil {
		httpjson.Error(w, err)
		return
	}
	sendChanges(w, page)
}

// readChanges returns the first page that has a commit, or an empty one at the end of the wait.
func (z *Tree) readChanges(r *http.Request) (*tiers.LogPage, error) {
	c, err := parseChangesRequest(r)
	if err != nil {
		return nil, err
	}
	t, err := z.treeFor(r)
	if err != nil {
		return nil, err
	}
	reader := changelog.NewReader(t.Tier(), c.path, c.after)
	defer reader.Close()
	waiting, cancel := context.WithTimeout(r.Context(), c.wait)
	defer cancel()

	page, err := readLogPage(r.Context(), reader)
	for err == nil && len(page.Commits) == 0 && (reader.More() || waiting.Err() == nil) {
		next := page
		if err = z.awaitChanges(waiting, reader); err == nil {
			next, err = readLogPage(r.Context(), reader)
		}
		if err != nil && page.After != c.after {
			// Keep the progress, because other paths' writes may compact the client's cursor. The next
			// request reports the error, if it persists.
			return page, nil
		}
		page = next
	}
	return page, err
}

// awaitChanges is like reader.Wait, but the end of the wait is not an error, and a shutdown is.
func (z *Tree) awaitChanges(waiting context.Context, reader *changelog.Reader) error {
	err := reader.Wait(waiting, z.Stopping)
	switch {
	case errors.Is(err, tiers.ErrClosed):
		return longpoll.ErrStopping
	case waiting.Err() != nil:
		return nil
	}
	return err
}

func readLogPage(ctx context.Context, reader *changelog.Reader) (*tiers.LogPage, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	page, err := reader.Read(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("read changes: %w: no quorum has responded: retry at another member or agent",
			tiers.ErrUnavailable)
	}
	return page, err
}

// sendChanges sends page with its commits in the form of api.Commit. It encodes one change at a
// time, because JSON can be six times as large as the values.
func sendChanges(w http.ResponseWriter, page *tiers.LogPage) {
	memory := delivery.Memory{Own: int64(page.Size(pathOverhead))}
	if memory.Own > delivery.SmallResponse && !delivery.Admit(w, memory) {
		return
	}

	httpjson.SetHeaders(w, "application/json")
	b := bytes.NewBuffer(make([]byte, 0, min(memory.Own+64, batchBytes)))
	b.WriteString(`{"commits":[`)
	for i := range page.Commits {
		if i > 0 {
			b.WriteByte(',')
		}
		if err := sendCommit(w, b, &page.Commits[i]); err != nil {
			return // the client cannot parse the truncated response
		}
	}
	fmt.Fprintf(b, "],\"after\":\"%v\"}\n", page.After)
	_, _ = b.WriteTo(w) // fails only if the client has disconnected
}

// sendCommit adds commit to b, which it writes to w whenever it holds a batch.
func sendCommit(w http.ResponseWriter, b *bytes.Buffer, commit *tiers.LoggedCommit) error {
	znode := func(s *tiers.LoggedState) *api.Znode {
		if !s.Exists {
			return nil
		}
		return api.NewZnode(s.Data, &s.Stat)
	}
	fmt.Fprintf(b, `{"zxid":"%v","changes":[`, commit.Zxid)
	for i := range commit.Changes {
		if i > 0 {
			b.WriteByte(',')
		}
		c := &commit.Changes[i]
		err := appendJSON(b, &api.Change{Path: c.Path, Old: znode(&c.Old), New: znode(&c.New)})
		if err == nil && b.Len() >= batchBytes {
			_, err = b.WriteTo(w)
		}
		if err != nil {
			return err
		}
	}
	b.WriteByte(']')
	if commit.Hidden > 0 {
		fmt.Fprintf(b, `,"hidden":%d`, commit.Hidden)
	}
	return b.WriteByte('}')
}
