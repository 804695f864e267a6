package api

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// ParseSessionID parses a session ID in hexadecimal, as commands and logs print it. It also accepts
// the decimal form that some clients print, so a hexadecimal ID that has only digits needs its
// prefix.
func ParseSessionID(text string) (tiers.SessionID, error) {
	id, err := strconv.ParseInt(text, 10, 64)
	if strings.Trim(text, "-0123456789") != "" {
		var bits uint64 // an ID that was imported from ZooKeeper can be negative
		bits, err = strconv.ParseUint(strings.TrimPrefix(strings.ToLower(text), "0x"), 16, 64)
		id = int64(bits)
	}
	if err != nil || id == 0 {
		return 0, fmt.Errorf(`invalid session ID %.40q: want an ID like 0x1000010a3ab01, as "strata sessions" prints it`, text)
	}
	return tiers.SessionID(id), nil
}
