package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

const defaultProfile = "default"

// profileCredentials returns the credentials of the AWS profile. It returns nil if AWS_PROFILE is not set
// and the default profile names no credentials. A profile that fails is an error, as in the AWS SDKs:
// the next source would be another identity.
func profileCredentials(ctx context.Context, transport *http.Transport) (*credentials.Credentials, error) {
	name, label := os.Getenv("AWS_PROFILE"), "the default AWS profile"
	if name != "" {
		label = "AWS_PROFILE " + name
	}
	settings, err := loadProfile(cmp.Or(name, defaultProfile))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", label, err)
	}
	has := func(prefix string) bool {
		for key, value := range settings {
			if strings.HasPrefix(key, prefix) && value != "" {
				return true
			}
		}
		return false
	}
	var source *credentials.Credentials
	switch {
	case has("aws_access_key_id"), has("aws_secret_access_key"), has("sso_"):
		source = credentials.NewFileAWSCredentials("", "")
	case has("credential_process"):
		source = credentials.New(&processProvider{command: settings["credential_process"]})
	case has("role_arn"), has("login_session"):
		return nil, fmt.Errorf(`%s: role_arn and login_session are not supported; set the variables that "aws configure export-credentials --format env" prints`, label)
	case name != "":
		return nil, fmt.Errorf("%s: it does not exist, or has no keys, sso_role_name or credential_process", label)
	default:
		return nil, nil
	}
	v, err := source.GetWithContext(&credentials.CredContext{Context: ctx, Client: &http.Client{Transport: transport}})
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", label, err)
	case v.AccessKeyID == "":
		return nil, fmt.Errorf("%s: it has no keys, sso_role_name or credential_process", label)
	case v.Expiration.IsZero(): // the provider would load them again for each request
		return credentials.NewStaticV4(v.AccessKeyID, v.SecretAccessKey, v.SessionToken), nil
	}
	return source, nil
}

// loadProfile returns the settings of a profile. Those of the credentials file take precedence.
func loadProfile(name string) (map[string]string, error) {
	configSections := []string{"profile " + name}
	if name == defaultProfile {
		configSections = append(configSections, name)
	}
	settings := make(map[string]string)
	for _, file := range []struct {
		variable, name string
		// sections are the names that the profile can have in the file, by preference.
		sections []string
	}{
		{"AWS_CONFIG_FILE", "config", configSections},
		{"AWS_SHARED_CREDENTIALS_FILE", "credentials", []string{name}},
	} {
		path := os.Getenv(file.variable)
		if home, err := os.UserHomeDir(); path == "" && err == nil {
			path = filepath.Join(home, ".aws", file.name)
		}
		found, err := loadSection(path, file.sections)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		maps.Copy(settings, found)
	}
	return settings, nil
}

// loadSection returns the first of the named sections that a file has, or nil.
func loadSection(path string, names []string) (map[string]string, error) {
	if _, err := os.Stat(path); err != nil {
		return nil, nil //nolint:nilerr // the file is absent, or in a home directory that is not this user's
	}
	file, err := ini.LoadSources(ini.LoadOptions{PreserveSurroundedQuote: true, SpaceBeforeInlineComment: true, AllowNestedValues: true}, path)
	if _, unreadable := errors.AsType[*os.PathError](err); unreadable {
		return nil, err
	}
	if err != nil {
		return nil, errors.New("it is not a valid INI file") // the parser's error quotes the line, which may be a secret
	}
	for _, name := range names {
		if section, err := file.GetSection(name); err == nil {
			return section.KeysHash(), nil
		}
	}
	return nil, nil
}
