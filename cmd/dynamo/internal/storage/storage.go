// Package storage keeps immutable files in a directory or an S3 bucket.
package storage

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// File is an entry of a listing.
type File struct {
	Name string
	Size int64
}

// Storage holds the immutable files of a backup. File names are relative paths with slashes. It is
// safe for concurrent use.
type Storage interface {
	// Put stores a file durably. The file appears completely or not at all.
	Put(ctx context.Context, name string, data []byte) error
	// Read returns exactly size bytes, starting at offset. The error wraps fs.ErrNotExist if the
	// file does not exist.
	Read(ctx context.Context, name string, offset, size int64) ([]byte, error)
	// List returns all files below a directory, which need not exist.
	List(ctx context.Context, dir string) ([]File, error)
	// Delete removes a file, which need not exist.
	Delete(ctx context.Context, name string) error
}

// S3Options configure the access to a bucket. All other settings come from the AWS variables of the
// environment.
type S3Options struct {
	// Endpoint is the URL of the server. If it is empty, the variables name it, or else it is Amazon's.
	Endpoint string
	// RetryFor is how long a call is retried after its first failure.
	RetryFor time.Duration
}

// IsURL reports whether a location is meant as a URL, and not as a directory.
func IsURL(location string) bool {
	return strings.Contains(location, "://") || strings.HasPrefix(strings.ToLower(location), "s3:")
}

// Open returns the storage at a path or at s3://BUCKET/PREFIX. It does not access it yet.
func Open(ctx context.Context, location string, o S3Options) (Storage, error) {
	switch scheme, rest, isURL := strings.Cut(location, "://"); {
	case isURL && strings.EqualFold(scheme, "s3"):
		return openS3(ctx, rest, o)
	case IsURL(location), location == "":
		return nil, fmt.Errorf("%q is neither a directory nor s3://BUCKET/PREFIX", location)
	case o.Endpoint != "":
		return nil, fmt.Errorf("--s3-endpoint needs s3://BUCKET/PREFIX, and %q is a directory", location)
	}
	return Dir(location), nil
}
