package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

// diagnoseTimeout bounds the status request that improves a connection error.
const diagnoseTimeout = time.Second

// ExplainDefaultRefused returns the error for a command without --members whose connection to the
// default address was refused. A member with another --bind may still run on this host, so it
// queries the admin listener, as "strata status" does. The command is not redirected there, since
// that member may belong to a cluster that the user did not mean to change.
func ExplainDefaultRefused(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	var client AdminClient
	client.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
	client.PinMember()
	var s admin.Status
	if client.Get(ctx, "/v1/status", &s) != nil || s.Role == admin.RoleAgent || s.Address == "" {
		return fmt.Errorf("connection to the default address %s refused: set --members or STRATA_MEMBERS to the --bind address of a running member", defaultMember)
	}
	state, credentials := "", ""
	if !s.Ready {
		state = fmt.Sprintf(" (not ready: %s)", s.Reason)
	}
	if slices.ContainsFunc(s.Members, func(m coord.Member) bool { return m.TLS != "" }) {
		credentials = ", and pass a certificate with --member-tls-cert"
	}
	return fmt.Errorf("member %s is running%s, but not at the default address: use --members %s or STRATA_MEMBERS%s", s.Member, state, s.Address, credentials)
}
