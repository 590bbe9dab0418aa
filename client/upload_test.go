package client

import (
	"net/http"
	"testing"

	"dynamo/node/schema"
)

func TestInvalidUploadIsNotSent(t *testing.T) {
	c := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the upload was sent") })
	text := []byte("x")
	for _, u := range []Upload{
		{},
		{Rules: text, Script: text},
		{Builtin: "cart", Module: text},
		{Builtin: "cart", Samples: [][]byte{text}},
		{Module: text, Operations: []schema.SampleOperation{{ContentType: "a\r\nb"}}},
	} {
		if _, err := c.UploadResolver(t.Context(), "ks", u); outcome(err) != "failed" {
			t.Errorf("%+v: got %v", u, err)
		}
	}
}
