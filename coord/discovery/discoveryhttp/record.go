package discoveryhttp

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/strata-coord/strata/internal/sys/sleepclock"
	"github.com/strata-coord/strata/tiers"
)

// leaseSize is the length of the first line of a stored registration's file, which holds its
// remaining TTL. It is fixed so that a renewal can overwrite the line in place, and less than a
// disk sector so that the write is not torn.
const leaseSize = 256

// record is a registration that is stored on disk. Its file has two lines: the remaining TTL and
// the registration itself. Each is a CRC-32 in hexadecimal, a space and a JSON object. Other
// releases may have more fields.
type record struct {
	Service string   `json:"service"`
	Request *request `json:"request"`

	remaining time.Duration // the TTL left when the file was read; not positive if expired
}

// lease is the part of a stored registration that changes with each renewal.
type lease struct {
	Written   timestamp     `json:"written"`
	Remaining time.Duration `json:"remaining"` // the TTL left at the time Written
	Load      float64       `json:"load,omitempty"`
}

// timestamp is a point in time that a later process can compare with its own clocks.
type timestamp struct {
	Wall   int64         `json:"wall"`           // nanoseconds since the Unix epoch
	Boot   string        `json:"boot,omitempty"` // identifies the boot; empty if unknown
	Uptime time.Duration `json:"uptime,omitempty"`
}

func systemTime() timestamp {
	boot, uptime := sleepclock.Boot()
	return timestamp{Wall: time.Now().UnixNano(), Boot: boot, Uptime: uptime}
}

// remainingAt returns the registration's remaining TTL at the given time. Within one boot, it
// ignores the wall clock. If the wall clock was set back across a reboot, the age is unknown and
// the registration counts as expired.
func (l *lease) remainingAt(now timestamp) time.Duration {
	age := time.Duration(now.Wall - l.Written.Wall)
	if now.Boot != "" && now.Boot == l.Written.Boot {
		age = now.Uptime - l.Written.Uptime
	}
	if age < 0 {
		return 0
	}
	return min(l.Remaining-age, maxTTL)
}

// decodeRecord parses the file of a stored registration, and validates it like an HTTP registration
// request.
func decodeRecord(data []byte, now timestamp) (*record, error) {
	var l lease
	var r record
	first, second, _ := bytes.Cut(data, []byte("\n"))
	if err := errors.Join(decodeLine(first, &l), decodeLine(second, &r)); err != nil {
		return nil, err
	}
	if r.Request == nil || !tiers.ValidPath("/"+r.Service+"/"+r.Request.ID) {
		return nil, errors.New("invalid service name or instance ID")
	}
	r.Request.Load, r.remaining = l.Load, l.remainingAt(now)
	// Earlier releases accepted any weight in the metadata. Read it as a znode's weight is read.
	switch w, ok := r.Request.Metadata.weight(); {
	case !ok || r.Request.Weight != nil || w > 0:
	case w <= 0:
		r.Request.Weight = new(float64(minWeight))
	default:
		r.Request.Weight = new(1.0)
	}
	return &r, r.Request.complete(r.Request.ID)
}

func (r *record) key() instanceKey { return instanceKey{r.Service, r.Request.ID} }

// encodeLine returns v as a checksummed line, padded with spaces to at least size bytes.
func encodeLine(v any, size int) []byte {
	text := bytes.TrimSpace(encode(v))
	line := fmt.Appendf(nil, "%08x %s", crc32.ChecksumIEEE(text), text)
	line = append(line, bytes.Repeat([]byte(" "), max(size-len(line)-1, 0))...)
	return append(line, '\n')
}

func decodeLine(line []byte, v any) error {
	sum, text, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
	if string(sum) != fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) {
		return errors.New("checksum mismatch")
	}
	return json.Unmarshal(text, v)
}
