package daemon

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/safefs"
)

// checkSecrets reads the tokens, credentials and keys that the configuration names, for -check. It returns what would stop the start of
// rootd, and prints the other faults as warnings.
func (c *Config) checkSecrets(isMember bool, warnings io.Writer) error {
	var fatal []error
	report := func(err error, stopsStart bool) {
		switch {
		case err == nil:
		case stopsStart:
			fatal = append(fatal, err)
		default:
			fmt.Fprintln(warnings, "warning:", err)
		}
	}
	_, err := c.Join.ReadToken()
	report(err, !isMember)

	restores := !isMember && c.Restore.From != ""
	if restores {
		report(checkReadable("restore.key_file", c.Restore.KeyFile), c.Restore.PassphraseFile == "")
		report(checkReadable("restore.passphrase_file", c.Restore.PassphraseFile), true)
	}
	if err := new(agent.S3Options).ReadCredentials(c.Backup.S3Credentials); err != nil {
		isUsed := c.Backup.Store != "" || restores && strings.HasPrefix(c.Restore.From, s3Scheme)
		report(fmt.Errorf("backup.s3_credentials: %w", err), isUsed)
	}
	if c.Console.Certificate != "" {
		if _, _, err := consoleTLS(&c.Console, c.DataDir); err != nil {
			report(fmt.Errorf("console.certificate: %w", err), false) // rootd starts without the console
		}
	}
	return errors.Join(fatal...)
}

func checkReadable(setting, path string) error {
	if path == "" {
		return nil
	}
	if _, err := safefs.ReadFile(path); err != nil {
		return fmt.Errorf("%s: %w", setting, err)
	}
	return nil
}
