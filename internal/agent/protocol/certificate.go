package protocol

// MaxRenewal limits the encoded size of a Renewal, as package tls limits a chain in a handshake.
const MaxRenewal = 256 << 10

// Renewal carries the certificate that an agent has loaded since it connected.
type Renewal struct {
	_msgpack struct{} `msgpack:",as_array"`
	Chain    [][]byte // the certificate and its intermediate certificates, in DER
}

// RenewalResult is the response to a Renewal.
type RenewalResult struct {
	_msgpack     struct{} `msgpack:",as_array"`
	Rejection    string   // the reason; empty if the chain is accepted
	OtherSubject bool     // the chain is valid, but for another identity than the connection's
}
