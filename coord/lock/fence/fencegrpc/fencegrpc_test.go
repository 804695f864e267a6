package fencegrpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/coord/lock/fence/fencegrpc"
)

// service is an echo service. Unary calls run call if it is not nil. Each stream sends its final
// error to ended.
type service struct {
	pb.UnimplementedTestServiceServer
	call  func(context.Context)
	ended chan error
}

func (s *service) UnaryCall(ctx context.Context, r *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	if s.call != nil {
		s.call(ctx)
	}
	return &pb.SimpleResponse{Payload: r.GetPayload()}, ctx.Err()
}

func (s *service) EmptyCall(context.Context, *pb.Empty) (*pb.Empty, error) {
	return &pb.Empty{},
		nil
}

func (s *service) FullDuplexCall(stream pb.TestService_FullDuplexCallServer) (err error) {
	defer func() { s.ended <- err }()
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := stream.Send(&pb.StreamingOutputCallResponse{Payload: r.GetPayload()}); err != nil {
			return err
		}
	}
}

func resource(_ context.Context, method string, _ any) (string, bool) {
	return "db", !strings.HasSuffix(method, "/EmptyCall")
}

// serve starts a server, and returns a function that dials it.
func serve(
	t *testing.T, s *service, store fence.Store,
) func(...grpc.DialOption) pb.TestServiceClient {
	t.Helper()
	s.ended = make(chan error, 10)
	c := fence.NewChecker(store)
	server := grpc.NewServer(grpc.UnaryInterceptor(fencegrpc.UnaryServerInterceptor(c, resource)),
		grpc.StreamInterceptor(fencegrpc.StreamServerInterceptor(c, resource)))
	pb.RegisterTestServiceServer(server, s)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return func(opts ...grpc.DialOption) pb.TestServiceClient {
		conn, err := grpc.NewClient(l.Addr().String(),
			append(opts, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		})
		return pb.NewTestServiceClient(conn)
	}
}

// holder is a fence.Source.
type holder struct {
	token int64
	ctx   context.Context
	lose  context.CancelCauseFunc
}

func (h *holder) Token() int64             { return h.token }
func (h *holder) Context() context.Context { return h.ctx }

func holderWithToken(token int64) (*holder, []grpc.DialOption) {
	h := &holder{token: token}
	h.ctx, h.lose = context.WithCancelCause(context.Background())
	return h, []grpc.DialOption{grpc.WithUnaryInterceptor(fencegrpc.UnaryClientInterceptor(h)),
		grpc.WithStreamInterceptor(fencegrpc.StreamClientInterceptor(h))}
}

func wantStale(t *testing.T, err error, token, highest int64) {
	t.Helper()
	var stale *fence.StaleTokenError
	if !errors.As(err, &stale) || *stale != (fence.StaleTokenError{Resource: "db", Token: token,
		Highest: highest}) {
		t.Errorf("error = %v, want a StaleTokenError with token %d and highest token %d",
			err, token, highest)
	}
}

var hello = &pb.SimpleRequest{Payload: &pb.Payload{Body: []byte("hello")}}

func TestUnaryInterceptorsCheckTokens(t *testing.T) {
	t.Parallel()
	dial := serve(t, &service{}, nil)
	holder5, opts5 := holderWithToken(5)
	_, opts6 := holderWithToken(6)
	old, next := dial(opts5...), dial(opts6...)
	for _, c := range []pb.TestServiceClient{old, next} {
		if r, err := c.UnaryCall(t.Context(), hello); err != nil ||
			string(r.GetPayload().GetBody()) != "hello" {
			t.Errorf("UnaryCall = %v, %v, want hello", r, err)
		}
	}
	_, err := old.UnaryCall(t.Context(), hello)
	wantStale(t, err, 5, 6)
	if _, err := old.EmptyCall(t.Context(), &pb.Empty{}); err != nil {
		t.Errorf("EmptyCall, which needs no token, = %v, want nil", err)
	}
	cause := errors.New("its session has ended")
	holder5.lose(cause)
	if _, err := old.UnaryCall(t.Context(), hello); !errors.Is(err, cause) {
		t.Errorf("UnaryCall after the loss = %v, want the cause of the loss", err)
	}

	plain := dial()
	for _, tokens := range [][]string{nil, {"0"}, {"-1"}, {"x"}, {"6", "6"}} {
		ctx := t.Context()
		for _, token := range tokens {
			ctx = metadata.AppendToOutgoingContext(ctx, fencegrpc.Key, token)
		}
		if _, err := plain.UnaryCall(ctx, hello); status.Code(err) != codes.InvalidArgument {
			t.Errorf("UnaryCall with tokens %q = %v, want InvalidArgument", tokens, err)
		}
	}
	_, err = plain.UnaryCall(metadata.AppendToOutgoingContext(t.Context(), fencegrpc.Key, "1"),
		hello)
	if status.Code(err) != codes.FailedPrecondition {
		t.Errorf("UnaryCall with a stale token = %v, want FailedPrecondition", err)
	}
	wantStale(t, fencegrpc.FromError(err), 1, 6)
}

// failingStore is a fence.Store whose writes always fail.
type failingStore struct{}

func (failingStore) Raise(context.Context, string, int64) (int64, error) {
	return 0, errors.New("no space left")
}

func TestInterceptorFailsClosedWhenStoreFails(t *testing.T) {
	t.Parallel()
	_, opts := holderWithToken(5)
	c := serve(t, &service{call: func(context.Context) { t.Error("the handler ran") }}, failingStore{})(opts...)
	if _, err := c.UnaryCall(t.Context(), hello); status.Code(err) != codes.Unavailable {
		t.Errorf("UnaryCall = %v, want Unavailable", err)
	}
}

func TestUnaryCallIsCanceledWhenLockIsLost(t *testing.T) {
	t.Parallel()
	h, opts := holderWithToken(5)
	cause := errors.New("its session has ended")
	c := serve(t, &service{call: func(ctx context.Context) {
		h.lose(cause)
		<-ctx.Done()
	}}, nil)(opts...)
	if _, err := c.UnaryCall(t.Context(), hello); !errors.Is(err, cause) {
		t.Errorf("UnaryCall = %v, want the cause of the loss", err)
	}
}

// The previous holder's stream is blocked in Recv when the new holder's call arrives.
func TestNewHolderCancelsStreamOfPreviousHolder(t *testing.T) {
	t.Parallel()
	s := &service{}
	dial := serve(t, s, nil)
	_, opts5 := holderWithToken(5)
	_, opts6 := holderWithToken(6)
	stream, err := dial(opts5...).FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := stream.Send(&pb.StreamingOutputCallRequest{Payload: hello.GetPayload()}); err != nil {
			t.Fatal(err)
		}
		if r, err := stream.Recv(); err != nil || string(r.GetPayload().GetBody()) != "hello" {
			t.Fatalf("Recv = %v, %v, want hello", r, err)
		}
	}
	if _, err := dial(opts6...).UnaryCall(t.Context(), hello); err != nil {
		t.Fatal(err)
	}
	wantStale(t, <-s.ended, 5, 6)
	_, err = stream.Recv()
	wantStale(t, err, 5, 6)
	if stream, err = dial(opts5...).FullDuplexCall(t.Context()); err == nil {
		_, err = stream.Recv()
	}
	wantStale(t, err, 5, 6)
}

func TestStreamIsCanceledWhenLockIsLost(t *testing.T) {
	t.Parallel()
	s := &service{}
	h, opts := holderWithToken(5)
	c := serve(t, s, nil)(opts...)
	stream, err := c.FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("Recv after CloseSend = %v, want EOF", err)
	}
	if err := <-s.ended; err != nil {
		t.Errorf("the handler's result = %v, want nil", err)
	}
	if stream, err = c.FullDuplexCall(t.Context()); err != nil {
		t.Fatal(err)
	}
	cause := errors.New("its session has ended")
	h.lose(cause)
	if _, err := stream.Recv(); !errors.Is(err, cause) {
		t.Errorf("Recv after the loss = %v, want the cause of the loss", err)
	}
	if _, err = c.FullDuplexCall(t.Context()); !errors.Is(err, cause) {
		t.Errorf("FullDuplexCall after the loss = %v, want the cause of the loss", err)
	}
}

func ExampleUnaryServerInterceptor() {
	store, err := fence.OpenFile("fencing-tokens.json")
	if err != nil {
		fmt.Println(err)
		return
	}
	// One lock guards all writes of this service. Reads need no token.
	all := func(_ context.Context, method string, _ any) (string, bool) {
		return "shard 00", !strings.Contains(method, "/Get")
	}
	checker := fence.NewChecker(store)
	server := grpc.NewServer(
		grpc.UnaryInterceptor(fencegrpc.UnaryServerInterceptor(checker, all)),
		grpc.StreamInterceptor(fencegrpc.StreamServerInterceptor(checker, all)),
	)
	defer server.Stop()
}
