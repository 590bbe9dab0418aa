package classify

import (
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// While storage format 9 is being activated, only one of two attempts may have a hash of its attributes.
func TestRetryWithAndWithoutAttributesHash(t *testing.T) {
	put := func(hash uint64) *Change {
		w := kv.Write{Value: causal.Value{Bytes: []byte("6")}, IfUnchanged: true, AttributesHash: hash}
		return &Change{Write: w, Class: Class{Keyed: true}}
	}
	for _, c := range []struct {
		first, second uint64
		isRetry       bool
	}{{0, 0, true}, {0, 1, true}, {1, 0, true}, {1, 1, true}, {1, 2, false}} {
		receipt := put(c.first).NewReceipt()
		_, found, err := put(c.second).FindReceipt(ReceiptsByID{receipt.ID: receipt})
		if isRetry := found && err == nil; isRetry != c.isRetry {
			t.Errorf("%+v: got %v, %v", c, found, err)
		}
	}
}
