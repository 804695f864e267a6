package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
)

// StartMember starts a member as "strata serve" does, but without signal handling and file sync,
// for a command that starts and stops it repeatedly. It does not wait until the member is ready.
func StartMember(
	ctx context.Context, s *settings.Member, routes []coord.Route, log *slog.Logger,
) (node *coord.Node, stop func() error, err error) {
	p, cfg := &process{output: log}, s.MemberServerConfig()
	cfg.Logger = log
	if p.srv, err = server.Listen(cfg); err != nil {
		return nil, nil, fmt.Errorf("start the member: %w", settings.WithFlagNames(err))
	}
	p.log = p.srv.Logger()
	if node, err = p.openMember(ctx, s, routes); err != nil {
		return nil, nil, errors.Join(err, p.close())
	}
	return node, p.close, nil
}
