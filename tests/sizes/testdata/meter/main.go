// Command meter adds up changes of a number in Protocol Buffers.
package main

import (
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"dynamo/resolver/guest/merge3"
)

var _ = merge3.Bytes(func(base, older, newer []byte) ([]byte, error) {
	var v [3]wrapperspb.Int32Value
	for i, encoded := range [][]byte{base, older, newer} {
		if encoded == nil {
			continue
		}
		if err := protojson.Unmarshal(encoded, &v[i]); err != nil {
			return nil, err
		}
	}
	return protojson.Marshal(wrapperspb.Int32(v[1].Value + v[2].Value - v[0].Value))
})

func main() {}
