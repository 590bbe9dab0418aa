package measure

import (
	"net"
	"sync"
	"testing"

	"github.com/valyala/fasthttp"
)

func TestClientAcceptsTheBareServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() { _ = fasthttp.Serve(listener, bareHandler()) }) // ends with the listener

	c, err := dialDynamo(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := c.put(t.Context(), entry{key: "k", value: []byte("v")}); err != nil {
		t.Error(err)
	}
	if err := c.get(t.Context(), "k"); err != nil {
		t.Error(err)
	}
}
