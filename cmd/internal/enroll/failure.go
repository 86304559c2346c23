package enroll

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// failure is the error that rootctl has printed.
type failure struct {
	code      int
	why, hint string
}

func (f *failure) Error() string { return f.why }

// variables are those that stand for the flags of rootctl. The operator of a container cannot give a flag.
var variables = []struct{ flag, name string }{
	{"--address", "ROOTD_CLUSTER_ADDRESS"},
	{"--at", "ROOTD_RESTORE_AT"},
	{"--cluster", "ROOTD_RESTORE_CLUSTER"},
	{"--endpoint", "ROOTD_ENDPOINTS"},
	{"--history", "ROOTD_RESTORE_HISTORY"},
	{"--name", "ROOTD_NAME"},
	{"--passphrase-file", "ROOTD_RESTORE_PASSPHRASE_FILE"},
	{"--recovery-key", "ROOTD_RESTORE_KEY_FILE"},
	{"--s3-credentials", "ROOTD_BACKUP_S3_CREDENTIALS"},
	{"--s3-endpoint", "ROOTD_BACKUP_S3_ENDPOINT"},
	{"--s3-region", "ROOTD_BACKUP_S3_REGION"},
}

var flagInText = regexp.MustCompile(`--[a-z0-9-]+`)

// names reports whether the error or its hint has a flag.
func (f *failure) names(flag string) bool {
	return slices.Contains(flagInText.FindAllString(f.why+" "+f.hint, -1), flag)
}

// advice returns the hint, and the variable for each flag that the failure names.
func (f *failure) advice() string {
	var parts []string
	if f.hint != "" && !strings.HasSuffix(f.hint, " --help") {
		parts = append(parts, f.hint)
	}
	for _, v := range variables {
		if f.names(v.flag) {
			parts = append(parts, fmt.Sprintf("for %s, set %s", v.flag, v.name))
		}
	}
	return strings.Join(parts, "; ")
}

func parseFailure(code int, stderr string) *failure {
	if _, after, found := strings.Cut(stderr, "rootctl: "); found {
		stderr = after
	}
	why, hint, _ := strings.Cut(stderr, "\nhint: ")
	why = cmp.Or(strings.TrimSpace(why), fmt.Sprintf("rootctl has ended with code %d", code))
	return &failure{code: code, why: why, hint: strings.TrimSpace(hint)}
}
