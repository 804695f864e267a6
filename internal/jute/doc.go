// Package jute implements the wire format of ZooKeeper's client protocol. It is shared by the
// server (zkcompat) and by traffic analysis (traffic), which must not import the server.
//
// Package zkcompat/jute documents the format and re-exports this package with aliases, so every
// type, field and method here is public API. Its tests cover both packages.
package jute
