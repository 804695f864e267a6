package driver

import (
	"context"
	"fmt"
)

// Instance is one registration of a service. No server listens at its address.
type Instance struct {
	Service string
	Number  int
	Port    int // incremented by each change
}

// ID returns an ID that is unique across services, as Curator requires.
func (i Instance) ID() string { return fmt.Sprint(i.Service, i.Number) }

// Addr returns the instance's loopback address.
func (i Instance) Addr() string {
	return fmt.Sprintf("127.1.%d.%d:%d", i.Number>>8&255, i.Number&255, i.Port)
}

// System is a discovery system under test. Its methods may be called concurrently.
type System interface {
	// Servers returns the number of servers.
	Servers() int
	// Registrar connects a registering client to the server with the given index.
	Registrar(ctx context.Context, server int) (Registrar, error)
	// Caller connects a client that watches a service, and calls onChange after each change.
	Caller(ctx context.Context, server int, service string, onChange func()) (Caller, error)
}

// Registrar registers instances. Each method returns once the system has acknowledged the change.
type Registrar interface {
	Register(ctx context.Context, i Instance) error
	Change(ctx context.Context, i Instance) error
	Remove(ctx context.Context, i Instance) error
}

// Caller is a client's view of a service. Its methods may be called concurrently.
type Caller interface {
	// Addr returns the address of an instance, or "" if the instance receives no calls.
	Addr(id string) string
	// Len returns the number of instances.
	Len() int
	// Lookup picks an instance the given number of times.
	Lookup(ctx context.Context, times int) error
	Close() error
}
