package lease

import "github.com/strata-coord/strata/tiers"

// UnconfirmedClose returns the result of a session close that no quorum has recorded; see
// tiers.Sessions.Close. Members send it to agents like any other receipt.
func UnconfirmedClose() tiers.Receipt { return tiers.Receipt{Zxid: -1} }

// IsUnconfirmedClose reports whether the result of a session close is [UnconfirmedClose].
func IsUnconfirmedClose(r *tiers.Receipt) bool { return r.Zxid < 0 }
