// Config measures how a large value reaches agents through relays, and how it affects concurrent
// small writes. Three members and one agent run in separate processes; the relays and the other
// agents run in this one. bench/config/run compares Strata with ZooKeeper and etcd instead.
//
//	go -C bench run ./config          # two minutes; needs an idle machine
//	go -C bench run ./config -quick   # smoke test
//	go -C bench run ./config -aims    # only the results that have a target
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

func main() {
	small := flag.Bool("quick", false, "run a short smoke test")
	beside := flag.Bool("compare", false, "compare with ZooKeeper and etcd; use bench/config/run")
	aimed := flag.Bool("aims", false, "print only results with a target, as medians of three runs")
	aside := flag.Bool("aside", false, "give agents a lower CPU priority than members")
	var r role
	r.register(flag.CommandLine)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if args := flag.Args(); len(args) == 4 && args[0] == "drive" {
		err = drive(ctx, args[1], args[2], args[3], os.Stdout)
	} else if *beside {
		err = compare(ctx, *small, os.Stdout)
	} else if r.name != "" {
		err = r.play(ctx, os.Stdin, os.Stdout)
	} else {
		p := full
		if *small {
			p = quick
		}
		if p.aside = *aside; *aimed {
			p.values = 3
		}
		err = run(ctx, p, os.Args[0], os.Stdout)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "config:", err)
		os.Exit(1)
	}
}

// plan is how much is done.
type plan struct {
	relays int
	agents int
	size   int  // of the value, in bytes
	rounds int  // of small writes before and after, each for a second
	values int  // of which only the figures that have an aim are printed; 0: all are
	aside  bool // agents get what processors others leave
}

var (
	full  = plan{relays: 2, agents: 20, size: 50 << 20, rounds: 10}
	quick = plan{relays: 1, agents: 2, size: 5 << 20, rounds: 1}
)

// role is what a process of its own does.
type role struct {
	name, dir string // of a member; "agent": an agent
	join      string
}

func (r *role) register(f *flag.FlagSet) {
	f.StringVar(&r.name, "role", "", "member name, or \"agent\"")
	f.StringVar(&r.dir, "dir", "", "data directory")
	f.StringVar(&r.join, "join", "", "the address of a member, or of a relay")
}

func (r *role) members() []string {
	if r.join == "" {
		return nil
	}
	return strings.Split(r.join, ",")
}
