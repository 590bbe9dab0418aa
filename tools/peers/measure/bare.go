package measure

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"

	"github.com/valyala/fasthttp"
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

// serveBare serves GET and PUT of any path until it is killed.
func serveBare(address string) error {
	var values sync.Map // of path to []byte
	err := fasthttp.ListenAndServe(address, func(r *fasthttp.RequestCtx) {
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
	})
	return errors.Join(errors.New("the bare server ended"), err)
}
