package resolver

import (
	"context"
	"fmt"
	"os"
	"testing"
)

// TestMain also serves as the child process for trial compilations.
func TestMain(m *testing.M) {
	if len(os.Args) >= 2 && os.Args[1] == "trial" {
		if err := TrialMain(context.Background(), childInput(), os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	m.Run()
}
