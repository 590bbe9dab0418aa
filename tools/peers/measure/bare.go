package measure

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"

	"github.com/valyala/fasthttp"

	dynamo "dynamo/client"
)

// bareCommand is the argument that runs this program as the bare server.
const bareCommand = "serve-bare"

// bareStore is fasthttp backed by a map. It serves dynamo's paths to dynamo's client, and so measures the
// cost of HTTP alone.
type bareStore struct {
	cluster
	address string
}

func (s *bareStore) start(ctx context.Context, dir string) error {
	p, err := s.ports.take(1)
	if err != nil {
		return err
	}
	s.address = p[0]
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := s.run(dir, self, bareCommand, s.address); err != nil {
		return err
	}
	c, err := s.dial(ctx, 0)
	if err != nil {
		return err
	}
	return s.waitWritable(ctx, c)
}

func (s *bareStore) dial(context.Context, int) (conn, error) { return dialDynamo(s.address) }

// serveBare serves until it is killed.
func serveBare(address string) error {
	return errors.Join(errors.New("the bare server ended"), fasthttp.ListenAndServe(address, bareHandler()))
}

// bareHandler serves GET and PUT of any path.
func bareHandler() fasthttp.RequestHandler {
	var values sync.Map // of path to []byte
	return func(r *fasthttp.RequestCtx) {
		r.Response.Header.Set(dynamo.HeaderNode, "bare") // the client refuses a success that names no node
		switch {
		case r.IsPut():
			values.Store(string(r.Path()), bytes.Clone(r.PostBody()))
			r.SetStatusCode(fasthttp.StatusNoContent)
		case r.IsGet():
			value, ok := values.Load(string(r.Path()))
			if !ok {
				r.SetStatusCode(fasthttp.StatusNotFound)
				return
			}
			r.SetBody(value.([]byte))
		default:
			r.SetStatusCode(fasthttp.StatusMethodNotAllowed)
		}
	}
}
