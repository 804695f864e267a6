package server

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

// restoreSubtree implements POST /v1/restore/subtree.
func (v *memberBackend) restoreSubtree(
	ctx context.Context, backup io.Reader, options coord.SubtreeOptions,
) (coord.SubtreeReport, error) {
	node, err := v.opened()
	if err != nil {
		return coord.SubtreeReport{}, err
	}
	report, err := node.RestoreSubtree(ctx, backup, options)
	if errors.Is(err, coord.ErrBackup) {
		err = fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	}
	return report, err
}
