package host

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// Embedded reports whether this binary contains the simulator.
func Embedded() bool { return built != "" }

// maxSimulatorBytes limits the decompressed size of the embedded simulator.
const maxSimulatorBytes = 512 << 20

// Module returns the embedded simulator. If there is none, as after a plain "go build", it builds
// one from the source tree, stores it in the directory cache, and prints a notice to log.
func Module(ctx context.Context, cache string, log io.Writer) ([]byte, error) {
	if !Embedded() {
		return buildSimulator(ctx, cache, log)
	}
	z, err := gzip.NewReader(strings.NewReader(built))
	if err != nil {
		return nil, fmt.Errorf("decompress the embedded simulator: %w", err)
	}
	return io.ReadAll(io.LimitReader(z, maxSimulatorBytes))
}

func buildSimulator(ctx context.Context, cache string, log io.Writer) ([]byte, error) {
	const advice = "this binary was built without the simulator: build it with `make build`"
	_, self, _, ok := runtime.Caller(0)
	script := filepath.Join(filepath.Dir(self), "..", "..", "tools", "sim", "build.sh")
	if !ok || !filepath.IsAbs(self) {
		return nil, errors.New(advice)
	}
	if _, err := os.Stat(script); err != nil {
		return nil, errors.New(advice)
	}
	if cache == "" {
		dir, err := os.MkdirTemp("", "dynamo-simulator-")
		if err != nil {
			return nil, err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		cache = dir
	}
	id, err := executableHash()
	if err != nil {
		return nil, err
	}
	file := filepath.Join(cache, "simulator-"+id+".wasm")
	if b, err := os.ReadFile(file); err == nil {
		return b, nil
	}
	fmt.Fprintln(log, "building the simulator; this takes about a minute, once per binary")
	var out bytes.Buffer
	build := exec.CommandContext(ctx, "sh", script, file+".new")
	build.Stdout, build.Stderr = &out, &out
	if err := build.Run(); err != nil {
		return nil, fmt.Errorf("%s (%w: %s)", advice, err, bytes.TrimSpace(out.Bytes()))
	}
	if err := os.Rename(file+".new", file); err != nil {
		return nil, err
	}
	return os.ReadFile(file)
}

// executableHash returns a hash of this binary, which is the cache key of its simulator.
func executableHash() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)[:8]), nil
}
