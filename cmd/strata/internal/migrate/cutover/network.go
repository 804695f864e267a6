package cutover

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/sys/errno"
)

const (
	// maxMessage limits a request or response, apart from transferred state.
	maxMessage  = 1 << 20
	dialTimeout = 3 * time.Second
)

// Network is a Transport over HTTPS. Both sides of a connection prove that they have the cluster
// key, with a certificate whose private key is derived from it.
type Network struct {
	addrs  map[string]string
	tls    *tls.Config
	client *http.Client
}

// NewNetwork returns a Network for the agents at addrs, by name. It accepts peers that have any key
// in keyFile. The caller must call Close.
func NewNetwork(keyFile string, addrs map[string]string) (*Network, error) {
	keys, err := peernet.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	var private []ed25519.PrivateKey
	for _, key := range keys {
		seed, err := hkdf.Key(sha256.New, key, nil, "strata migrate", ed25519.SeedSize)
		if err != nil {
			return nil, err
		}
		private = append(private, ed25519.NewKeyFromSeed(seed))
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, private[0].Public(), private[0])
	if err != nil {
		return nil, err
	}
	n := &Network{addrs: addrs, tls: &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: private[0]}},
		ClientAuth:   tls.RequireAnyClientCert,
		// There is no CA or host name to verify. VerifyConnection pins the public key instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) > 0 && slices.ContainsFunc(private, func(k ed25519.PrivateKey) bool {
				return ed25519.PublicKey(k[ed25519.SeedSize:]).Equal(s.PeerCertificates[0].PublicKey)
			}) {
				return nil
			}
			return peernet.ErrKey
		},
	}}
	n.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: n.tls.Clone(), TLSHandshakeTimeout: dialTimeout,
		DialContext: (&resolver.Dialer{Timeout: dialTimeout}).DialContext,
	}}
	return n, nil
}

// Close closes the idle connections.
func (n *Network) Close() { n.client.CloseIdleConnections() }

func (n *Network) post(ctx context.Context, to, endpoint string, q *Request) (io.ReadCloser, error) {
	b, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	// The URL includes the name of the intended agent, so that an agent that is listed under two
	// names is never counted as two voters.
	url := "https://" + n.addrs[to] + "/" + to + "/" + endpoint
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	response, err := n.client.Do(r)
	if err != nil {
		err = errors.Unwrap(err)
		if !connected.Load() && ctx.Err() == nil && isSilence(err) {
			err = fmt.Errorf("%w: %w", errNotSent, err)
		}
		return nil, fmt.Errorf("\"strata migrate run\" at %s: %w", n.addrs[to], err)
	}
	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()
		text, err := io.ReadAll(io.LimitReader(response.Body, maxMessage))
		return nil, errors.Join(errors.New(strings.TrimSpace(string(text))), err)
	}
	return response.Body, nil
}

// isSilence reports whether an attempt to connect has failed without a response from the host.
func isSilence(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout() ||
		errno.Is(err, syscall.EHOSTUNREACH, syscall.ENETUNREACH)
}

// Call implements Transport.
func (n *Network) Call(ctx context.Context, to string, q *Request) (*Response, error) {
	body, err := n.post(ctx, to, "step", q)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	r := new(Response)
	return r, json.NewDecoder(io.LimitReader(body, maxMessage)).Decode(r)
}

// Fetch implements Transport. A failed transfer ends in a read error.
func (n *Network) Fetch(ctx context.Context, from string, q *Request) (io.ReadCloser, error) {
	return n.post(ctx, from, "state", q)
}

// Serve serves a on l until ctx is canceled and the requests in flight have finished.
func (n *Network) Serve(ctx context.Context, l net.Listener, a *Agent) error {
	handle := func(w http.ResponseWriter, r *http.Request) error {
		var q Request
		if err := json.NewDecoder(io.LimitReader(r.Body, maxMessage)).Decode(&q); err != nil {
			return err
		}
		if strings.ContainsAny(q.Plan.ID+q.Plan.Previous, `/\.`) { // IDs become file names
			return errors.New("invalid plan ID")
		}

		switch r.URL.Path {
		case "/" + a.cfg.Name + "/state":
			return a.Send(w, &q) // the text of a late error makes the stream invalid
		case "/" + a.cfg.Name + "/step":
			stepCtx, cancel := context.WithCancel(ctx)
			defer cancel()
			if q.Step == StepReady { // it only waits, so it ends with the request
				defer context.AfterFunc(r.Context(), cancel)()
			}
			response, err := a.Handle(stepCtx, &q)
			if err != nil {
				return err
			}
			return json.NewEncoder(w).Encode(response)
		}
		return fmt.Errorf("this address belongs to %s: check --peers", a.cfg.Name)
	}

	s := &http.Server{
		ReadHeaderTimeout: dialTimeout, WriteTimeout: responseTimeout,
		ErrorLog: slog.NewLogLogger(a.cfg.Logger.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := handle(w, r); err != nil {
				http.Error(w, err.Error(), http.StatusConflict)
			}
		}),
	}

	served := make(chan error, 1)
	go func() { served <- s.Serve(tls.NewListener(l, n.tls)) }()
	select {
	case err := <-served:
		return errors.Join(err, s.Close())
	case <-ctx.Done():
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err := s.Shutdown(stopping)
		<-served
		return errors.Join(err, s.Close())
	}
}
