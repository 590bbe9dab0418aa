package background

import (
	"fmt"
	"log/slog"
)

// Log is pebble's logger.
type Log struct {
	To *slog.Logger
	// Fatal is called for fatal errors. Its result is ignored.
	Fatal func(error) error
}

// Infof implements pebble.Logger.
func (l *Log) Infof(format string, args ...any) { l.To.Debug(fmt.Sprintf(format, args...)) }

// Errorf implements pebble.Logger.
func (l *Log) Errorf(format string, args ...any) { l.To.Error(fmt.Sprintf(format, args...)) }

// Fatalf reports the failure and blocks forever. If it returned, pebble would continue with a broken
// manifest. A panic would leave pebble's locks held, and exiting is up to the owner of the store.
func (l *Log) Fatalf(format string, args ...any) {
	l.Fatal(fmt.Errorf("pebble: "+format, args...)) //nolint:errcheck // later operations return it
	select {}
}
