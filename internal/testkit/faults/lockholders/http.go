package lockholders

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

// HTTPContender takes exclusive locks through /v1/locks/holder. It uses all the time that the
// manual's rule allows: it acts as the holder until valid_ms after it sent the last request that
// returned 200, and stops on 410 and before DELETE. It is used by one goroutine.
type HTTPContender struct {
	Name    string
	Dial    zkclient.Dialer
	Servers []string // each request goes to one of these addresses
	Ledger  *Ledger
	Rand    *rand.Rand

	Locks   []string
	MaxHold time.Duration

	// Draining makes it release its current lock early.
	Draining func() bool
	// OnResponse is called for each response about a grant: the POST that returned it, and all
	// later requests. The argument moved is true if the POST went to another server.
	OnResponse func(method, server string, status int, moved bool)
}

// httpGrant is the body of a response with status 200.
type httpGrant struct {
	Handle  string `json:"handle"`
	Token   int64  `json:"token"`
	ValidMS int64  `json:"valid_ms"`
}

// httpResponse is the result of one request.
type httpResponse struct {
	httpGrant
	status int // zero if no response has arrived
	body   []byte
	until  time.Time // the end of the validity, if the status is 200
}

// httpTenure is the state of one grant.
type httpTenure struct {
	httpGrant
	lock    string
	grantor string // the server that responded to the POST
	server  string // the server of the latest request
	// sticky makes the client keep a server until a request fails, as a persistent connection does.
	// A server without a quorum then receives all renewals for as long as it accepts them.
	sticky  bool
	until   atomic.Pointer[time.Time] // the Ledger reads it too
	holding *holding                  // nil until the client has acted as the holder
}

func (t *httpTenure) isValid() bool { return time.Now().Before(*t.until.Load()) }

// Contend makes one attempt to acquire a lock, and then holds it. It usually releases the lock, and
// otherwise stops renewing it. It returns an error if a response contradicts the API's contract.
func (c *HTTPContender) Contend(ctx context.Context) error {
	t := &httpTenure{
		lock: pick(c.Rand, c.Locks...), grantor: pick(c.Rand, c.Servers...),
		sticky: c.Rand.IntN(2) == 0,
	}
	t.server = t.grantor
	ttl := pick[time.Duration](c.Rand, 4, 10, 10, 20) * time.Second
	wait := pick[time.Duration](c.Rand, 0, 5, 90, 90, 90) * time.Second
	// Some clients hang up while they wait, or while the response is in flight.
	timeout := choose(c.Rand.IntN(8) == 0, upTo(c.Rand, wait+time.Second), wait+5*time.Second)
	r := c.send(ctx, t, http.MethodPost, fmt.Sprintf("&ttl=%v&wait=%v", ttl, wait), timeout)
	if r.status != http.StatusOK {
		return c.checkStatus(t, http.MethodPost, r, http.StatusConflict)
	}
	t.httpGrant = r.httpGrant
	c.OnResponse(http.MethodPost, t.server, r.status, false)
	c.extend(t, r.until)

	lost, err := c.hold(ctx, t, ttl)
	if !lost && c.Rand.IntN(4) == 0 { // a silent holder can work until its validity ends
		sleep(ctx, time.Until(*t.until.Load()))
		c.stop(t)
		return err
	}
	c.stop(t)
	if err != nil {
		return err
	}
	return c.release(ctx, t, lost)
}

// extend records a new end of the validity. The client starts or resumes its work, unless the
// response has arrived too late.
func (c *HTTPContender) extend(t *httpTenure, until time.Time) {
	t.until.Store(&until)
	switch {
	case !t.isValid():
	case t.holding == nil:
		t.holding = &holding{
			Lock: t.lock, Token: t.Token, client: c.Name + " at " + t.grantor,
			active: t.isValid,
		}
		c.Ledger.begin(t.holding)
	default:
		c.Ledger.resume(t.holding)
	}
}

func (c *HTTPContender) stop(t *httpTenure) {
	if t.holding != nil {
		c.Ledger.end(t.holding)
	}
}

// hold renews the lock for a random time, even after its validity has ended. It reports whether a
// server has responded that the lock is lost.
func (c *HTTPContender) hold(
	ctx context.Context, t *httpTenure, ttl time.Duration,
) (lost bool, err error) {
	releaseAt := time.Now().Add(upTo(c.Rand, c.MaxHold))
	for time.Now().Before(releaseAt) && !c.Draining() && ctx.Err() == nil {
		r := c.sendHandle(ctx, t, http.MethodPut)
		switch {
		case r.status == http.StatusGone:
			return true, nil
		case r.status != http.StatusOK:
			if err := c.checkStatus(t, http.MethodPut, r); err != nil {
				return false, err
			}
			t.server = pick(c.Rand, c.Servers...)
			sleep(ctx, upTo(c.Rand, time.Second))
		case r.Token != t.Token:
			return false, fmt.Errorf("%s: PUT %s at %s returned the token %d, want %d",
				c.Name, t.lock, t.server, r.Token, t.Token)
		default:
			c.extend(t, r.until)
			sleep(ctx, ttl/6+upTo(c.Rand, ttl/6))
		}
	}
	return false, nil
}

// release tries a few times to release the lock, unless it is lost. It then checks that another
// server does not renew the lock.
func (c *HTTPContender) release(ctx context.Context, t *httpTenure, ended bool) error {
	for attempt := 0; attempt < 3 && !ended; attempt++ {
		t.server = pick(c.Rand, c.Servers...)
		r := c.sendHandle(ctx, t, http.MethodDelete)
		if err := c.checkStatus(t, http.MethodDelete, r, http.StatusNoContent); err != nil {
			return err
		}
		ended = r.status == http.StatusNoContent
	}
	if !ended {
		return nil
	}
	t.server = pick(c.Rand, c.Servers...)
	r := c.send(ctx, t, http.MethodPut, "", 3*time.Second)
	return c.checkStatus(t, "after its end, PUT", r, http.StatusGone)
}

// sendHandle renews or releases a lock. It abandons some requests early, so that a server can
// execute them concurrently with later ones.
func (c *HTTPContender) sendHandle(ctx context.Context, t *httpTenure, method string) httpResponse {
	if !t.sticky {
		t.server = pick(c.Rand, c.Servers...)
	}
	timeout := choose(c.Rand.IntN(8) == 0, upTo(c.Rand, 300*time.Millisecond), 3*time.Second)
	r := c.send(ctx, t, method, "", timeout)
	if r.status != 0 {
		c.OnResponse(method, t.server, r.status, t.server != t.grantor)
	}
	return r
}

// checkStatus returns an error unless a retry can help, or the status is one of the given ones.
func (c *HTTPContender) checkStatus(t *httpTenure, request string, r httpResponse, want ...int) error {
	want = append(want, http.StatusServiceUnavailable)
	if r.status == 0 || slices.Contains(want, r.status) {
		return nil
	}
	return fmt.Errorf("%s: %s %s at %s = %d %s, want one of %v",
		c.Name, request, t.lock, t.server, r.status, bytes.TrimSpace(r.body), want)
}

// send makes one request on a new connection.
func (c *HTTPContender) send(
	ctx context.Context, t *httpTenure, method, parameters string, timeout time.Duration,
) (r httpResponse) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := c.Dial(ctx, t.server)
	if err != nil {
		return r
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var request strings.Builder
	fmt.Fprintf(&request, "%s /v1/locks/holder?path=%s%s HTTP/1.1\r\nHost: %s\r\n",
		method, t.lock, parameters, t.server)
	if t.Handle != "" {
		fmt.Fprintf(&request, "Strata-Handle: %s\r\n", t.Handle)
	}
	sent := time.Now()
	if _, err := io.WriteString(conn, request.String()+"\r\n"); err != nil {
		return r
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return r
	}
	defer response.Body.Close()
	if r.body, err = io.ReadAll(response.Body); err != nil {
		return r
	}

	r.status = response.StatusCode
	if r.status == http.StatusOK && json.Unmarshal(r.body, &r.httpGrant) != nil {
		r.status = -1 // no caller accepts it
	}
	r.until = sent.Add(time.Duration(r.ValidMS) * time.Millisecond)
	return r
}
