package resolver

import (
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// program is the machine code of a module. All scripts are configurations of one JavaScript engine, and
// all merge rules of one other module, so many Modules share a program. It has no state that a merge
// can change.
type program struct {
	runtime  *Runtime
	prepared // code is nil after compilation
	// entry is the name of its file in the cache.
	entry string

	engine   wazero.Runtime
	compiled wazero.CompiledModule
	cache    wazero.CompilationCache // nil without a cache
	// machineCodeBytes is an estimate, because the engine does not report it.
	machineCodeBytes int64

	// hasWarned is set by warnIfUnguarded.
	hasWarned bool

	// users counts the Modules that hold the program. It is guarded by Runtime.mu.
	users int
}

// machineCodeFactor is the size of machine code relative to the rewritten module, for guests in Go and C.
const machineCodeFactor = 4

// acquireProgram returns the program of a module, and compiles it unless an open Module has it. It fails
// without compiling if the module cannot take config. The caller must release the program.
func (r *Runtime) acquireProgram(ctx context.Context, module, config []byte) (*program, error) {
	sha := sha256.Sum256(module)
	if p := r.shareProgram(sha); p != nil {
		if err := p.acceptsConfig(config, r.limits); err != nil {
			return nil, errors.Join(err, p.release(ctx))
		}
		return p, nil
	}

	inspected, err := inspect(module, r.limits)
	if err != nil {
		return nil, err
	}
	if err := inspected.acceptsConfig(config, r.limits); err != nil {
		return nil, err
	}
	select {
	case r.compiling <- struct{}{}:
	case <-ctx.Done():
		return nil, &Error{Code: CodeCanceled, Message: "waiting to compile", Err: context.Cause(ctx)}
	}
	defer func() { <-r.compiling }()
	if p := r.shareProgram(sha); p != nil {
		return p, nil // compiled during the wait
	}

	p := &program{runtime: r, prepared: inspected, machineCodeBytes: machineCodeFactor * int64(len(inspected.code)), users: 1}
	p.entry = entryName(p.code, r.limits.pages())
	wasCached := r.cache.has(p.entry)
	if wasCached || r.trial == nil {
		err = p.compile(ctx, r.cache)
	} else {
		err = p.compileOnTrial(ctx, module)
	}
	if err != nil {
		if freeErr := p.free(ctx); freeErr != nil {
			return nil, errors.Join(err, freeErr)
		}
		return nil, err
	}
	p.code = nil
	p.info.Warnings = slices.Clip(p.info.Warnings) // so that the users of Info can append to it
	r.mu.Lock()
	r.mu.programs[sha] = p
	r.mu.Unlock()
	if !wasCached {
		r.pruneCache()
	}
	return p, nil
}

// pruneCache evicts machine code that no open module uses, if the cache is too large.
func (r *Runtime) pruneCache() {
	if r.cache.dir == "" || !r.allowsEviction() {
		return
	}
	inUse := make(map[string]bool)
	r.mu.Lock()
	for _, p := range r.mu.programs {
		inUse[p.entry] = true
	}
	r.mu.Unlock()
	if err := r.cache.prune(inUse); err != nil {
		r.log.Warn("failed to evict machine code from the cache", "dir", r.cache.dir, "err", err)
	}
}

// shareProgram adds a user to the program of a module and returns it, or nil if there is none.
func (r *Runtime) shareProgram(sha [32]byte) *program {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.mu.programs[sha]
	if p != nil {
		p.users++
	}
	return p
}

// release removes a user, and frees the program if that was the last one.
func (p *program) release(ctx context.Context) error {
	r := p.runtime
	r.mu.Lock()
	p.users--
	unused := p.users == 0
	if unused {
		delete(r.mu.programs, p.info.SHA256)
	}
	r.mu.Unlock()
	if !unused {
		return nil
	}
	return p.free(ctx)
}

// free closes the engine. The program can then be compiled again.
func (p *program) free(ctx context.Context) error {
	var errs []error
	if p.compiled != nil {
		errs = append(errs, p.compiled.Close(ctx))
	}
	if p.engine != nil {
		errs = append(errs, p.engine.Close(ctx))
	}
	if p.cache != nil {
		errs = append(errs, p.cache.Close(ctx))
	}
	p.engine, p.compiled, p.cache = nil, nil, nil
	return errors.Join(errs...)
}

// compile compiles the code or loads it from the cache. Cache errors are only logged.
func (p *program) compile(ctx context.Context, cache codeCache) error {
	code := p.code
	if cache.dir == "" {
		return p.compileIn(ctx, code, "")
	}
	cacheErr := p.compileCached(ctx, code, cache, p.entry)
	if p.compiled == nil {
		// The cache may have caused the failure, so retry without it.
		p.warnIfUnguarded(cacheErr)
		if err := p.compileIn(ctx, code, ""); err != nil {
			return err
		}
	}
	if cacheErr != nil {
		p.runtime.log.Warn("failed to cache machine code", slog.String("dir", cache.dir), slog.Any("err", cacheErr))
	}
	return nil
}

// compileCached compiles with the cache. It sets p.compiled if compilation succeeded, even when it
// returns a cache error.
func (p *program) compileCached(ctx context.Context, code []byte, cache codeCache, entry string) error {
	s, err := cache.open(entry)
	if err != nil {
		return err
	}
	if err = p.compileIn(ctx, code, s.dir); err == nil {
		if name, _, _ := s.newFile(); name != "" { // save reports the error
			p.warnIfUnguarded(errCacheMiss)
		}
		err = cache.save(entry, s)
	} else {
		err = errors.Join(err, p.free(ctx), cache.drop(entry, s))
	}
	return errors.Join(err, s.remove())
}

// compileIn compiles the module in its own engine, so that data that an engine never frees, such as
// function types, is released with the program. dir is the engine's cache directory, or "".
func (p *program) compileIn(ctx context.Context, code []byte, dir string) (err error) {
	// The engine's decoder and compiler have panicked on some inputs. They must run on this
	// goroutine so that the panic can be recovered.
	defer func() {
		if v := recover(); v != nil {
			err = failf(CodeCompile, "the compiler panicked: %v", v)
		}
	}()
	config, err := engineConfig()
	if err != nil {
		return err
	}
	config = config.WithCoreFeatures(api.CoreFeaturesV2).
		WithMemoryLimitPages(p.runtime.limits.pages()).
		WithCloseOnContextDone(false). // yield checks the context more cheaply
		WithDebugInfoEnabled(false)
	if dir != "" {
		if p.cache, err = wazero.NewCompilationCacheWithDir(dir); err != nil {
			return &Error{Code: CodeInternal, Message: "compilation cache", Err: err}
		}
		config = config.WithCompilationCache(p.cache)
	}
	p.engine = wazero.NewRuntimeWithConfig(ctx, config)
	if err := installHost(ctx, p.engine, p.info.Imports); err != nil {
		return &Error{Code: CodeInternal, Message: "host functions", Err: err}
	}
	p.compiled, err = p.engine.CompileModule(ctx, code)
	if err != nil {
		p.compiled = nil
		return &Error{Code: CodeCompile, Err: errors.New(guestText([]byte(err.Error())))}
	}
	return nil
}
