package agent

import (
	"errors"
	"fmt"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/input"
)

// credentials returns the credentials in the options, or else those of the environment and the machine.
func (o *S3Options) credentials() *credentials.Credentials {
	if o.AccessKey != "" {
		return credentials.NewStaticV4(o.AccessKey, o.SecretKey, o.SessionToken)
	}
	return credentials.NewChainCredentials([]credentials.Provider{
		&credentials.EnvAWS{}, &credentials.EnvMinio{}, &credentials.FileAWSCredentials{}, &credentials.IAM{},
	})
}

// ReadCredentials takes the credentials from a file. Without a name it does nothing.
func (o *S3Options) ReadCredentials(file string) error {
	if file == "" {
		return nil
	}
	b, err := datadir.ReadSecret(file)
	if err != nil {
		return err
	}
	if err := o.SetCredentials(b); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

var errCredentials = errors.New("want two lines: the access key and the secret key, and a third if there is a session token; " +
	"or one profile as in ~/.aws/credentials")

// SetCredentials takes the credentials from the text of a file. That has the access key, the secret key and an optional session token:
// one on each line, or with the names that the AWS CLI writes. Errors do not quote the file.
func (o *S3Options) SetCredentials(file []byte) error {
	text, err := input.Text(file)
	if err != nil {
		return fmt.Errorf("%w: %s", err, input.Hint)
	}
	var unnamed []string
	named := map[string]string{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		name, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		name = strings.ToLower(strings.TrimSpace(name))
		switch {
		case line == "":
		case !strings.HasPrefix(name, "aws_"):
			unnamed = append(unnamed, line)
		case named[name] != "":
			return errors.New("it has several profiles: copy one of them into a file of its own")
		default:
			named[name] = strings.Trim(value, " \t\"'")
		}
	}
	var keys [3]string
	switch {
	case len(named) > 0: // other lines are comments, settings and the name of the profile
		keys = [3]string{named["aws_access_key_id"], named["aws_secret_access_key"], named["aws_session_token"]}
	case len(unnamed) <= len(keys):
		copy(keys[:], unnamed)
	}
	if keys[0] == "" || keys[1] == "" {
		return errCredentials
	}
	o.AccessKey, o.SecretKey, o.SessionToken = keys[0], keys[1], keys[2]
	return nil
}

// ParseCredentials is [S3Options.SetCredentials] for credentials without a session token.
func ParseCredentials(b []byte) (access, secret string, err error) {
	var o S3Options
	if err := o.SetCredentials(b); err != nil {
		return "", "", err
	}
	if o.SessionToken != "" {
		return "", "", errors.New("want two lines: the access key and the secret key")
	}
	return o.AccessKey, o.SecretKey, nil
}
