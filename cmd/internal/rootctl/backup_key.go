package rootctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

func newBackupConfirmKey(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "confirm-key [FILE|-]",
		Short: "Prove to the cluster that you have its recovery key",
		Long: "confirm-key checks that your copy of the recovery key opens the backups, and ends the reminder in rootctl status. " +
			"Use the copy that you would use after a disaster. The file in the data directory does not count, because it is lost with the server.\n\n" +
			"Without FILE, it asks you to paste the line that begins with AGE-SECRET-KEY, or reads standard input. " +
			"Only the public half is sent to the cluster.",
		Example: "  rootctl backup confirm-key\n  ssh fra1 sudo rootctl backup confirm-key < recovery.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			file := "-"
			if len(args) > 0 {
				file = args[0]
			}
			s, err := e.confirmKey(cmd.Context(), file)
			return e.print(s, err, func() {
				e.printf("This key decrypts the backups. The cluster has recorded that you have it.\n")
				e.printBackupNotes(s)
			})
		},
	}
}

// confirmKey confirms each key in a file that opens the backups. It fails if none does.
func (e *env) confirmKey(ctx context.Context, file string) (status *admin.BackupStatus, err error) {
	key, err := e.readKeyFromOutside(file)
	if err != nil {
		return nil, err
	}
	recipients, err := backup.RecipientsOf(file, key)
	if err != nil {
		return nil, err
	}
	for _, recipient := range recipients {
		var confirmed *admin.BackupStatus
		confirmed, err = e.rootd().ConfirmRecoveryKey(ctx, admin.RecoveryKey{Recipient: recipient})
		if err == nil {
			status = confirmed
		}
	}
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Status == http.StatusNotFound {
		return nil, &userError{what: "this server does not support confirm-key", hint: "upgrade it: rootctl upgrade"}
	}
	if status == nil {
		return nil, err
	}
	return status, nil
}

const maxKeyFile = 1 << 20

func (e *env) readKeyFromOutside(file string) (snapshot.Key, error) {
	if e.isKeyOfMember(file) {
		return snapshot.Key{}, &userError{
			what: "this is the key in the data directory, which is lost with the server",
			hint: "copy it to a safe place first, and check that copy: rootctl backup confirm-key asks you to paste it",
		}
	}
	if file != "-" {
		return readArchiveKey(file)
	}
	text, err := e.readPastedKey()
	if err != nil {
		return snapshot.Key{}, fmt.Errorf("read the key: %w", err)
	}
	key, err := snapshot.ParseKey(text)
	if err != nil {
		return key, badKeyFile("standard input", err)
	}
	return key, nil
}

func (e *env) readPastedKey() (string, error) {
	if e.terminal() {
		return e.readHidden("recovery key (the line AGE-SECRET-KEY-...): ")
	}
	text, err := io.ReadAll(io.LimitReader(e.stdin, maxKeyFile))
	return string(text), err
}

// isKeyOfMember reports whether a file, or standard input for "-", is a file of the data directory, under any name.
func (e *env) isKeyOfMember(file string) bool {
	shown, err := safefs.Stat(file)
	if stdin, isFile := e.stdin.(*os.File); isFile && file == "-" {
		shown, err = stdin.Stat()
	}
	if err != nil {
		return false
	}
	for _, name := range []string{datadir.FileRecoveryKey, filepath.Base(file)} {
		if own, err := safefs.Lstat(filepath.Join(e.dataDir, name)); err == nil && os.SameFile(own, shown) {
			return true
		}
	}
	return false
}
