//go:build foreign

package blackbox

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// status is the part of a server's public status that an operator checks before maintenance. It
// selects and paces faults; the safety checks do not use it.
type status struct {
	RaftState string `json:"raft_state"`
	Ready     bool
	Reason    string
	Members   []struct{ Name, Address, Role string }
}

func readStatus(ctx context.Context, n *node) (s status, err error) {
	if n.embedded {
		r := n.call(ctx, "status")
		if !r.ok() {
			return s, r.err()
		}
		err = json.Unmarshal([]byte(strings.Join(r.fields, " ")), &s)
		return s, err
	}
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			return n.host.Dial(ctx, addr)
		},
	}}
	r, err := client.Get("http://" + adminAddr + "/v1/status")
	if err != nil {
		return s, err
	}
	defer r.Body.Close()
	err = json.NewDecoder(r.Body).Decode(&s)
	return s, err
}

// findVoters returns the voters, leader first. It fails unless all servers are ready and agree on a
// configuration with the expected number of voters.
func findVoters(ctx context.Context, servers []*node) ([]*node, error) {
	var leaders, followers []*node
	want, addrs := len(servers), addresses(servers, peerPort)
	if servers[0].embedded {
		want = min(want, autoVoters)
	}
	for _, n := range servers {
		s, err := readStatus(ctx, n)
		switch {
		case err != nil:
			return nil, fmt.Errorf("status of %s: %w", n, err)
		case !s.Ready:
			return nil, fmt.Errorf("%s is not ready: %s", n, s.Reason)
		case s.RaftState == "":
			continue
		case s.RaftState == "leader":
			leaders = append(leaders, n)
		default:
			followers = append(followers, n)
		}
		var voting []string
		for _, m := range s.Members {
			if m.Role == "voter" {
				voting = append(voting, m.Address)
			}
		}
		if len(voting) != want || len(without(addrs, voting...)) != len(addrs)-want {
			return nil, fmt.Errorf("%s lists the members %v, want %d voters", n, s.Members, want)
		}
	}
	if len(leaders) != 1 || len(followers) != want-1 {
		return nil, fmt.Errorf("leaders are %v and followers %v", leaders, followers)
	}
	return slices.Concat(leaders, followers), nil
}

func awaitVoters(ctx context.Context, servers []*node) (voters []*node, err error) {
	err = eventually(ctx, func() error {
		voters, err = findVoters(ctx, servers)
		return err
	})
	return voters, err
}

// administer runs a strata command against the member on n's host.
func (d *deployment) administer(ctx context.Context, n *node, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	argv := slices.Concat([]string{d.release(n).strata}, args,
		[]string{"--admin", "http://" + adminAddr})
	if out, err := n.host.Command(ctx, argv...).CombinedOutput(); err != nil {
		return fmt.Errorf("strata %v on %s: %w: %s", args, n, err, out)
	}
	return nil
}
