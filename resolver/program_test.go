package resolver

import (
	"sync"
	"testing"

	"dynamo/internal/assert"
)

func countPrograms(r *Runtime) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.mu.programs)
}

func TestConfigurationsShareOneProgram(t *testing.T) {
	r := newRuntime(t, testLimits())
	module := configurableModule().Encode()
	configs := []string{"abcd", "efgh", "ijkl", "abcd"}
	modules := make([]*Module, len(configs))
	errs := make([]error, len(configs))
	var wg sync.WaitGroup
	for i, config := range configs {
		wg.Go(func() { modules[i], errs[i] = r.Load(t.Context(), module, []byte(config)) })
	}
	wg.Wait()
	for i, m := range modules {
		assert.OK(t, errs[i])
		if m.program != modules[0].program {
			t.Errorf("configuration %d has its own machine code", i)
		}
	}

	// Neither a failed load nor closing some modules may take the code from the others.
	if _, err := r.Load(t.Context(), module, make([]byte, 4)); CodeOf(err) != CodeConfig {
		t.Errorf("invalid configuration: got %v, want %s", err, CodeConfig)
	}
	if _, err := r.Load(t.Context(), module, make([]byte, r.limits.ModuleBytes+1)); CodeOf(err) != CodeTooLarge {
		t.Errorf("oversized configuration: got %v, want %s", err, CodeTooLarge)
	}
	for closed, m := range modules {
		for i := closed; i < len(modules); i++ {
			r.pool.drop(modules[i]) // the merge needs a new instance
			resp, _, err := modules[i].Merge(t.Context(), twoSiblings(), 100)
			if err != nil || string(resp.Payload) != configs[i] {
				t.Errorf("module %d after closing %d: got %q, %v; want %q", i, closed, resp.Payload, err, configs[i])
			}
		}
		assert.OK(t, m.Close(t.Context()))
		assert.OK(t, m.Close(t.Context())) // must not release the program twice
	}
	if n := countPrograms(r); n != 0 {
		t.Errorf("%d programs are left after the last module was closed", n)
	}
}
