//go:build !linux

package capture

import (
	"context"
	"errors"
)

// Listen always returns an error on this platform, because live capture requires Linux.
func Listen(context.Context, string, Config) (Stats, error) {
	return Stats{}, errors.New("live capture requires Linux: record a file with tcpdump instead")
}
