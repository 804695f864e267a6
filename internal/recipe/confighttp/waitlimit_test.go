package confighttp

import "github.com/strata-coord/strata/internal/api/longpoll"

// SetMaxWaiting replaces the limit of long polls, before the first request.
func (h *Handler) SetMaxWaiting(n int) { h.waiting = make(longpoll.Limit, n) }
