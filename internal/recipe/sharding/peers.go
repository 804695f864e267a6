package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Served is the data of a shard's lock znode: the latest primary that called ready.
type Served struct {
	Endpoint
	Token int64 `json:"token,string"`
}

func decodeServed(data []byte) (s Served) {
	if json.Unmarshal(data, &s) != nil {
		return Served{}
	}
	return s
}

// RecordReady stores that the holder of a shard's lock is ready. held is the path of the holder's
// znode, without which the write fails. It retries until ctx is done.
func RecordReady(ctx context.Context, t tiers.Tier, held string, s Served) error {
	return retry.Do(ctx, retry.Transient, func() error {
		return steps.Apply(ctx, t, steps.Check(held), steps.Set(steps.Parent(held), encode(s)))
	})
}

// Peers lists the instances that have a copy of a shard.
type Peers struct {
	Primary         Endpoint
	Token           int64
	Last            Served
	Loaded, Loading []Endpoint // without the member itself
}

var errClaimDeleted = errors.New("a znode was deleted during the read")

// ReadPeers reads a shard's copies with linearizable reads. It retries until ctx is done.
func (m *Member) ReadPeers(ctx context.Context, shard int) (Peers, error) {
	var table *Table
	err := retry.Do(ctx, func(err error) bool {
		return retry.Recoverable(err) || errors.Is(err, errClaimDeleted)
	}, func() error {
		s, err := m.cfg.Node.Session(ctx)
		if err == nil {
			table, err = readShard(ctx, steps.Consistent(s.Tier()), m.cfg.Path, shard)
		}
		return err
	})
	if err != nil {
		return Peers{}, err
	}
	peers := Peers{Last: table.served[shard]}
	peers.Primary, peers.Token = table.Primary(shard)
	listed := map[string]bool{"": true}
	for _, c := range table.shards[shard] {
		if listed[c.ID] || strings.HasPrefix(c.ID, m.process) {
			continue
		}
		listed[c.ID] = true
		if table.Loaded(shard, c.ID) {
			peers.Loaded = append(peers.Loaded, c.Endpoint)
		} else {
			peers.Loading = append(peers.Loading, c.Endpoint)
		}
	}
	return peers, nil
}

// readShard returns a table that holds only the given shard.
func readShard(ctx context.Context, t tiers.Tier, group string, shard int) (*Table, error) {
	table, dir := NewTable(group), LockPath(group, shard)
	list, err := t.Read(ctx, tiers.Query{Path: dir, Want: tiers.WantChildren})
	if errors.Is(err, tiers.ErrNoNode) {
		return table, nil
	} else if err != nil {
		return nil, err
	}
	changes := []tiers.Change{{Path: dir}}
	for _, name := range list.Children {
		changes = append(changes, tiers.Change{Path: dir + "/" + name})
	}
	err = steps.Each(len(changes), func(i int) error {
		view, err := t.Read(ctx, tiers.Query{Path: changes[i].Path, Want: tiers.WantData})
		changes[i].Data, changes[i].Stat = view.Data, view.Stat
		if errors.Is(err, tiers.ErrNoNode) {
			return errClaimDeleted // another znode may have replaced it
		}
		return err
	})
	for i := range changes {
		table.Apply(&changes[i])
	}
	return table, err
}
