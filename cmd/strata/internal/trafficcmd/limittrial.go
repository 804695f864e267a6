package trafficcmd

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
)

// maxTrialRows is how many clients a dry run prints.
const maxTrialRows = 20

// throttledClient aggregates the dry-run results of one client, which may use many sessions.
type throttledClient struct {
	gate.Victim          // Session is the ID of any one of the client's sessions
	sessions    int      // 0 if the client had no session yet
	members     []string // most throttled first
}

// mergeByClient merges entries that differ only in their session and member, and sorts the most
// throttled first.
func mergeByClient(all []gate.Victim) []throttledClient {
	var out []throttledClient
	seen := make(map[gate.Asker]bool) // a session that has moved appears at several members
	places := make(map[gate.Asker]int)
	for i := range all {
		who := all[i].Asker
		who.Session = ""
		n, known := places[who]
		if !known {
			n = len(out)
			places[who] = n
			out = append(out, throttledClient{Asker: who})
		}
		v := &out[n]
		v.Requests += all[i].Requests
		v.Held += all[i].Held
		if all[i].Session != "" && !seen[all[i].Asker] {
			v.Session, seen[all[i].Asker] = all[i].Session, true
			v.sessions++
		}
		if m := all[i].Member; m != "" && !slices.Contains(v.members, m) {
			v.members = append(v.members, m)
		}
	}
	slices.SortStableFunc(out, func(a, b throttledClient) int {
		return cmp.Or(cmp.Compare(b.Held, a.Held), cmp.Compare(b.Requests, a.Requests))
	})
	return out
}

// agentsNote explains what a dry run at members cannot count, and how to repeat the dry run with
// the parameters q at an agent. Members do not know the admin URLs of agents.
func agentsNote(q url.Values) string {
	words := []string{"strata", "limit"}
	for _, name := range slices.Sorted(maps.Keys(q)) {
		words = append(words, "--"+name, api.ShellWord(q.Get(name)))
	}
	return "This count may omit clients of agents, which enforce the limit too: members see neither those clients' addresses nor their cached reads. To check an agent, run this with its admin URL: " +
		strings.Join(words, " ") + " --dry-run --admin AGENT_URL"
}

// identityNote qualifies a dry run of a limit on an identity that has matched forwarded requests.
// Members add an agent's identities to its requests, but only the agent throttles its ZooKeeper
// clients, by their own identities.
const identityNote = "A limit on an agent's own identity does not throttle the agent's ZooKeeper clients: select those with --session or --tag."

func printTrial(w io.Writer, a *trafficjson.Trial) error {
	rows := [][]string{
		{"THROTTLED", "REQUESTS", "CLIENT", "SESSION", "IDENTITY", "TAG", "MEMBER", "AGENT"},
	}
	held := 0
	all := mergeByClient(a.Clients)
	for _, v := range all {
		if v.Held > 0 {
			held++
		}
		if v.sessions > 1 {
			v.Session = strconv.Itoa(v.sessions) + " sessions"
		}
		if len(rows) <= maxTrialRows {
			rows = append(rows, []string{strconv.FormatInt(v.Held, 10),
				strconv.FormatInt(v.Requests, 10), v.Client, v.Session, v.Identity, v.Tag,
				strings.Join(v.members, ", "), v.Agent})
		}
	}

	text := fmt.Sprintf("dry run: over %.0f s, a limit of %s would have throttled %d of %d matching clients\n", a.Seconds, maximumsText(&a.Limit), held, len(all))
	if a.AgentsNote != "" {
		text += cli.Quote(a.AgentsNote) + "\n"
	}
	text += coverageText(&a.Coverage, a.Notes...)
	if a.Omitted > 0 {
		text += fmt.Sprintf("%d of the least throttled sessions are omitted: narrow the selectors\n",
			a.Omitted)
	}
	if a.Dropped > 0 {
		text += fmt.Sprintf(
			"%d requests were not sampled because they arrived too quickly\n", a.Dropped)
	}

	if len(all) == 0 {
		return cli.PrintText(w, text)
	}
	if err := cli.PrintText(w, text+"\n"); err != nil {
		return err
	}
	if err := cli.PrintTable(w, rows); err != nil || len(all) <= maxTrialRows {
		return err
	}
	return cli.PrintText(w, fmt.Sprintf("... and %d more: use -o json to list all\n",
		len(all)-maxTrialRows))
}
