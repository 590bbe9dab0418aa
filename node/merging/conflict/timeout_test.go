package conflict

import (
	"errors"
	"os"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// A valid value or operation must not be refused because its node has paused.
func TestTimeoutIsNoRefusal(t *testing.T) {
	module, err := os.ReadFile("../../../plugins/wasm/cart.wasm")
	assert.OK(t, err)
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Nanosecond
	f := newFixtureOf(t, module, limits)
	p, key := f.policy(config.PolicyResolver), []byte("k")
	cart := causal.Value{Bytes: []byte(apples)}

	_, updateErr := f.Update(t.Context(), p, key, cart, causal.Value{Bytes: []byte(`{"add":{"tea":1}}`)}, "ann/1")
	for name, err := range map[string]error{"Update": updateErr, "CheckValue": f.CheckValue(t.Context(), p, key, cart)} {
		if failure, ok := errors.AsType[*Failure](err); !ok || !failure.Transient() {
			t.Errorf("%s: got %v, want a transient failure", name, err)
		}
	}
}
