package zkcompat_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/zkcompat"
)

// This example serves an in-memory tier, and uses it with an unmodified ZooKeeper client. To serve
// a cluster, pass the Tier and Sessions of a coord.Node instead.
func ExampleListen() {
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	sessions := memtier.NewSessions(tier, 4*time.Second, 40*time.Second)
	defer sessions.Stop()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		fmt.Println(err)
		return
	}
	server, err := zkcompat.Listen(zkcompat.Config{Listen: listener, Tier: tier, Sessions: sessions})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer server.Close(context.Background())

	quiet := zk.WithLogger(slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo))
	client, _, err := zk.Connect([]string{server.Addr().String()}, 10*time.Second, quiet)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()

	if _, err := client.Create("/greeting", []byte("hello"), 0, zk.WorldACL(zk.PermAll)); err != nil {
		fmt.Println(err)
		return
	}
	value, stat, err := client.Get("/greeting")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%s (version %d)\n", value, stat.Version)
	// Output: hello (version 0)
}

// Monitoring tools send four-letter words to the client port. This server enables only "ruok",
// besides "srvr", which is always enabled.
func ExampleConfig_fourLetterWords() {
	tier := memtier.New(memtier.Options{})
	defer tier.Close()
	sessions := memtier.NewSessions(tier, 4*time.Second, 40*time.Second)
	defer sessions.Stop()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		fmt.Println(err)
		return
	}
	server, err := zkcompat.Listen(zkcompat.Config{
		Listen: listener, Tier: tier, Sessions: sessions, FourLetterWords: []string{"ruok"},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer server.Close(context.Background())

	send := func(word string) string {
		conn, err := net.Dial("tcp", server.Addr().String())
		if err != nil {
			return err.Error()
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, word); err != nil {
			return err.Error()
		}
		response, err := io.ReadAll(conn)
		if err != nil {
			return err.Error()
		}
		return string(response)
	}
	fmt.Println(send("ruok"))
	fmt.Println(send("mntr"))
	// Output:
	// imok
	// mntr is not executed because it is not in the whitelist.
}
