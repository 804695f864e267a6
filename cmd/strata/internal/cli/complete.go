package cli

import (
	"context"
	"log/slog"
	"path"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/data"
)

const (
	// completionTimeout limits how long the shell waits for the cluster.
	completionTimeout = 2 * time.Second
	// maxCompletions limits the number of paths that are offered to the shell.
	maxCompletions = 1000
)

// completePath completes a command's first argument with the paths of znodes. It offers nothing if
// the cluster is unreachable or the parent is unreadable.
func (c *ZnodeCommand) completePath(
	cmd *cobra.Command, args []string, typed string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	const directive = cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	if typed == "" {
		typed = "/"
	}
	dir, prefix := path.Split(typed)
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	a, err := c.Cluster.Connect(ctx)
	if err != nil {
		return nil, directive
	}
	defer a.Close()
	t, _, err := LogIn(a, c.login, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, directive
	}
	names, _ := data.Children(ctx, t, path.Clean(dir))
	var paths []cobra.Completion
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && isShellSafe(name) && len(paths) < maxCompletions {
			paths = append(paths, dir+name)
		}
	}
	if len(paths) == 1 { // let the user continue with the children of the only match
		if stat, err := data.Stat(ctx, t, paths[0]); err == nil && stat.NumChildren > 0 {
			paths = append(paths, paths[0]+"/")
		}
	}
	return paths, directive
}

// isShellSafe reports whether name can be inserted into a command line without quoting. Other
// clients choose the names, and some completion scripts expand the candidates.
func isShellSafe(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:@=+,%", r)
	})
}
