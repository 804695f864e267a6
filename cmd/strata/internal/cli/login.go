package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/text/textfile"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// LoginFlag adds --login, for commands on znodes that ACLs may protect.
func LoginFlag(f *pflag.FlagSet, file *string) {
	f.StringVar(file, "login", "",
		"`FILE` containing USER:PASSWORD, for access to znodes with digest ACLs; - reads standard input")
}

// ReadLogin reads the USER:PASSWORD file given by --login. Its errors never include the password.
func ReadLogin(file string) (who tiers.Identity, password string, err error) {
	text, err := ReadSecret(file)
	if err == nil {
		text, err = textfile.Normalize(text)
	}
	if err != nil {
		return who, "", err
	}
	// Ignore blank lines, but keep trailing spaces, which may be part of the password.
	line, rest, _ := strings.Cut(strings.TrimLeft(string(text), "\n"), "\n")
	user, password, ok := strings.Cut(line, ":")
	if !ok || user == "" || strings.TrimSpace(rest) != "" {
		return who, "", errors.New(file + ": want one line USER:PASSWORD")
	}
	algorithm, err := identity.ParseAlgorithm(os.Getenv("STRATA_DIGEST_ALGORITHM"))
	if err != nil {
		return who, "", fmt.Errorf("STRATA_DIGEST_ALGORITHM: %w", err)
	}
	return algorithm.Login(line), password, nil
}

// passwordSender is implemented by every node that sends its requests to a member.
type passwordSender interface {
	Login(who tiers.Identity, password string) (logout func())
}

var (
	_ passwordSender       = (*agent.Agent)(nil)
	_ passwordSender       = (*coord.Node)(nil)
	_ tiers.QuorumReporter = loggedIn{}
	_ tiers.CacheBypasser  = (*ownerTier)(nil)
	_ tiers.Feeder         = (*ownerTier)(nil)
)

// LogIn returns a tier that sends requests to t as the user in the given USER:PASSWORD file, and
// that user's identity. The file is reloaded when it changes. Without a file, LogIn returns t.
func LogIn(
	t discovery.Reader, file string, log *slog.Logger,
) (discovery.Reader, []tiers.Identity, error) {
	if file == "" {
		return t, nil, nil
	}
	who, _, err := ReadLogin(file)
	if err != nil {
		return nil, nil, fmt.Errorf("--login: %w", err)
	}
	tier, err := reload.New([]string{file}, func() (tiers.Tier, error) {
		who, password, err := ReadLogin(file)
		if err != nil {
			return nil, err
		}
		if node, ok := t.(passwordSender); ok {
			node.Login(who, password) // never logged out, because watches keep earlier identities
		}
		return tiers.As(t.Tier(), who), nil
	}, log)
	if err != nil {
		return nil, nil, fmt.Errorf("--login: %w", err)
	}
	return loggedIn{t, tier}, []tiers.Identity{who}, nil
}

type loggedIn struct {
	discovery.Reader
	tier *reload.Value[tiers.Tier]
}

func (l loggedIn) Tier() tiers.Tier { return l.tier.Get() }

// Alone reports whether the connected member has no quorum. It implements tiers.QuorumReporter.
func (l loggedIn) Alone() bool { return tiers.Alone(l.Reader) }

// LoggedInNode is a node whose requests carry the identity given by --login, and whose session is
// that of the underlying connection.
type LoggedInNode struct {
	discovery.Reader
	Node discovery.Node
}

func (n LoggedInNode) Session(ctx context.Context) (*session.Session, error) {
	return n.Node.Session(ctx)
}

// OwnedBy returns a view of t that creates the znode at path with an ACL for only the owners.
// Without owners, it returns t.
func OwnedBy(t data.Tree, path string, owners []tiers.Identity) data.Tree {
	if len(owners) == 0 {
		return t
	}
	tier := &ownerTier{Tier: t.Tier(), path: path}
	for _, owner := range owners {
		tier.acl = append(tier.acl, tiers.ACL{Perms: tiers.PermAll, Who: owner})
	}
	return ownerTree{tier}
}

type ownerTree struct{ tier *ownerTier }

func (t ownerTree) Tier() tiers.Tier { return t.tier }

type ownerTier struct {
	tiers.Tier
	path string
	acl  []tiers.ACL
}

func (t *ownerTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	txn.Ops = slices.Clone(txn.Ops)
	for i := range txn.Ops {
		op := &txn.Ops[i]
		op.AutoCreate = tiers.AutoCreate{} // it could create the znode with another ACL
		if op.Kind == tiers.OpCreate && op.Path == t.path {
			op.ACL = t.acl
		}
	}
	return t.Tier.Submit(ctx, txn)
}

// Uncopied returns a view of t whose reads bypass the agent's cache. It implements
// tiers.CacheBypasser.
func (t *ownerTier) Uncopied() tiers.Tier {
	return &ownerTier{tiers.Uncached(t.Tier), t.path, t.acl}
}

// Feed opens a stream of changes to a subtree. It implements tiers.Feeder.
func (t *ownerTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(t.Tier, q) }

// ReportHidden prints to stderr how many znodes a listing skipped because of their ACLs, if any.
func ReportHidden(cmd *cobra.Command, n int) {
	if n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "strata: %d hidden by ACLs: %s\n", n,
			denialHint(cmd.Flags()))
	}
}

// LocalUser returns user@host, which the history records as the author of changes.
func LocalUser() tiers.Identity {
	name := "somebody"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return tiers.Tag(name)
}
