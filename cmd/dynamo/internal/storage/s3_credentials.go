package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// metadataTimeout bounds a request to the instance metadata service. Outside a cloud its address
// does not answer, and the user waits this long for the error about missing credentials.
const metadataTimeout = 2 * time.Second

// findCredentials returns the first source of credentials that is configured, in the order of the
// AWS SDKs. Temporary credentials are renewed before they expire.
//
// It does not use credentials.Chain, which hides the errors of its providers and falls back to the
// next identity, and finally to anonymous requests.
func findCredentials(ctx context.Context, transport *http.Transport) (*credentials.Credentials, error) {
	env := &credentials.EnvAWS{}
	switch v, _ := env.Retrieve(); {
	case v.AccessKeyID != "" && v.SecretAccessKey != "":
		return credentials.New(env), nil
	case v.AccessKeyID != "" || v.SecretAccessKey != "":
		return nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}

	if os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" {
		sts := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
		return named("web identity", &credentials.IAM{Endpoint: sts, Region: configuredRegion()}), nil
	}

	profile, err := profileCredentials(ctx, transport)
	if profile != nil || err != nil {
		return profile, err
	}

	direct := transport.Clone()
	direct.Proxy = nil // the remaining sources are on this machine
	if cmp.Or(os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) != "" {
		return named("container", &credentials.IAM{Client: &http.Client{Transport: direct}}), nil
	}

	instanceErr := errors.New("AWS_EC2_METADATA_DISABLED is set")
	if !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		instance := named("instance", &credentials.IAM{
			Endpoint: strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/"),
			Client:   &http.Client{Transport: direct, Timeout: metadataTimeout},
		})
		if _, instanceErr = instance.GetWithContext(&credentials.CredContext{Context: ctx}); instanceErr == nil {
			return instance, nil
		}
	}
	return nil, fmt.Errorf("found no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE (default profile: none; instance role: %v)", instanceErr)
}

// namedProvider names its source in errors, which would otherwise look like those of the S3 server.
type namedProvider struct {
	credentials.Provider
	source string
}

func named(source string, p credentials.Provider) *credentials.Credentials {
	return credentials.New(namedProvider{p, source})
}

func (p namedProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.Provider.RetrieveWithCredContext(cc)
	if err != nil {
		return v, fmt.Errorf("get %s credentials: %w", p.source, err)
	}
	return v, nil
}
