package availability

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"time"
)

// etcdSession implements protocol with etcd's JSON gateway. A lease represents the session.
type etcdSession struct {
	conn   net.Conn
	reader *bufio.Reader
	lease  string // empty if there is no session
}

// etcdResponse has the fields that are needed from any response. The gateway omits zero values.
type etcdResponse struct {
	ID     string
	Result *struct{ TTL string }
	KVs    []struct{ Key []byte }
}

func (s *etcdSession) attach(_ context.Context, conn net.Conn, timeout time.Duration) error {
	s.conn, s.reader = conn, bufio.NewReader(conn)
	if s.lease != "" {
		return nil
	}
	r, err := s.call("lease/grant", map[string]any{"TTL": int(timeout.Seconds())})
	s.lease = r.ID
	return err
}

func (s *etcdSession) ping() error {
	r, err := s.call("lease/keepalive", map[string]any{"ID": s.lease})
	switch {
	case err != nil:
		return err
	case r.Result == nil:
		return fmt.Errorf("renew lease %s: the response has no result", s.lease)
	case r.Result.TTL == "":
		s.lease = ""
		return errExpired
	}
	return nil
}

func (s *etcdSession) create(key string, value []byte, ephemeral bool) error {
	if !ephemeral {
		return s.write(key, value)
	}
	_, err := s.call("kv/put", map[string]any{"key": []byte(key), "value": value, "lease": s.lease})
	if err != nil {
		return err
	}
	return s.ping() // unlike in ZooKeeper, a request does not renew the session
}

func (s *etcdSession) write(key string, value []byte) error {
	_, err := s.call("kv/put", map[string]any{"key": []byte(key), "value": value})
	return err
}

func (s *etcdSession) read(key string) error {
	_, err := s.call("kv/range", map[string]any{"key": []byte(key)})
	return err
}

func (s *etcdSession) list(dir string) ([]string, error) {
	r, err := s.call("kv/range", map[string]any{
		"key": []byte(dir + "/"), "range_end": []byte(dir + string('/'+1)), "keys_only": true,
	})
	var names []string
	for _, kv := range r.KVs {
		names = append(names, path.Base(string(kv.Key)))
	}
	return names, err
}

func (s *etcdSession) call(method string, fields map[string]any) (result etcdResponse, err error) {
	body, err := json.Marshal(fields)
	if err != nil {
		return result, err
	}
	url := fmt.Sprintf("http://%s/v3/%s", s.conn.RemoteAddr(), method)
	q, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return result, err
	}
	// As with clientv3.WithRequireLeader, a member without a leader rejects the request.
	q.Header.Set("Grpc-Metadata-Hasleader", "true")
	if err := q.Write(s.conn); err != nil {
		return result, err
	}
	r, err := http.ReadResponse(s.reader, q)
	if err != nil {
		return result, err
	}
	defer r.Body.Close()
	if body, err = io.ReadAll(r.Body); err != nil {
		return result, err
	}
	if r.StatusCode != http.StatusOK {
		return result, fmt.Errorf("%s: %s: %s", method, r.Status, body)
	}
	err = json.Unmarshal(body, &result)
	return result, err
}
