package applications

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
)

const (
	accounts       = 6
	initialBalance = 100
)

// bank moves money between accounts with conditional transactions. Every snapshot of the accounts
// must have the same total, and must include the transfers that were acknowledged before it.
type bank struct {
	env       *Env
	dir       string
	transfers atomic.Int64 // acknowledged
}

func newBank(env *Env) *bank { return &bank{env: env, dir: env.dataPath("bank")} }

func (b *bank) String() string { return "the bank " + b.dir }

func (b *bank) account(i int) string { return fmt.Sprint(b.dir, "/", i) }

func (b *bank) Setup(ctx context.Context, c Client) error {
	txn := new(data.Txn)
	for i := range accounts {
		txn.Create(b.account(i), fmt.Append(nil, initialBalance))
	}
	_, err := txn.Commit(ctx, c)
	return err
}

func (b *bank) Run(ctx context.Context, p Process) {
	p.preload(ctx, b.dir)
	for ctx.Err() == nil {
		if b.env.intN(3) == 0 {
			b.env.failed(ctx, p, "audit "+b.dir, b.Check(ctx, p))
		} else if err := b.transfer(ctx, p); !errors.Is(err, strata.ErrBadVersion) {
			b.env.failed(ctx, p, "transfer in "+b.dir, err)
		}
		b.env.pause(ctx)
		b.env.pause(ctx) // the processes take no turns, so each rests longer than a lock's contender
	}
}

// transfer moves a random amount between two accounts. Its conditions reject outdated balances, so
// it may use the reads of an offline node.
func (b *bank) transfer(ctx context.Context, p Process) error {
	from, amount := b.env.intN(accounts), 1+b.env.intN(initialBalance)
	to := (from + 1 + b.env.intN(accounts-1)) % accounts
	txn := new(data.Txn)
	for path, change := range map[string]int{b.account(from): -amount, b.account(to): amount} {
		value, stat, err := data.Get(ctx, p, path)
		if err != nil {
			return err
		}
		balance, err := strconv.Atoi(string(value))
		if err != nil {
			b.env.Violation("%s: the balance of %s is %q", p.Name, path, value)
		}
		txn.Put(path, fmt.Append(nil, balance+change), data.IfMzxid(stat.Mzxid))
	}
	if _, err := txn.Commit(ctx, p); err != nil {
		return err
	}
	b.transfers.Add(1)
	b.env.Count(transfers, 1)
	return nil
}

func (b *bank) Progress() int { return int(b.transfers.Load()) }

func (b *bank) Finish() bool { return true }

func (b *bank) Check(ctx context.Context, c Client) error {
	earlier := b.Progress()
	snapshot, err := data.GetSubtree(ctx, c, b.dir)
	if err != nil {
		return err
	}
	total, updates := 0, 0
	for _, z := range snapshot.Znodes[1:] {
		balance, _ := strconv.Atoi(string(z.Value)) // an invalid balance changes the total
		total, updates = total+balance, updates+int(z.Stat.Version)
	}
	if want := accounts * initialBalance; total != want {
		b.env.Violation("%v has a total of %d at zxid %v, want %d", b, total, snapshot.Zxid, want)
	}
	if updates < 2*earlier || updates%2 != 0 {
		b.env.Violation("%v shows %d updates at zxid %v, want two for each of at least %d transfers",
			b, updates, snapshot.Zxid, earlier)
	}
	b.env.Count(audits, 1)
	return nil
}
