package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
)

// opened is the node, once it is open.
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

// backup writes a backup, for admin.
func (v *memberBackend) backup(ctx context.Context, w io.Writer, stale bool) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	info, err := node.Backup(ctx, w, stale)
	if err == nil {
		v.srv.log.Info("wrote a backup", "zxid", info.Zxid, "bytes", info.Bytes, "stale", stale)
	}
	return err
}

// restore replaces the tree, for admin.
func (v *memberBackend) restore(ctx context.Context, backup io.Reader) (admin.Restored, error) {
	node, err := v.opened()
	if err != nil {
		return admin.Restored{}, err
	}
	done, err := node.Restore(ctx, backup)
	switch {
	case errors.Is(err, coord.ErrBackup):
		return admin.Restored{}, fmt.Errorf("%w: %w", admin.ErrBadQuestion, err)
	case err != nil:
		return admin.Restored{}, err
	}
	return admin.Restored{Zxid: done.Zxid.String(), BackupZxid: done.Backup.Zxid.String(),
		Znodes: done.Backup.Tree.Znodes, EndedSessions: done.Ended}, nil
}

// members are the members as admin tells them.
func (v *memberBackend) members(ctx context.Context) (list []admin.MemberStatus, err error) {
	node, err := v.opened()
	if err != nil {
		return nil, err
	}
	if !v.srv.actsAsMember() {
		return nil, fmt.Errorf("list members: %w", coord.ErrNotMember)
	}
	ms := node.MemberList(ctx)
	var last uint64
	for _, m := range ms {
		last = max(last, m.Applied)
	}
	for _, m := range ms {
		x := admin.MemberStatus{Member: memberOf(m.Member), Leader: m.Leads}
		if m.Known {
			behind := last - m.Applied
			x.Behind = &behind
		}
		list = append(list, x)
	}
	return list, nil
}

// changeMember changes a member, for admin.
func (v *memberBackend) changeMember(ctx context.Context, name, change string, force bool) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	return node.ChangeMember(ctx, name, coord.MemberChange(change), force)
}
