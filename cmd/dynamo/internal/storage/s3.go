package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// transferTimeout ends the upload or download of one file on a connection that has stalled.
const transferTimeout = 15 * time.Minute

// bucket is a Storage in an S3 bucket. It uses only single-part PUT, ranged GET, LIST and DELETE,
// which all S3 servers support.
type bucket struct {
	client       *minio.Client
	name, prefix string
}

// openS3 returns the Storage at BUCKET/PREFIX. It takes credentials only from the environment, and
// never asks an instance metadata service.
func openS3(location, endpoint string, getenv func(string) string) (Storage, error) {
	name, prefix, _ := strings.Cut(location, "/")
	if name == "" {
		return nil, errors.New("the bucket is missing: use s3://BUCKET/PREFIX")
	}
	id, secret := getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY")
	if id == "" || secret == "" {
		return nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set for S3")
	}
	u, err := url.Parse(cmp.Or(endpoint, getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("the S3 endpoint must be http://HOST[:PORT] or https://HOST[:PORT]")
	}
	client, err := minio.New(u.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(id, secret, getenv("AWS_SESSION_TOKEN")),
		Secure: u.Scheme == "https",
		Region: cmp.Or(getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"), "us-east-1"),
	})
	if err != nil {
		return nil, fmt.Errorf("S3 endpoint: %w", err)
	}
	return &bucket{client, name, strings.Trim(prefix, "/")}, nil
}

func (b *bucket) key(name string) string { return path.Join(b.prefix, name) }

// describe adds the bucket and endpoint to an error message. It does not wrap err, because the CLI
// would mistake a dial error for a failure to reach the cluster.
func (b *bucket) describe(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("S3 bucket %s at %s: %v", b.name, b.client.EndpointURL().Host, err)
}

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	// Content-MD5 protects the upload. Some servers reject chunked signatures and checksum trailers.
	o := minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, DisableContentSha256: true}
	_, err := b.client.PutObject(ctx, b.name, b.key(name), bytes.NewReader(data), int64(len(data)), o)
	return b.describe(err)
}

func (b *bucket) Read(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	if size == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+size-1); err != nil {
		return nil, err
	}
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.key(name), o)
	if err != nil {
		return nil, b.describe(err)
	}
	defer body.Close()
	data := make([]byte, size)
	_, err = io.ReadFull(body, data)
	return data, b.describe(err)
}

func (b *bucket) List(ctx context.Context, dir string) (files []File, err error) {
	prefix := b.key(dir) + "/"
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, b.describe(o.Err)
		}
		if name, ok := strings.CutPrefix(o.Key, prefix); ok && !strings.HasSuffix(o.Key, "/") {
			files = append(files, File{dir + "/" + name, o.Size})
		}
	}
	return files, ctx.Err() // a cancelled listing ends without an error
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.describe(b.client.RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{}))
}
