package peer

import (
	"context"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// HandlerFunc adapts a function to the Handler interface.
type HandlerFunc func(ctx context.Context, from string, m wire.Message) (wire.Message, error)

// Handle implements Handler.
func (f HandlerFunc) Handle(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
	return f(ctx, from, m)
}

// Mux is a Handler that has one function for each kind of request. It must not change while it is in use.
type Mux map[wire.Kind]HandlerFunc

// RegisterFrom makes f the handler of requests of type T. f receives the id of the sender.
func RegisterFrom[T, R wire.Message](mux Mux, f func(ctx context.Context, from string, m T) (R, error)) {
	for _, k := range wire.Kinds() {
		if _, ok := k.Empty().(T); ok {
			mux[k] = func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
				return f(ctx, from, m.(T))
			}
		}
	}
}

// Register is like RegisterFrom, for a handler that does not need the sender.
func Register[T, R wire.Message](mux Mux, f func(ctx context.Context, m T) (R, error)) {
	RegisterFrom(mux, func(ctx context.Context, _ string, m T) (R, error) { return f(ctx, m) })
}

// RegisterLocal is like Register, for a handler that waits for nothing but its own disk.
func RegisterLocal[T, R wire.Message](mux Mux, f func(m T) (R, error)) {
	RegisterFrom(mux, func(_ context.Context, _ string, m T) (R, error) { return f(m) })
}

// Handle implements Handler. For a request without a handler it returns bad_request.
func (mux Mux) Handle(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
	if f := mux[m.Kind()]; f != nil {
		return f(ctx, from, m)
	}
	return nil, &problem.Error{Code: problem.BadRequest, Detail: "not a message that a node answers"}
}
