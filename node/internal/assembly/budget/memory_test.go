package budget

import (
	"testing"

	"dynamo/node/config"
)

func TestFitMemory(t *testing.T) {
	for _, c := range []struct{ memoryMiB, configuredMiB, wantMiB int64 }{
		{0, 256, 256},
		{4096, 256, 256},
		{512, 256, 128},
		{64, 256, 32},
		{512, 300, 300},
		{512, 8, 8},
	} {
		l := config.DefaultLimits()
		l.MaxInflightBytes = c.configuredMiB << 20
		if got := FitMemory(l, c.memoryMiB<<20).MaxInflightBytes; got != c.wantMiB<<20 {
			t.Errorf("%+v: got %d MiB", c, got>>20)
		}
	}
}
