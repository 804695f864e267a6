package coord

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

const secondAddr = "10.0.0.2:7400"

// credentialSettings lists the ways in which a member authenticates or trusts its peers.
var credentialSettings = []string{
	"none", "insecure", "key", "TLS", "optional TLS", "key and TLS", "key and optional TLS",
}

// newCredentials returns a Config that has only the named element of credentialSettings.
func newCredentials(t *testing.T, setting string) (cfg Config) {
	t.Helper()
	cfg.InsecureMembers = setting == "insecure"
	if strings.Contains(setting, "key") {
		cfg.KeyFile = keyFile(t, NewKey())
	}
	if strings.Contains(setting, "TLS") {
		cfg.TLS = tlsFiles(t, newCA(t), certs.Holder{Name: "strata", Member: true}, year/2)
		cfg.TLS.Optional = strings.Contains(setting, "optional")
	}
	return cfg
}

// memberAt returns credentials, completed for a member at addr with exactly the given Join.
func (w *testNetwork) memberAt(credentials Config, name, addr string, join ...string) Config {
	cfg := credentials
	cfg.Name, cfg.Dir, cfg.Bind, cfg.Join = name, w.t.TempDir(), addr, join
	cfg.Network = w.net.Host(strings.TrimSuffix(addr, ":7400"))
	return cfg
}

// growToTwoVoters starts the member "one" with the given Join, and adds the voter "two". It returns
// both, and the configuration of the first.
func (w *testNetwork) growToTwoVoters(join ...string) (one, two *Node, cfg Config) {
	w.t.Helper()
	credentials := newCredentials(w.t, "key")
	cfg = w.memberAt(credentials, "one", loneAddr)
	one = openNode(w.t, cfg)
	ready(w.t, one)
	failOnError(w.t, one.Close())

	cfg.Join = join
	one = openNode(w.t, cfg)
	two = openNode(w.t, w.memberAt(credentials, "two", secondAddr, loneAddr, secondAddr))
	until(w.t, "both members vote", func() bool { return len(votersOf(one)) == 2 })
	ready(w.t, one, two)
	return one, two, cfg
}

// openWithLog is like openNode, and also returns the node's log.
func openWithLog(t *testing.T, cfg Config) (*Node, *logBuffer) {
	t.Helper()
	log := new(logBuffer)
	cfg.Logger = log.logger()
	n, err := Open(t.Context(), cfg)
	failOnError(t, err)
	t.Cleanup(func() { failOnError(t, n.Close()) })
	return n, log
}

func awaitRefusal(t *testing.T, joiner *Node) {
	t.Helper()
	until(t, "the refused member names --join", func() bool {
		return strings.Contains(fmt.Sprint(joiner.Status().Notices), peernet.ErrNoMembers.Error())
	})
}

func expectJoinRequired(t *testing.T, call string, err error, join string) {
	t.Helper()
	if !errors.Is(err, ErrJoinRequired) || !strings.Contains(err.Error(), "--join "+join+" ") {
		t.Errorf("%s = %v, want ErrJoinRequired with --join %s", call, err, join)
	}
}

func TestVoterWithoutJoinRefusesMembersWhateverItsCredentials(t *testing.T) {
	t.Parallel()
	for _, setting := range credentialSettings {
		t.Run(setting, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				credentials, all := newCredentials(t, setting), []string{loneAddr, secondAddr}
				cfg := w.memberAt(credentials, "one", loneAddr)
				one := openNode(t, cfg)
				ready(t, one)
				two := openNode(t, w.memberAt(credentials, "two", secondAddr, all...))
				awaitRefusal(t, two)
				w.expectRoster(one, "one")

				failOnError(t, one.Close())
				cfg.Join = all
				one = openNode(t, cfg)
				ready(t, one, two)

				failOnError(t, one.Close())
				cfg.Join = nil
				expectJoinRequired(t, "Open", second(Open(t.Context(), cfg)), strings.Join(all, ","))
			})
		})
	}
}

func TestVoterWithoutJoinExplainsRefusalToMemberWithOtherCredentials(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ voter, joiner string }{{"none", "key"}, {"key", "none"}} {
		t.Run(c.voter+" refuses "+c.joiner, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				ready(t, openNode(t, w.memberAt(newCredentials(t, c.voter), "one", loneAddr)))
				joiner := w.memberAt(newCredentials(t, c.joiner), "two", secondAddr, loneAddr)
				awaitRefusal(t, openNode(t, joiner))
			})
		})
	}
}

func TestEmptiedFirstMemberWaitsForItsCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one, two, cfg := w.growToTwoVoters(loneAddr, secondAddr)
		failOnError(t, errors.Join(one.Abort(), two.Abort()))
		cfg.Dir = t.TempDir()
		one = openNode(t, cfg)
		time.Sleep(time.Minute)
		if voters := votersOf(one); len(voters) > 0 {
			t.Errorf("voters of the emptied member = %v, want no cluster", voters)
		}
	})
}

const (
	refusedMembersText = "other members are trying to reach this member"
	emptyAgainText     = "restart it with an empty data directory and all members in --join"
)

func TestEmptiedMemberWithoutJoinAndItsClusterReportRemedy(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one, two, cfg := w.growToTwoVoters(loneAddr, secondAddr)
		failOnError(t, one.Abort())
		cfg.Dir, cfg.Join = t.TempDir(), nil
		one, log := openWithLog(t, cfg)
		time.Sleep(5 * time.Minute)
		for name, n := range map[string]*Node{"one": one, "two": two} {
			if got := n.Status().Notices; len(got) != 1 || !strings.Contains(got[0], emptyAgainText) {
				t.Errorf("notices of %s = %q, want one with the advice to empty the directory", name, got)
			}
		}
		if n := log.lines(refusedMembersText, "10.0.0.2", emptyAgainText); n < 1 || n > 6 {
			t.Errorf("the emptied member has logged %d warnings in 5 minutes, want one per minute", n)
		}

		failOnError(t, two.Abort())
		time.Sleep(2 * time.Minute)
		if got := one.Status().Notices; len(got) > 0 {
			t.Errorf("notices after the other member has stopped = %q, want none", got)
		}
	})
}

func TestVoterWithoutJoinReportsOnlyMembersWithValidCredentials(t *testing.T) {
	t.Parallel()
	type testCase struct {
		voter, peer string // an empty peer has the voter's credentials, and any other its own
		role        Role
		reported    bool
	}
	cases := []testCase{
		{"none", "key", Voter, true}, {"none", "key", Agent, false}, {"key", "", Agent, false},
		{"key", "none", Voter, false}, {"key", "key", Voter, false},
		{"TLS", "none", Voter, false}, {"TLS", "key", Voter, false}, {"TLS", "TLS", Voter, false},
	}
	for _, setting := range credentialSettings {
		cases = append(cases, testCase{setting, "", Voter, true})
	}
	for _, c := range cases {
		t.Run(fmt.Sprintf("%s and %s with %q", c.voter, c.role, c.peer), func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				credentials := newCredentials(t, c.voter)
				one := openNode(t, w.memberAt(credentials, "one", loneAddr))
				if c.peer != "" {
					credentials = newCredentials(t, c.peer)
				}
				peer := w.memberAt(credentials, "two", secondAddr, loneAddr)
				if peer.Role = c.role; c.role == Agent {
					peer.Bind = ""
				}
				openNode(t, peer)
				probe, err := w.net.Host("10.0.1.1").Dial(t.Context(), loneAddr)
				failOnError(t, err)
				defer probe.Close()
				_, _ = probe.Write([]byte("GET / HTTP/1.0\r\n\r\n")) // the member closes the connection

				time.Sleep(10 * time.Second)
				notices := fmt.Sprint(one.Status().Notices)
				if got := strings.Contains(notices, refusedMembersText); got != c.reported {
					t.Errorf("notices = %s, want one about other members: %t", notices, c.reported)
				}
			})
		})
	}
}

func TestAutoInstanceRecognizesClusterOfVoterWithoutJoin(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		credentials := newCredentials(t, "key")
		ready(t, openNode(t, w.memberAt(credentials, "one", loneAddr)))
		cfg := w.memberAt(credentials, "two", secondAddr, loneAddr)
		cfg.Role = Auto
		instance, log := openWithLog(t, cfg)
		ready(t, instance)
		time.Sleep(time.Minute)
		found, silent := log.lines(loneAddr, "already belongs to a cluster"), log.lines("no response")
		if found != 1 || silent > 0 {
			t.Errorf("logged %d clusters and %d silent addresses, want 1 and 0", found, silent)
		}
	})
}

func TestNameConflictAfterLostDiskAdvisesRetryFirst(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one, _, cfg := w.growToTwoVoters(loneAddr, secondAddr)
		failOnError(t, one.Abort())
		cfg.Dir = t.TempDir()
		_, err := Open(t.Context(), cfg)
		first, _, _ := strings.Cut(fmt.Sprint(err), "choose another name")
		if !errors.Is(err, ErrNameTaken) || !strings.Contains(first, "lost its disk, retry") {
			t.Errorf("Open = %v, want ErrNameTaken with the advice to retry first", err)
		}
	})
}

func TestCheckJoinFollowsRaftConfiguration(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		failOnError(t, CheckJoin(w.loneConfig()))
		one, two, cfg := w.growToTwoVoters(loneAddr, secondAddr)
		failOnError(t, CheckJoin(cfg))
		cfg.Join = nil
		expectJoinRequired(t, "CheckJoin of a running member", CheckJoin(cfg), loneAddr+","+secondAddr)

		// Gossip does not save a member that has announced its shutdown.
		failOnError(t, errors.Join(two.Close(), one.Close()))
		expectJoinRequired(t, "CheckJoin of a stopped cluster", CheckJoin(cfg), loneAddr+","+secondAddr)
	})
}

func TestVoterNeedsNoJoinOnceOtherMembersAreGone(t *testing.T) {
	t.Parallel()
	for name, shrink := range map[string]func(t *testing.T, one, two *Node, dir string){
		"removal": func(t *testing.T, one, two *Node, _ string) {
			failOnError(t, two.Leave(t.Context(), false))
			failOnError(t, errors.Join(two.Close(), one.Close()))
		},
		"recovery": func(t *testing.T, one, two *Node, dir string) {
			failOnError(t, errors.Join(two.Abort(), one.Close()))
			_, _, err := RecoverDir(dir, RecoverOptions{})
			failOnError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				one, two, cfg := w.growToTwoVoters(loneAddr, secondAddr)
				shrink(t, one, two, cfg.Dir)
				cfg.Join = nil
				failOnError(t, CheckJoin(cfg))
				renamed := cfg
				renamed.Name = "other"
				if err := CheckJoin(renamed); !errors.Is(err, ErrOtherName) {
					t.Errorf("CheckJoin with another name = %v, want ErrOtherName", err)
				}
				one = openNode(t, cfg)
				ready(t, one)

				two = openNode(t, w.memberAt(Config{KeyFile: cfg.KeyFile}, "two", secondAddr, loneAddr))
				awaitRefusal(t, two)
				if notices := fmt.Sprint(one.Status().Notices); strings.Contains(notices, "can't join") {
					t.Errorf("notices = %s, want none about joining the previous member", notices)
				}

				failOnError(t, one.Close())
				cfg.Join = []string{loneAddr, secondAddr}
				ready(t, openNode(t, cfg), two)
			})
		})
	}
}

func TestJoinRequiredNamesCurrentAddresses(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one, two, cfg := w.growToTwoVoters(loneAddr, secondAddr)
		moved := w.memberAt(Config{KeyFile: cfg.KeyFile}, "two", "10.0.0.9:7400", loneAddr)
		moved.Dir, moved.Advertise = two.member().cfg.Dir, "two:7400"
		w.net.SetName("two", "10.0.0.9")
		failOnError(t, two.Close())
		ready(t, openNode(t, moved))
		time.Sleep(time.Minute)
		failOnError(t, one.Close())
		cfg.Join = nil
		expectJoinRequired(t, "CheckJoin", CheckJoin(cfg), loneAddr+",two:7400")
	})
}

func TestVoterThatJoinsOnlyItselfReportsTheRisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		join          []string
		notice, check bool // CheckJoin resolves no names
	}{
		"own address":        {[]string{loneAddr}, true, true},
		"own name":           {[]string{"self:7400"}, true, false},
		"name of both":       {[]string{"both:7400"}, false, false},
		"list of all voters": {[]string{loneAddr, secondAddr}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				w.net.SetName("self", "10.0.0.1")
				w.net.SetName("both", "10.0.0.1", "10.0.0.2")
				one, two, cfg := w.growToTwoVoters(c.join...)
				time.Sleep(2 * ownJoinInterval)
				notices := fmt.Sprint(one.Status().Notices)
				if got := strings.Contains(notices, "--join "+loneAddr+","+secondAddr); got != c.notice {
					t.Errorf("notices = %s, want one with the --join to set: %t", notices, c.notice)
				}
				var log logBuffer
				cfg.Logger = log.logger()
				failOnError(t, CheckJoin(cfg))
				if got := log.lines(ownJoinWarning) > 0; got != c.check {
					t.Errorf("CheckJoin logs a warning = %t, want %t", got, c.check)
				}

				failOnError(t, two.Leave(t.Context(), false))
				time.Sleep(2 * ownJoinInterval)
				if notices := fmt.Sprint(one.Status().Notices); strings.Contains(notices, ownJoinWarning) {
					t.Errorf("notices of the only voter = %s, want none about --join", notices)
				}
			})
		})
	}
}

func TestVoterThatExpectsSeveralVotersNeedsNoOtherJoinAddress(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		first := w.startVoters(2)[0]
		time.Sleep(2 * ownJoinInterval)
		if notices := first.Status().Notices; len(notices) > 0 {
			t.Errorf("notices = %q, want none", notices)
		}
		var log logBuffer
		cfg := first.member().cfg
		cfg.Logger = log.logger()
		if err := CheckJoin(cfg); err != nil || log.lines(ownJoinWarning) > 0 {
			t.Errorf("CheckJoin = %v with %d warnings, want neither", err, log.lines(ownJoinWarning))
		}
	})
}
