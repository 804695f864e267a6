package fencegrpc

import (
	"context"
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
		err := invoke(withToken(ctx, held), method, req, reply, cc, opts...)
		if why := context.Cause(held.Context()); err != nil && why != nil {
			return why
		}
		return FromError(err)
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
			return nil, FromError(err)
		}
		// The stream's context is done when either side closes the stream.
		context.AfterFunc(s.Context(), stop)
		return &clientStream{s, held}, nil
	}
}

func withToken(ctx context.Context, held fence.Source) context.Context {
	return metadata.AppendToOutgoingContext(ctx, Key, strconv.FormatInt(held.Token(), 10))
}

type clientStream struct {
	grpc.ClientStream
	held fence.Source
}

func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if why := context.Cause(s.held.Context()); err != nil && why != nil {
		return why
	}
	return FromError(err)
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
