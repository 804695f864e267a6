package zkcompat

import (
	"bytes"
	"io"
	"syscall"

	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// finishClose handles the remaining input of a closed connection, which consists of the request
// that it has just refused, and of the frames in rest. Only the reader calls it.
//
// The C client sends closeSession and closes its socket, which resets the connection if replies are
// unread. On an agent, the request can then still be waiting behind reads whose responses the member
// holds. If the input ends with closeSession, the connection therefore executes it, without
// replying. It skips the common reads, because an older member would send all their results.
//
// Any other input is dropped, because the client may resume its session and repeat the requests. So
// is that of a connection with rate limits, which this would bypass.
func (c *conn) finishClose(refused []byte, rest io.Reader) {
	wasReset := errno.Is(c.out.closeReason(), syscall.ECONNRESET, syscall.EPIPE)
	if !wasReset || !c.srv.cfg.SessionsWait || c.throttle != nil {
		return
	}
	requests := [][]byte{bytes.Clone(refused)}        // rest may reuse the buffer
	b, _ := io.ReadAll(io.LimitReader(rest, maxCost)) // the input can end with the reset's error
	for n := frameLen(b); n > 4 && n <= len(b) && c.checkFrameSize(b[:n]) == nil; n = frameLen(b) {
		requests, b = append(requests, b[4:n]), b[n:]
	}
	if opcodeOf(requests[len(requests)-1]) != jute.OpCloseSession {
		return
	}

	c.out.finishing = true
	for _, body := range requests {
		op := opcodeOf(body)
		skip := op == jute.OpGetData || op == jute.OpGetChildren || op == jute.OpGetChildren2
		if !skip && c.dispatch(body) != nil {
			return // no later write may be applied
		}
	}
}
