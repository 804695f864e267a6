package launch

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/internal/auth/localtoken"
)

// Request sends a request to the admin listener, and returns the response's body. A status other
// than 200 for GET, or 2xx for other methods, is also an error. The connection is not reused,
// because the server would count it. If the server requires its local admin token, or shows more
// of its status with that, Request repeats the request with the token.
func (s *Server) Request(method, target, confirm, body string) (string, error) {
	header := http.Header{}
	if confirm != "" {
		header.Set("Strata-Confirm", confirm)
	}
	return s.RequestWithHeader(method, target, header, body)
}

// RequestWithHeader is like [Server.Request], but sends any header fields.
func (s *Server) RequestWithHeader(method, target string, header http.Header, body string) (string, error) {
	return s.request(method, target, header, body, "")
}

func (s *Server) request(method, target string, header http.Header, body, token string) (string, error) {
	request, err := http.NewRequest(method, "http://"+s.Admin+target, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	maps.Copy(request.Header, header)
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if body != "" {
		request.Header.Set("Expect", "100-continue") // a refusal would interrupt the upload
	}
	transport := &http.Transport{DisableKeepAlives: true, ExpectContinueTimeout: s.timeout()}
	if s.Dial != nil {
		transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
			return s.Dial(ctx, addr)
		}
	}
	response, err := (&http.Client{Timeout: s.timeout(), Transport: transport}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if token == "" && (response.StatusCode == http.StatusUnauthorized || target == "/v1/status") {
		if t, err := localtoken.Read(response.Header.Get(localtoken.Header)); err == nil {
			return s.request(method, target, header, body, t.Value)
		}
	}
	content, err := io.ReadAll(response.Body)
	ok := response.StatusCode == http.StatusOK ||
		method != http.MethodGet && response.StatusCode/100 == 2
	if err == nil && !ok {
		err = fmt.Errorf("%s %s at %s = %s: %.200s", method, target, s, response.Status, content)
	}
	return string(content), err
}

// Get sends a GET request with [Server.Request].
func (s *Server) Get(target string) (string, error) {
	return s.Request(http.MethodGet, target, "", "")
}

// Status is the part of /v1/status that the tests use. It is declared here, so that they notice a
// renamed JSON field.
type Status struct {
	Member, Role, Leader, Disk string

	RaftState   string `json:"raft_state"`
	Term        uint64
	CommitIndex uint64 `json:"commit_index"`
	Applied     uint64 `json:"applied_index"`

	Connections, Sessions, Watches int

	Notices []string
	Members []struct{ Name, Role string }
	Routes  []struct{ Prefix, Tier string }
}

// Status requests the server's status.
func (s *Server) Status() (status Status, err error) {
	body, err := s.Get("/v1/status")
	if err == nil {
		err = json.Unmarshal([]byte(body), &status)
	}
	return status, err
}

// Leader returns the leader if it is one of the members, and all of them report it.
func Leader[M interface{ Status() (Status, error) }](members []M) (leader M, err error) {
	found, reported := false, map[string]bool{}
	for _, m := range members {
		s, err := m.Status()
		if err != nil {
			return leader, err
		}
		reported[s.Leader] = true
		if s.RaftState == "leader" && s.Leader == s.Member {
			leader, found = m, true
		}
	}
	if !found || len(reported) != 1 {
		return leader, fmt.Errorf("reported leaders = %v, want one of the members", reported)
	}
	return leader, nil
}
