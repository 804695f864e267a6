package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/tiers"
)

// opened returns the node, or an error while the server is starting or stopping.
func (v *memberBackend) opened() (*coord.Node, error) {
	node := v.node.Load()
	switch {
	case v.srv.stopping():
		return nil, errStopping
	case node == nil:
		return nil, errStarting
	}
	return node, nil
}

// backup implements /v1/backup.
func (v *memberBackend) backup(ctx context.Context, w io.Writer, stale bool) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	info, err := node.Backup(ctx, w, stale)
	if errors.Is(err, coord.ErrBackupIncomplete) {
		err = nil // an error would abort the transfer, and the backup itself describes what it omits
	}
	if err == nil {
		v.srv.log.Info("wrote a backup", "zxid", info.Zxid, "bytes", info.Bytes, "stale", stale)
	}
	return err
}

// restore implements /v1/restore.
func (v *memberBackend) restore(
	ctx context.Context, backup io.Reader, now bool,
) (admin.Restored, error) {
	node, err := v.opened()
	if err != nil {
		return admin.Restored{}, err
	}
	restore := node.Restore
	if now {
		restore = node.RestoreNow
	}
	done, err := restore(ctx, backup)
	switch {
	case errors.Is(err, coord.ErrBackup):
		return admin.Restored{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	case err != nil:
		return admin.Restored{}, err
	}
	return admin.Restored{Zxid: done.Zxid.String(), BackupZxid: done.Backup.Zxid.String(),
		Znodes: done.Backup.Tree.Znodes, EndedSessions: done.Ended,
		EventualZnodes: done.Backup.EventualZnodes, Omitted: done.Backup.Omitted}, nil
}

// lockHolders implements GET /v1/restore.
func (v *memberBackend) lockHolders(ctx context.Context) (map[tiers.SessionID]time.Duration, error) {
	node, err := v.opened()
	if err != nil {
		return nil, err
	}
	return node.LockHolders(ctx)
}

// members implements GET /v1/members.
func (v *memberBackend) members(ctx context.Context) (list []admin.MemberStatus, err error) {
	node, err := v.opened()
	if err != nil {
		return nil, err
	}
	ms, quarantined, err := v.memberList(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("list members: %w", err)
	}
	var last uint64
	for _, m := range ms {
		last = max(last, m.Applied)
	}
	for _, m := range ms {
		x := admin.MemberStatus{
			Member: withoutClient(m.Member), Leader: m.Leads, Quarantined: quarantined[m.Name],
		}
		if m.Known {
			behind := last - m.Applied
			x.Behind = &behind
		}
		list = append(list, x)
	}
	return list, nil
}

// quarantinedMembers returns the names of the members that are known to be quarantined. It needs
// two sources: the probes cover only voters, and the comparison of checksums is less frequent and
// stops when this member is quarantined.
func (v *memberBackend) quarantinedMembers(node *coord.Node) map[string]bool {
	names := make(map[string]bool)
	if q := v.quorum(); q != nil {
		for _, x := range q.Unavailable {
			names[x.Name] = x.Quarantined()
		}
	}
	if c := node.Status().Checksum; c != nil {
		names[node.Name()] = c.State == divergence.Diverged
		for _, name := range c.Quarantined {
			names[name] = true
		}
	}
	return names
}

// verify implements GET /v1/verify.
func (v *memberBackend) verify(ctx context.Context, maxPaths int) (*divergence.Report, error) {
	node, err := v.opened()
	if err != nil {
		return nil, err
	}
	return node.CompareMembers(ctx, maxPaths)
}

// changeMember implements POST /v1/members/{name}.
func (v *memberBackend) changeMember(ctx context.Context, name, change string, force bool) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	return node.ChangeMember(ctx, name, coord.MemberChange(change), force)
}

// prepareStop implements POST /v1/prepare-stop.
func (v *memberBackend) prepareStop(ctx context.Context) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	return node.PrepareStop(ctx)
}

// leave removes this member from its cluster and closes the Server.Done channel. Server.Close waits
// until the HTTP response to the leave request has been sent.
func (v *memberBackend) leave(ctx context.Context, force bool) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	if err := node.Leave(ctx, force); err != nil {
		if errors.Is(err, tiers.ErrNewConfigNoQuorum) {
			err = fmt.Errorf("%w; remove permanently lost members with \"strata members remove NAME\"; if the other voters are only slow to respond, use --force to leave anyway", err)
		}
		return err
	}
	v.srv.finish(coord.ErrLeft)
	return nil
}

// outcome implements /v1/outcome, which looks up whether an earlier write was applied.
func (v *memberBackend) outcome(ctx context.Context, q admin.OutcomeQuery) (admin.Outcome, error) {
	node, err := v.opened()
	if err != nil {
		return admin.Outcome{}, err
	}
	var o tiers.Outcome
	if q.Write == "" {
		var sent time.Time
		if q.Within > 0 {
			sent = time.Now().Add(-q.Within)
		}
		o, err = node.OutcomeOf(ctx, tiers.SessionID(q.Session), tiers.RequestID(q.Xid),
			sent, q.Settle)
	} else {
		var id tiers.WriteID
		if id, err = tiers.ParseWriteID(q.Write); err != nil {
			return admin.Outcome{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
		}
		if q.Settle {
			o, err = node.Outcome(ctx, id)
		} else {
			o, err = node.LookOutcome(ctx, id)
		}
	}
	switch {
	case errors.Is(err, tiers.ErrBadArguments):
		return admin.Outcome{}, fmt.Errorf("%w: %w", admin.ErrBadRequest, err)
	case err != nil:
		return admin.Outcome{}, err
	}
	return outcomeJSON(&o), nil
}

func outcomeJSON(o *tiers.Outcome) admin.Outcome {
	x := admin.Outcome{Fate: o.Fate.String(), Path: o.Path, Op: o.Op}
	if o.Write != (tiers.WriteID{}) {
		x.Write = o.Write.String()
	}
	if o.Session != 0 {
		x.Session = o.Session.String()
	}
	if o.Request <= 1<<31 {
		x.Xid = int64(o.Request)
	}
	if o.Fate == tiers.FateApplied {
		x.Zxid = int64(o.Zxid)
	}
	if !o.Time.IsZero() {
		at := o.Time.UTC()
		x.Time = &at
	}
	if o.Err != nil {
		x.Error = o.Err.Error()
	}
	return x
}

// upgrade implements /v1/upgrade.
func (v *memberBackend) upgrade(ctx context.Context) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	_, err = node.Upgrade(ctx)
	return err
}

// finalize implements /v1/finalize, which makes a migration from ZooKeeper irreversible.
func (v *memberBackend) finalize(ctx context.Context) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	return node.FinalizeMigration(ctx)
}

// upgradeStatus converts the feature level status for the admin API.
func upgradeStatus(u coord.Upgrade) *admin.Upgrade {
	return &admin.Upgrade{Level: u.Level, Newest: u.Newest, Waits: append([]string{}, u.Waits...)}
}
