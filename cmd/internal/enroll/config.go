package enroll

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
)

// JoinConfig is the section [join] of the configuration.
type JoinConfig struct {
	Token      string `key:"token" help:"Token of rootctl token create. rootd joins that cluster, and tries until it succeeds."`
	TokenFile  string `key:"token_file" help:"File with that token, in place of join.token."`
	ReturnFile string `key:"return_file" help:"File that rootd writes, on another volume. With it, a server survives a lost data directory."`
}

// RestoreConfig is the section [restore].
type RestoreConfig struct {
	From           string `key:"from" help:"A full backup, a store, or HOST:PORT of the second cluster. A bucket uses backup.s3_*."`
	KeyFile        string `key:"key_file" help:"File with the recovery key."`
	PassphraseFile string `key:"passphrase_file" help:"File with the passphrase of a backup, in place of the key."`
	At             string `key:"at" help:"The moment to restore. Empty: the latest."`
	Cluster        string `key:"cluster" help:"Name of the cluster, if the store has several."`
	History        string `key:"history" help:"Name of the history, if the backup has several and none has replaced the others."`
}

// ListProblems returns what an operator should remove once the data directory holds a member.
func (c *RestoreConfig) ListProblems() (all []problem.Problem) {
	if c.From != "" {
		all = append(all, problem.RestoreSettingsLeft.New("restore.from",
			"restore.from is still set: it has done its work, so remove it"))
	}
	for _, file := range []string{c.KeyFile, c.PassphraseFile} {
		if exists(file) {
			all = append(all, problem.RestoreSettingsLeft.New(file,
				file+" opens the backups to an intruder, and only a restore needs it: move it off this server"))
		}
	}
	return all
}

var joinToken = regexp.MustCompile(`rootd-join-(cluster-)?\d+\.[\w-]{20}`)

// HasToken reports whether a text holds a join token, even a damaged one.
func HasToken(text string) bool { return joinToken.MatchString(text) }

// HasSecret reports whether a text holds a join token or a recovery key.
func HasSecret(text string) bool { return HasToken(text) || strings.Contains(text, "AGE-SECRET-KEY-") }

// ReadToken returns the text of the join token, or "" if none is set.
func (c *JoinConfig) ReadToken() (string, error) {
	if c.TokenFile != "" {
		text, err := readToken(c.TokenFile)
		if err != nil {
			const hint = "save the output of rootctl token create in that file"
			return "", &cluster.Hinted{Err: fmt.Errorf("join.token_file: %w", err), Text: hint}
		}
		return text, nil
	}
	if c.Token == "" {
		return "", nil
	}
	text, err := tokenIn(c.Token)
	if err != nil {
		const hint = "copy the whole token from the output of rootctl token create; for a file, set join.token_file (ROOTD_JOIN_TOKEN_FILE)"
		return "", &cluster.Hinted{Err: fmt.Errorf("join.token: %w", err), Text: hint}
	}
	return text, nil
}

func readToken(file string) (string, error) {
	b, err := safefs.ReadFile(file)
	if err != nil {
		return "", err
	}
	text, err := input.Text(b)
	if err == nil {
		text, err = tokenIn(text)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	return text, nil
}

// tokenIn returns the token in a text. People also copy the command in front of it.
func tokenIn(text string) (string, error) {
	if _, after, found := strings.Cut(text, "rootctl join "); found {
		text = after
	}
	token, err := join.ParseToken(text)
	if err != nil {
		return "", err
	}
	return token.Text(), nil
}
