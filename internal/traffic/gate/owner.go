package gate

// Owner is implemented by the apptier.Entry.Startup of a voter or a replica.
type Owner interface {
	// DefaultGate returns the gate that the member keeps in sync with the cluster, or nil if the
	// application supplies its own.
	DefaultGate() *Gate
}
