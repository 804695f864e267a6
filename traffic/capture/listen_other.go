//go:build !linux

package capture

import (
	"context"
	"errors"
)

// Listen needs Linux: elsewhere it fails.
func Listen(context.Context, string, Config) (Stats, error) {
	return Stats{}, errors.New("live capture requires Linux: record a file with tcpdump instead")
}
