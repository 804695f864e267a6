package fencegrpc

import (
	"context"
	"errors"
	"io"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/strata-coord/strata/coord/lock/fence"
)

// UnaryClientInterceptor returns an interceptor that adds a lock's fencing token to every call.
// Once the lock is lost, in-flight calls are canceled and new calls fail, with the cause of the
// lock's context as the error. If the server rejects the token as stale, the error is a
// *fence.StaleTokenError.
func UnaryClientInterceptor(held fence.Source) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if held.Context().Err() != nil {
			return context.Cause(held.Context())
		}
		ctx, stop := fence.Joined(ctx, held)
		defer stop()
		return callError(held, invoke(withToken(ctx, held), method, req, reply, cc, opts...))
	}
}

// StreamClientInterceptor is the streaming equivalent of [UnaryClientInterceptor]. It sends the
// token once, when the stream is opened.
func StreamClientInterceptor(held fence.Source) grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if held.Context().Err() != nil {
			return nil, context.Cause(held.Context())
		}
		ctx, stop := fence.Joined(ctx, held)
		s, err := open(withToken(ctx, held), desc, cc, method, opts...)
		if err != nil {
			stop()
			return nil, callError(held, err)
		}
		// Do not use s.Context to detect the stream's end, because calling it disables retries. Nor
		// grpc.OnFinish, which reports each attempt of an interceptor that reopens the stream.
		context.AfterFunc(ctx, stop)
		return &clientStream{s, held, desc, stop}, nil
	}
}

// withToken sets the lock's token in the outgoing metadata. It replaces any other, such as the
// primary's token that package shardgrpc sends by default.
func withToken(ctx context.Context, held fence.Source) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	md = md.Copy()
	md.Set(Key, strconv.FormatInt(held.Token(), 10))
	return metadata.NewOutgoingContext(ctx, md)
}

// callError returns the error to report for a call that ended with err.
func callError(held fence.Source, err error) error {
	if err != nil && !errors.Is(err, io.EOF) && held.Context().Err() != nil {
		return context.Cause(held.Context())
	}
	return FromError(err)
}

// clientStream translates a stream's errors, and releases its context when it has ended.
type clientStream struct {
	grpc.ClientStream
	held    fence.Source
	desc    *grpc.StreamDesc
	release func()
}

func (s *clientStream) SendMsg(m any) error {
	err := s.ClientStream.SendMsg(m)
	if err != nil && !errors.Is(err, io.EOF) { // after io.EOF, RecvMsg returns the status
		s.release()
	}
	return callError(s.held, err)
}

func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err != nil || !s.desc.ServerStreams {
		s.release()
	}
	return callError(s.held, err)
}

// FromError returns the *fence.StaleTokenError encoded in the details of a gRPC error, or err
// itself if there is none. Clients that use this package's interceptors do not need to call it.
func FromError(err error) error {
	s, ok := status.FromError(err)
	if err == nil || !ok {
		return err
	}
	for _, detail := range s.Details() {
		info, ok := detail.(*errdetails.ErrorInfo)
		if !ok || info.GetReason() != Reason || info.GetDomain() != Domain {
			continue
		}
		token, err1 := fence.ParseToken(info.GetMetadata()["token"])
		highest, err2 := fence.ParseToken(info.GetMetadata()["highest"])
		if err1 == nil && err2 == nil {
			return &fence.StaleTokenError{Resource: info.GetMetadata()["resource"], Token: token,
				Highest: highest}
		}
	}
	return err
}
