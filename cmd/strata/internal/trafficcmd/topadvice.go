package trafficcmd

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// suggestedRate is the rate of a suggested limit, in requests per second.
	suggestedRate = 10
	// minBusyShare is the share of all requests from which the busiest session is named.
	minBusyShare = 0.1
	// minBusySeconds is the shortest period over which a session's rate is averaged, so that a few
	// requests to an idle cluster do not make it busy.
	minBusySeconds = 10
)

// busySession returns the row of the busiest session, if that has sent at least minBusyShare of the
// requests and exceeds suggestedRate. This finds the floods that match no inefficient access
// pattern, such as those of ordinary writes.
func busySession(r *book.Report) *book.Row {
	if len(r.Sessions) == 0 {
		return nil
	}
	requests := float64(r.Sessions[0].Requests)
	if requests < minBusyShare*float64(r.Total.Requests) ||
		requests <= suggestedRate*max(r.Seconds(), minBusySeconds) {
		return nil
	}
	return &r.Sessions[0]
}

// limitSuggester formats the "strata limit" commands of one report. It suggests each limit once,
// and names an active limit instead if that already covers the client.
type limitSuggester struct {
	flags        *pflag.FlagSet // those of the report's command
	active       []trafficjson.Limit
	agentClients map[string]string // see trafficjson.Report.AgentClients

	suggested []string // the names of the limits so far
	explained bool     // the effect of a limit has been described
}

// forSession suggests a limit for the session of row, unless row is nil or already throttled.
func (s *limitSuggester) forSession(row *book.Row) string {
	if row == nil || row.Held > 0 {
		return ""
	}
	return s.suggest(&traffic.Limit{Session: row.Name, Rate: suggestedRate},
		&advice.Who{Client: row.Client, Tag: row.Tag, Session: row.Name}, "")
}

// forFinding suggests a limit for each client that shows an inefficient access pattern, and names
// the client's agent.
func (s *limitSuggester) forFinding(f *advice.Finding) (text string) {
	for i := range f.Who {
		who := &f.Who[i]
		if who.Agent != "" {
			client := cmp.Or(s.agentClients[who.Session], who.Tag, who.Session)
			text += "  " + cli.Quote(strings.TrimSpace("The client "+client)) + " connects through " +
				cli.Quote(who.Agent) + ".\n"
		}
		if l, ok := limitFor(f, who); ok {
			text += s.suggest(&l, who, f.Path)
		}
	}
	return text
}

// suggest formats the command that sets l, for the requests that a client makes for path.
func (s *limitSuggester) suggest(l *traffic.Limit, who *advice.Who, path string) string {
	if slices.Contains(s.suggested, l.Name()) {
		return ""
	}
	s.suggested = append(s.suggested, l.Name())
	for i := range s.active {
		x := &s.active[i].Limit
		if x.Name() == l.Name() || selects(x, who, path) && atLeastAsStrict(x, l) {
			return "  Active rate limit: " + cli.Quote(x.Name()) + ", " + maximumsText(x) + ".\n"
		}
	}
	text := "  $ " + s.commandLine(l) + "\n"
	switch {
	case l.Session != "":
		text += "    It covers only this session, and not a new one of the same client.\n"
	case l.Client != "" && who.Agent != "":
		text += "    It covers all clients that members see at this address, including the agent's other clients.\n"
	}
	if !s.explained {
		text += "    This rate limit expires after 1h. It delays ZooKeeper requests without failing them.\n"
	}
	s.explained = true
	return text
}

// selects reports whether the rate limit l is known to match all requests that the given client
// makes for path.
func selects(l *traffic.Limit, who *advice.Who, path string) bool {
	client := l.Client == "" || l.Client == who.Client
	if network, err := netip.ParsePrefix(l.Client); err == nil {
		addr, err := netip.ParseAddr(who.Client)
		client = err == nil && network.Contains(addr)
	}
	return client && l.Identity == "" && l.Op == "" &&
		(l.Session == "" || l.Session == who.Session) && (l.Tag == "" || l.Tag == who.Tag) &&
		(l.Path == "" || path != "" && tiers.AtOrBelow(path, l.Path))
}

// atLeastAsStrict reports whether l allows no more than the suggested limit would.
func atLeastAsStrict(l, suggested *traffic.Limit) bool {
	return l.Rate > 0 && l.Rate <= suggested.Rate || l.Bytes > 0 && l.Bytes <= suggested.Bytes
}

// limitFor returns a rate limit for a client that shows an inefficient access pattern. ok is false
// if none would help.
func limitFor(f *advice.Finding, who *advice.Who) (l traffic.Limit, ok bool) {
	switch {
	case f.Habit == advice.Refused: // the remedy is another route
		return l, false
	case f.Habit == advice.OneLock: // no single client is at fault
		return l, false
	case who.Tag != "" && printable(who.Tag):
		l.Tag = who.Tag
	case who.Session != "": // the address is that of an agent
		l.Session = who.Session
	case who.Client != "" && printable(f.Path): // other clients may share the address
		l.Client, l.Path = who.Client, f.Path
	default:
		return l, false
	}
	if f.Habit == advice.LargeValues || f.Habit == advice.WideParents {
		l.Bytes = 1 << 20
	} else {
		l.Rate = suggestedRate
	}
	return l, true
}

// commandLine returns the command that sets l, with the admin flags of the report's command.
func (s *limitSuggester) commandLine(l *traffic.Limit) string {
	words := []string{"strata", "limit"}
	for _, x := range [][2]string{
		{"tag", l.Tag}, {"session", l.Session}, {"client", l.Client}, {"path", l.Path},
	} {
		if x[1] != "" {
			words = append(words, "--"+x[0], api.ShellWord(x[1]))
		}
	}
	if l.Bytes > 0 {
		words = append(words, "--bytes", "1MiB")
	} else {
		words = append(words, "--rate", strconv.Itoa(suggestedRate))
	}
	words = append(words, "--for", "1h")
	s.flags.Visit(func(f *pflag.Flag) {
		if list, ok := f.Value.(pflag.SliceValue); ok && f.Name == "members" {
			words = append(words, "--members", api.ShellWord(strings.Join(list.GetSlice(), ",")))
		} else if strings.HasPrefix(f.Name, "admin") || f.Name == "tls-dir" {
			words = append(words, "--"+f.Name, api.ShellWord(f.Value.String()))
		}
	})
	return strings.Join(words, " ")
}

// printable reports whether text is safe to print on a terminal.
func printable(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}
