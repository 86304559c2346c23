package devicetest

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

const identitiesFile = "transport/vl1/testdata/identities.txt"

// Identity returns one of the identities that the repository has for tests, because making one is slow. Number 0 is for the root.
func Identity(t T, n int) *vl1.SecretIdentity {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	text, err := safefs.ReadFile(filepath.Join(dir, identitiesFile))
	for err != nil && dir != filepath.Dir(dir) { // a test runs in the directory of its package
		dir = filepath.Dir(dir)
		text, err = safefs.ReadFile(filepath.Join(dir, identitiesFile))
	}
	all := strings.Fields(string(text))
	if n >= len(all) {
		t.Fatal(identitiesFile, " has no identity number ", n, ": ", err)
	}
	id, err := vl1.ParseSecretIdentity(all[n])
	if err != nil {
		t.Fatal(err)
	}
	return id
}
