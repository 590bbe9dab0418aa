//go:build !linux || !(amd64 || arm64)

package memory

// On other platforms, Linear uses the Go heap.
func reserve(uint64) []byte { return nil }

func release([]byte) {}

func discard([]byte) error { return errNoPageTracking }

// CheckPageTracking returns nil, because page tracking is not expected to work on this platform.
func CheckPageTracking() error { return nil }

// image is implemented only on Linux.
type image struct{ bytes []byte }

func newImage([]run, int) (*image, error) { return nil, errNoPageTracking }

func (*image) mapOver([]byte) error { return errNoPageTracking }

func (*image) close() error { return nil }

// pagemap is implemented only on Linux.
type pagemap struct{}

func openPagemap() (*pagemap, error) { return nil, errNoPageTracking }

func (*pagemap) close() error { return nil }

func (*pagemap) written([]byte, func(from, to int)) error { return errNoPageTracking }
