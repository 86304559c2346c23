package daemon

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/transport/join"
)

func TestEverySettingHasAVariable(t *testing.T) {
	seen := map[string]string{}
	for _, s := range allSettings() {
		if other := seen[s.Variable()]; other != "" || otherVariables.MatchString(s.Variable()) {
			t.Errorf("%s of %s is taken by %q, or by another program", s.Variable(), s.Key, other)
		}
		seen[s.Variable()] = s.Key
		byFlag, _ := parseWith(nil, []string{"-" + s.Flag() + "=1"}, io.Discard)
		byVariable, _ := parseWith([]string{s.Variable() + "=1"}, nil, io.Discard)
		if got, want := config.Text(s.Value(&byVariable.Config)), config.Text(s.Value(&byFlag.Config)); got != want {
			t.Errorf("%s gives %q, and the flag %q", s.Variable(), got, want)
		}
	}
}

func TestEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "rootd.toml")
	if err := os.WriteFile(file, []byte(`name = "file"`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ variable, flag, name, complaint string }{
		{variable: "ROOTD_NAME=env", name: "env"},
		{variable: "ROOTD_NAME=env", flag: "-name=flag", name: "flag"},
		{variable: "ROOTD_NAME=", name: "file"},
		{variable: "\ufeffROOTD_NAME= \"env\"\r", name: "env"},
		{variable: "ROOTD_PORT=tcp://10.0.0.1:443", name: "file"},
		{variable: "ROOTD_ADDRESS=192.0.2.1:9995", name: "file"},
		{variable: "ROOTD_ENDPOINT=192.0.2.1:9993", name: "file", complaint: "did you mean ROOTD_ENDPOINTS?"},
		{variable: "rootd_name=env", name: "file", complaint: "did you mean ROOTD_NAME?"},
		{variable: "ROOT_ENDPOINTS=192.0.2.1:9993", name: "file", complaint: "did you mean ROOTD_ENDPOINTS?"},
		{variable: "ROOT_NAMES=other", name: "file"},
		{variable: "NAME=other", name: "file"},
		{variable: "ROOTD_RESTORE_KEY=AGE-SECRET-KEY-1ABC", name: "file", complaint: "did you mean ROOTD_RESTORE_KEY_FILE?"},
		{variable: "ROOTD_CONSOLE_KEY_FILE=/run/secrets/key", name: "file", complaint: "did you mean ROOTD_CONSOLE_KEY?"},
		{variable: "ROOTD_RESTORE_KEY_FILE=AGE-SECRET-KEY-1ABC", name: "file", complaint: "is the secret itself"},
		{variable: "ROOTD_JOIN_TOKEN_FILE=rootd-join-1.ABCABCABCABCABCABCABC", name: "file", complaint: "is the secret itself"},
		{variable: "ROOTD_JOIN_TOKEN_FILE=/run/secrets/rootd-join-1.txt", name: "file"},
		{variable: "ROOTD_LOG_LEVEL=loud", name: "file", complaint: `ROOTD_LOG_LEVEL: log.level: "loud" is not a level`},
		{variable: "ROOTD_JOIN_RETURN_FILE=/var/lib/rootd/x", name: "file", complaint: "would be lost with it"},
	} {
		inv, err := parseWith([]string{c.variable}, append([]string{"-config", file}, strings.Fields(c.flag)...), io.Discard)
		said := strings.Join(inv.environmentWarnings(), "\n")
		if err != nil {
			said += err.Error()
		}
		if strings.Contains(said, "ABC") {
			t.Errorf("%q has the secret", said)
		}
		if inv.Config.Name != c.name || !strings.Contains(said, c.complaint) || (said == "") != (c.complaint == "") {
			t.Errorf("%+v: name %q, and %q", c, inv.Config.Name, said)
		}
	}
}

func FuzzEnvironment(f *testing.F) {
	for _, seed := range []string{"ROOTD_NAME='", "ROOTD_LISTEN=\"[::]:1\"", "ROOTD_=1", "=", "ROOTD_GEO_OVERRIDES=;"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, variable string) {
		if inv, _ := parseWith([]string{variable}, nil, io.Discard); inv == nil {
			t.Error("a mistake hides the other settings")
		}
	})
}

func TestNoRootIsFoundedBesideACluster(t *testing.T) {
	t.Parallel()
	token, err := join.NewToken([32]byte{1}, time.Now().Add(time.Hour), "127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"key", "empty", "alice-1.rootd"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for variables, refusal := range map[string]string{
		"":                                    "",
		"JOIN_TOKEN= RESTORE_FROM=":           "",
		"RESTORE_KEY_FILE=DIR/missing":        "",
		"JOIN_RETURN_FILE=DIR/missing":        "",
		"BACKUP_STORE=DIR/missing":            "",
		"CLUSTER_PEERS=192.0.2.1:9995":        "cluster.peers",
		"RESTORE_KEY_FILE=DIR/key":            "the key in",
		"RESTORE_AT=14:02":                    "a restore setting",
		"BACKUP_STORE=DIR":                    "a backup in",
		"JOIN_TOKEN=rootd-join-1.AAAA":        "not a join token",
		"JOIN_TOKEN_FILE=DIR/missing":         "no such file",
		"JOIN_TOKEN_FILE=DIR/empty":           "not a join token",
		"JOIN_RETURN_FILE=DIR/empty":          "was a server",
		"JOINTOKEN=SECRET":                    "ROOTD_JOINTOKEN",
		"RESTORE_HISTORY=5c1f09aa":            "a restore setting",
		"RESTORE=s3://backups/alice":          "ROOTD_RESTORE,",
		"JOIN_TOKEN=SECRET RESTORE_FROM=DIR/": "both",
	} {
		environment := []string{"ROOTD_DATA_DIR=" + dir + "/data"}
		for variable := range strings.FieldsSeq(strings.NewReplacer("DIR", dir, "SECRET", token.Text()).Replace(variables)) {
			environment = append(environment, "ROOTD_"+variable)
		}
		inv, _ := parseWith(environment, nil, io.Discard)
		said := ""
		if err := enrollIfEmpty(t.Context(), nil, inv, slog.New(slog.DiscardHandler)); err != nil {
			said = err.Error()
		}
		if !strings.Contains(said, refusal) || (said == "") != (refusal == "") || strings.Contains(said, token.Text()) {
			t.Errorf("%s: %q, want %q", variables, said, refusal)
		}
	}
}

func TestVariablesWithAWrongPrefix(t *testing.T) {
	const token = "rootd-join-1.ABCABCABCABCABCABCABC"
	for variable, namesCluster := range map[string]bool{
		"JOIN_TOKEN=" + token:                true,
		"TOKEN=sudo rootctl join " + token:   true,
		"rootd_join_token_file=/run/secrets": true,
		"ROOT_RESTORE_FROM=s3://backups":     true,
		"RESTORE_FROM=s3://backups":          true,
		"JOIN_TOKEN=of-another-program":      false,
		"ROOT_TOKEN=of-another-program":      false,
		"HOSTNAME=rootd-join-1":              false,
	} {
		inv, err := parseWith([]string{variable}, nil, io.Discard)
		if signs := inv.clusterSigns(); err != nil || (len(signs) > 0) != namesCluster {
			t.Errorf("%s: %q, %v", variable, signs, err)
		}
	}
}
