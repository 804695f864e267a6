package main

import (
	"crypto/sha3"
	"encoding/base64"
	"errors"
	"testing"

	"github.com/go-zookeeper/zk"
)

func TestAgentUsesDigestAlgorithm(t *testing.T) {
	t.Parallel()
	m := startMember(t, "one", t.TempDir(), "--zk-listen", "127.0.0.1:0",
		"--digest-algorithm", "SHA3-256")
	addrs, stop := startAgent(t, "--members", m.addrs["members"], "--digest-algorithm", "SHA3-256")
	t.Cleanup(stop)
	sum := sha3.Sum256([]byte("shop:secret"))
	id := "shop:" + base64.StdEncoding.EncodeToString(sum[:])
	writer, client := connectZK(t, m.addrs["clients"]), connectZK(t, addrs["clients"])
	if err := client.AddAuth("digest", []byte("shop:secret")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		path string
		acl  []zk.ACL
		want error
	}{
		{"/sha3", []zk.ACL{{Perms: zk.PermAll, Scheme: "digest", ID: id}}, nil},
		{"/sha1", zk.DigestACL(zk.PermAll, "shop", "secret"), zk.ErrNoAuth},
	} {
		if _, err := writer.Create(tc.path, nil, 0, tc.acl); err != nil {
			t.Fatal(err)
		}
		if _, err := client.Set(tc.path, []byte("1"), -1); !errors.Is(err, tc.want) {
			t.Errorf("set %s at the agent = %v, want %v", tc.path, err, tc.want)
		}
		if _, _, err := client.Get(tc.path); !errors.Is(err, tc.want) {
			t.Errorf("get %s at the agent = %v, want %v", tc.path, err, tc.want)
		}
	}
}
