package availability

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

var openACL = []jute.ACL{{Perms: 31, Scheme: jute.NullString{S: "world", Valid: true}, ID: "anyone"}}

// zkSession implements protocol for Strata and ZooKeeper.
type zkSession struct {
	conn *zk.Conn // the session's latest connection, or nil if there is no session
}

func (s *zkSession) attach(ctx context.Context, conn net.Conn, timeout time.Duration) error {
	opts := zk.DialOptions{Timeout: timeout}
	if s.conn != nil {
		opts.Resume = s.conn.Identity()
	}
	next, err := zk.NewConn(ctx, conn, opts)
	if errors.Is(err, zkclient.ErrExpired) {
		s.conn = nil
		return errExpired
	}
	if err == nil {
		s.conn = next
	}
	return err
}

func (s *zkSession) ping() error { return s.conn.Ping() }

func (s *zkSession) create(path string, value []byte, ephemeral bool) error {
	op := jute.NodeOp{Op: jute.OpCreate, Path: path, Data: value, ACL: openACL}
	if ephemeral {
		op.Flags = 1 // CreateMode.EPHEMERAL
	}
	_, err := s.call(&op, jute.CodeNodeExists)
	return err
}

func (s *zkSession) write(path string, value []byte) error {
	_, err := s.call(&jute.NodeOp{Op: jute.OpSetData, Path: path, Data: value, Version: -1}, jute.CodeOK)
	return err
}

func (s *zkSession) read(path string) error {
	_, err := s.call(&jute.NodeOp{Op: jute.OpGetData, Path: path}, jute.CodeOK)
	return err
}

func (s *zkSession) list(dir string) ([]string, error) {
	r, err := s.call(&jute.NodeOp{Op: jute.OpGetChildren, Path: dir}, jute.CodeNoNode)
	if err != nil || r.Code == jute.CodeNoNode {
		return nil, err
	}
	d := jute.NewDecoder(r.Body)
	names := d.Strings()
	return names, d.Err()
}

// call returns an error unless the reply has CodeOK or the tolerated code.
func (s *zkSession) call(op *jute.NodeOp, tolerated jute.Code) (zk.Reply, error) {
	r, err := s.conn.Do(op, nil)
	if err == nil && r.Code != jute.CodeOK && r.Code != tolerated {
		err = fmt.Errorf("operation %v on %s: code %d", op.Op, op.Path, r.Code)
	}
	return r, err
}
