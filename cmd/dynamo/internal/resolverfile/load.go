package resolverfile

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"dynamo/internal/usercache"
	"dynamo/node/services/resolvers"
	"dynamo/resolver"
)

// Loaded is a compiled module with its code, configuration and limits.
type Loaded struct {
	*resolver.Module
	Code   []byte
	Config []byte
	Limits resolver.Limits
}

// NewRuntime returns the runtime of a command. It keeps machine code for later commands, because compiling the
// JavaScript engine takes far longer than a merge.
func NewRuntime(logger *slog.Logger, limits resolver.Limits) (*resolver.Runtime, error) {
	return resolver.New(resolver.Options{Limits: limits, Logger: logger, Now: time.Now, CacheDir: usercache.Dir("resolvers")})
}

// With loads a resolver in any language as a node would, calls use, and closes it.
func With(ctx context.Context, logger *slog.Logger, file string, configuration []byte, limits resolver.Limits, use func(m Loaded) error) error {
	code, configuration, err := readResolver(file, configuration)
	if err != nil {
		return err
	}
	rt, err := NewRuntime(logger, limits)
	if err != nil {
		return err
	}
	m, err := rt.Load(ctx, code, configuration)
	if err == nil {
		err = use(Loaded{m, code, configuration, limits})
	}
	return errors.Join(WithScriptName(file, err), rt.Close(ctx))
}

// scriptName is the file name that nodes put in script errors, because they do not know the real
// one.
const scriptName = "merge.js"

// WithScriptName replaces the placeholder in err with the script's file name.
func WithScriptName(file string, err error) error {
	if err == nil || resolvers.MediaOf(file) != resolvers.MediaJavaScript {
		return err
	}
	return scriptError{err, filepath.Base(file)}
}

type scriptError struct {
	error
	file string
}

func (r scriptError) Error() string {
	return strings.ReplaceAll(r.error.Error(), scriptName+":", r.file+":")
}

func (r scriptError) Unwrap() error { return r.error }
