// Package fencegrpc adds fencing tokens to gRPC calls. Its client interceptors send the token of a
// held lock, and its server interceptors validate the token with a fence.Checker. It is separate
// from package fence so that applications without gRPC do not link it.
package fencegrpc

import (
	"context"
	"errors"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/strata-coord/strata/coord/lock/fence"
)

// Key is the gRPC metadata key that carries the fencing token, as a decimal number.
const Key = "strata-fencing-token"

// Reason and Domain identify the errdetails.ErrorInfo that is attached to the status of a call
// rejected for a stale token.
const (
	Reason = "STALE_FENCING_TOKEN"
	Domain = "strata"
)

// Resource returns the name of the resource that a call modifies; one lock must guard all writes to
// that resource. It returns checked == false for calls that need no token, such as reads. For
// streams, req is nil.
type Resource func(ctx context.Context, fullMethod string, req any) (name string, checked bool)

// UnaryServerInterceptor returns an interceptor that runs each call under c.Do, using the token in
// the call's metadata. When a call with a higher token arrives, running calls with lower tokens are
// canceled, and the new call waits for them to return.
//
// Calls fail with InvalidArgument if the token is missing or not a positive integer,
// FailedPrecondition (with details) if it is stale, and Unavailable if the store fails.
func UnaryServerInterceptor(c *fence.Checker, resource Resource) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (resp any, err error) {
		name, checked := resource(ctx, info.FullMethod, req)
		if !checked {
			return handle(ctx, req)
		}
		err = do(ctx, c, name, func(ctx context.Context) (err error) {
			resp, err = handle(ctx, req)
			return err
		})
		return resp, err
	}
}

// StreamServerInterceptor is the streaming equivalent of [UnaryServerInterceptor]. The whole stream
// counts as one call under c.Do. When a higher token arrives, the stream's context is canceled and
// its RecvMsg and SendMsg fail with a stale-token error. The handler must then return, so that the
// new lock holder can proceed.
func StreamServerInterceptor(c *fence.Checker, resource Resource) grpc.StreamServerInterceptor {
	return func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		name, checked := resource(ss.Context(), info.FullMethod, nil)
		if !checked {
			return handle(srv, ss)
		}
		return do(ss.Context(), c, name, func(ctx context.Context) error {
			return handle(srv,
				&stream{ss, ctx})
		})
	}
}

// do runs f under c.Do with the token from the call's metadata, and converts rejections to gRPC
// status errors.
func do(
	ctx context.Context, c *fence.Checker, resource string, f func(context.Context) error,
) error {
	values := metadata.ValueFromIncomingContext(ctx, Key)
	if len(values) != 1 {
		return status.Errorf(codes.InvalidArgument,
			"request metadata has %d values for %s, want one", len(values), Key)
	}
	token, err := fence.ParseToken(values[0])
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "metadata %s must be a positive integer", Key)
	}
	ran := false
	err = c.Do(ctx, resource, token, func(ctx context.Context) error {
		ran = true
		err := f(ctx)
		if cause := stale(context.Cause(ctx)); err != nil && cause != nil {
			return cause // f failed because a higher token canceled it
		}
		return err
	})
	if stale := stale(err); stale != nil {
		return staleTokenStatus(stale)
	} else if err == nil || ran {
		return err
	} else if ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	return status.Error(codes.Unavailable, err.Error())
}

// stale returns the *fence.StaleTokenError that err wraps, or nil.
func stale(err error) *fence.StaleTokenError {
	s, _ := errors.AsType[*fence.StaleTokenError](err)
	return s
}

// staleTokenStatus converts a stale-token error to a gRPC status error with details.
func staleTokenStatus(e *fence.StaleTokenError) error {
	s := status.New(codes.FailedPrecondition, e.Error())
	detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: Reason, Domain: Domain,
		Metadata: map[string]string{
			"resource": e.Resource, "token": strconv.FormatInt(e.Token, 10),
			"highest": strconv.FormatInt(e.Highest, 10),
		}})
	if err != nil {
		return s.Err()
	}
	return detailed.Err()
}

// stream is a grpc.ServerStream whose Context, RecvMsg and SendMsg honor ctx.
type stream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *stream) Context() context.Context { return s.ctx }

// RecvMsg receives a message, but returns early if ctx is done. The underlying receive then stays
// blocked until the handler returns and the stream closes.
func (s *stream) RecvMsg(m any) error {
	return s.orEnd(func() error { return s.ServerStream.RecvMsg(m) })
}

// SendMsg sends a message, but returns early if ctx is done.
func (s *stream) SendMsg(m any) error {
	return s.orEnd(func() error { return s.ServerStream.SendMsg(m) })
}

func (s *stream) orEnd(f func() error) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}
