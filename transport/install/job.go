package install

import (
	"cmp"
	_ "embed"
	"regexp"
	"strconv"
	"strings"
)

var (
	//go:embed job.sh
	jobShell string
	//go:embed job_body.sh
	jobBodyShell string
	//go:embed job.ps1
	jobPowerShell string
)

// Job is where a device fetches the planet after all addresses in its own are gone. The scheduler of its system runs that job.
type Job struct {
	Name string // of the server, in DNS
	Port uint16 // at which the server shows the pinned key
	Path string
	Pin  string // for curl's --pinnedpubkey
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9/][A-Za-z0-9._/+=-]*$`)

// fill returns a script with the values of the job. It returns "" for a nil job, and for one with a value that a shell could interpret.
func (j *Job) fill(script string) string {
	if j == nil || !plainWord.MatchString(j.Name) || !plainWord.MatchString(j.Path) || !plainWord.MatchString(j.Pin) {
		return ""
	}
	return strings.NewReplacer("@JOB_NAME@", j.Name, "@JOB_PORT@", strconv.Itoa(int(j.Port)), "@JOB_PATH@", j.Path, "@JOB_PIN@", j.Pin).
		Replace(script)
}

// powerShell returns the function Add-Job.
func (j *Job) powerShell() string { return cmp.Or(j.fill(jobPowerShell), "  function Add-Job { }\n") }

// shell returns the function keep_job.
func (j *Job) shell() string {
	if script := j.fill(strings.Replace(jobShell, "@JOB_BODY@\n", jobBodyShell, 1)); script != "" {
		return script
	}
	return "keep_job() { :; }\n"
}
