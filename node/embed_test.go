package node

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"testing"

	"dynamo/node/config"
)

func TestEveryOptionReachesTheAssembly(t *testing.T) {
	o := Options{
		Cluster:        &config.Cluster{Name: "c"},
		ID:             "n1",
		Logger:         slog.New(slog.DiscardHandler),
		Fatal:          func(error) {},
		Builtins:       func(string) ([]byte, bool) { return nil, false },
		JavaScript:     func() ([]byte, error) { return nil, errors.ErrUnsupported },
		CompileCommand: []string{"compile"},
	}
	passed := reflect.ValueOf(o.forAssembly())
	for field, want := range reflect.ValueOf(o).Fields() {
		if want.IsZero() {
			t.Errorf("set %s in this test", field.Name)
		}
		// Functions cannot be compared, but print as their address.
		if got := passed.FieldByName(field.Name); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s is %v, want %v", field.Name, got, want)
		}
	}
}

func TestOpenFailsWithoutCluster(t *testing.T) {
	if n, err := Open(t.Context(), Options{}); n != nil || err == nil {
		t.Errorf("Open returned %v, %v, want only an error", n, err)
	}
}
