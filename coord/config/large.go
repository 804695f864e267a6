package config

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// download is a background fetch of a large value. It continues across read attempts, because it
// can take longer than one read's timeout.
type download struct {
	manifest []byte // the znode's raw data
	stop     context.CancelFunc
	done     chan struct{} // closed after data and err are set
	data     []byte
	err      error
}

// document returns the configuration document, given its znode's raw data. If the document is
// stored in chunks, it downloads those that the previous version does not contain. If ctx is done
// first, it returns tiers.ErrUnavailable; the download continues, and the next call waits for it.
func (v *Value[T]) document(ctx context.Context, data []byte) ([]byte, error) {
	size, is := large.Size(v.path, data)
	if !is {
		return data, nil
	}
	v.mu.Lock()
	had, same := v.known.data, bytes.Equal(v.known.manifest, data)
	v.mu.Unlock()
	if same {
		return had, nil
	}
	d := v.download
	if d == nil || !bytes.Equal(d.manifest, data) {
		v.cancelDownload()
		d = &download{manifest: data, done: make(chan struct{})}
		fetching, stop := context.WithCancel(context.WithoutCancel(ctx))
		d.stop, v.download = stop, d
		go func() {
			defer close(d.done) // cancelDownload waits for this
			d.data, d.err = large.Read(fetching, v.tier, v.path, data, had)
		}()
	}
	select {
	case <-d.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: still downloading the new configuration value (%d bytes): %w",
			tiers.ErrUnavailable, size, ctxerr.Of(ctx))
	}
	v.cancelDownload()
	if errors.Is(d.err, large.ErrGone) { // the value was replaced during the download
		return nil, fmt.Errorf("%w: %w", tiers.ErrUnavailable, d.err)
	}
	return d.data, d.err
}

// cancelDownload stops the running download, if any, and waits for it.
func (v *Value[T]) cancelDownload() {
	if v.download != nil {
		v.download.stop()
		<-v.download.done
		v.download = nil
	}
}
