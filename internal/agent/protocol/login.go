package protocol

const (
	// MaxLogins limits the logins of one connection.
	MaxLogins = 1 << 14
	// MaxLoginSize limits the total length of a login's ID and password, in bytes.
	MaxLoginSize = 4 << 10
)

// Login proves a digest identity for the later requests on a connection, or withdraws that proof.
type Login struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       string   // USER:HASH
	Password string
	Logout   bool
}
