package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/tiers"
)

// AddHint appends to an error of cmd the remedy, if there is one.
func AddHint(err error, cmd *cobra.Command) error {
	switch {
	case errors.Is(err, release.ErrNameTaken):
		return fmt.Errorf("%w with --name", err)
	case errors.Is(err, tiers.ErrNoAuth) && cmd.Flags().Lookup("login") != nil:
		return fmt.Errorf("%w: %s", err, denialHint(cmd.Flags()))
	}
	return err
}

// denialHint names the identities of a command that was denied access, and the remedy.
func denialHint(f *pflag.FlagSet) string {
	var names []string
	remedy := "use other credentials"
	if file := flagValue(f, "login"); file != "" {
		if who, _, err := ReadLogin(file); err == nil {
			names = append(names, Quote(who.Name()))
			remedy = "check the password" // a wrong one yields another identity instead of an error
		}
	}
	if name := agentName(f); name != "" {
		names = append(names, name)
	}
	if len(names) == 0 {
		return "use --login to authenticate as a user who has permission"
	}
	return fmt.Sprintf(`authenticated as %s: %s, or ask an administrator for access ("strata acl grant")`,
		strings.Join(names, " and "), remedy)
}

// agentName describes the certificate or token with which a command has connected, or returns "".
func agentName(f *pflag.FlagSet) string {
	t, err := completeAgentTLS(agent.TLS{
		Cert: flagValue(f, "member-tls-cert"), Key: flagValue(f, "member-tls-key"),
		Token: flagValue(f, "member-token-file"),
	}, f)
	switch {
	case err != nil:
		return ""
	case t.Token != "":
		return "the holder of an agent token" // only members know its name
	case t.Cert == "":
		return ""
	}
	pair, err := LoadKeyPair(certs.Files{Cert: t.Cert, Key: t.Key})
	if err != nil {
		return ""
	}
	id, err := identity.Certificate(pair.Leaf)
	if err != nil {
		return ""
	}
	return Quote(id.Scheme + ":" + id.ID)
}

// flagValue returns the value of a flag, or "" if the command does not have it.
func flagValue(f *pflag.FlagSet, name string) string {
	if flag := f.Lookup(name); flag != nil {
		return flag.Value.String()
	}
	return ""
}

// StartHint returns a line that shows how to start the member whose data a command has written.
// The directory has forward slashes, which need no quotes in any shell.
func StartHint(name, dir, bind string) string {
	as := ""
	if owner := fileowner.OtherUser(dir); owner != "" {
		as = " as the user " + owner + ", not as root"
	}
	return fmt.Sprintf("start it%s: strata serve --name %s --data-dir %s --bind %s\n",
		as, api.ShellWord(name), api.ShellWord(filepath.ToSlash(dir)), api.ShellWord(bind))
}

// JoinHint completes StartHint, whose command starts a member that accepts no other member.
const JoinHint = "to let other members join it, add --join with the addresses of all members\n"
