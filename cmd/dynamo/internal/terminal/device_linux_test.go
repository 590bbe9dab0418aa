package terminal

import (
	"os"
	"testing"
)

func TestOtherDevicesAreNotTerminals(t *testing.T) {
	for name, want := range map[string]bool{"null": false, "zero": false, "ptmx": true} {
		t.Run(name, func(t *testing.T) {
			f, err := os.OpenFile("/dev/"+name, os.O_WRONLY, 0)
			if err != nil {
				t.Skip(err)
			}
			defer f.Close()
			if got := Is(f); got != want {
				t.Errorf("got %t, want %t", got, want)
			}
		})
	}
}
