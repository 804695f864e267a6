// Package shardgrpc routes gRPC calls to the primaries of a shard group. Clients use a [Conn], and
// servers install the interceptors. It is separate from package shard so that applications without
// gRPC do not link it.
package shardgrpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/strata-coord/strata/coord/lock/fence"
	"github.com/strata-coord/strata/coord/lock/fence/fencegrpc"
	"github.com/strata-coord/strata/coord/shard"
	"github.com/strata-coord/strata/internal/recipe/sharding"
)

// TokenKey is the metadata key under which a [Conn] sends the primary's fencing token. It is
// separate from fencegrpc.Key, so that a call can also carry the token of a lock.
const TokenKey = "strata-shard-token"

// RejectedTrailer marks a call that failed with Unavailable and was not executed. It repeats the
// call's tokens. Unlike a status, a trailer is not passed on by a handler that returns the
// error of another call.
const RejectedTrailer = "strata-shard-rejected"

// KeyFunc returns the key of a call. It returns sharded == false for calls that belong to no shard,
// such as health checks. For streams, req is nil, so the key must come from the metadata.
type KeyFunc func(ctx context.Context, fullMethod string, req any) (key string, sharded bool)

// UnaryServerInterceptor returns an interceptor that runs each sharded call under
// [shard.Instance.Admit]. Calls that are not admitted fail with Unavailable, and those with a
// malformed token with InvalidArgument.
func UnaryServerInterceptor(instance *shard.Instance, key KeyFunc) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		k, sharded := key(ctx, info.FullMethod, req)
		if !sharded {
			return handle(ctx, req)
		}
		ctx, done, err := admit(ctx, instance, k)
		if err != nil {
			return nil, err
		}
		defer done()
		return handle(ctx, req)
	}
}

// StreamServerInterceptor is the streaming equivalent of [UnaryServerInterceptor]. The whole stream
// counts as one request, and its handler must return when the stream's context is done.
func StreamServerInterceptor(instance *shard.Instance, key KeyFunc) grpc.StreamServerInterceptor {
	return func(
		srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
	) error {
		k, sharded := key(ss.Context(), info.FullMethod, nil)
		if !sharded {
			return handle(srv, ss)
		}
		ctx, done, err := admit(ss.Context(), instance, k)
		if err != nil {
			return err
		}
		defer done()
		return handle(srv, &stream{ss, ctx})
	}
}

// admit calls Admit with the token in the call's metadata, and converts errors to statuses.
func admit(
	ctx context.Context, instance *shard.Instance, key string,
) (admitted context.Context, done func(), err error) {
	tokens := sharding.Tokens{
		Route:   metadata.ValueFromIncomingContext(ctx, TokenKey),
		Fencing: metadata.ValueFromIncomingContext(ctx, fencegrpc.Key),
	}
	rejection, err := tokens.Admit(func(token int64) (err error) {
		admitted, done, err = instance.Admit(ctx, key, token)
		return err
	})
	switch {
	case errors.Is(err, fence.ErrNoToken):
		return nil, nil, status.Errorf(codes.InvalidArgument,
			"metadata %s and %s must each be one positive integer", TokenKey, fencegrpc.Key)
	case err != nil:
		// Ignore a failure to set the trailer. The only effect is that the client does not retry.
		_ = grpc.SetTrailer(ctx, metadata.MD{RejectedTrailer: rejection})
		return nil, nil, status.Error(codes.Unavailable, err.Error())
	}
	return admitted, done, nil
}

// stream is a grpc.ServerStream with the context of an admitted request.
type stream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *stream) Context() context.Context { return s.ctx }

// RecvMsg does not deliver messages after the shard has moved.
func (s *stream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil && s.ctx.Err() != nil {
		return status.Error(codes.Unavailable, context.Cause(s.ctx).Error())
	}
	return err
}
