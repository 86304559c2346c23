package install

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The longest install commands. Each leaves room for a flag.
const (
	// OpenWrt builds BusyBox with FEATURE_EDITING_MAX_LEN=512, so its shell drops what is pasted after 510 characters.
	maxShellLine = 510 - len(" sh --no-job")
	// Windows passes a command from SSH through cmd.exe, which takes 8,191 characters.
	maxPowerShellLine = 8191 - len(`powershell.exe -Command "$env:ROOTD_YES = 1; "`)
)

// ShellLine returns a command for Linux and macOS that tries the links in turn, and how many addresses did not fit into it.
// There must be a link.
func ShellLine(links []Link) (line string, omitted int) {
	if line = links[0].ShellLine(); len(links) == 1 && len(line) <= maxShellLine {
		return line, 0
	}
	return longestLine(links, maxShellLine, shellLoop)
}

// PowerShellLine is [ShellLine] for Windows.
func PowerShellLine(links []Link) (line string, omitted int) {
	if len(links) == 1 {
		return links[0].PowerShellLine(), 0
	}
	return longestLine(links, maxPowerShellLine, powerShellLoop)
}

// source is one address from which a command can download its script.
type source struct{ scheme, host, path, pin string }

func sourceAt(url, pin string) source {
	scheme, rest, _ := strings.Cut(url, "://")
	host, path, _ := strings.Cut(rest, "/")
	return source{scheme, host, path, pin}
}

func (s source) url(host, form string) string {
	return s.scheme + "://" + host + "/" + s.path + "/" + form
}
func (s source) isIPv6() bool { return strings.HasPrefix(s.host, "[") }

// sourcesOf returns each address of the links once, the most important first. These are two of each family, so that no device depends on
// one member. IPv4 comes next, because three of its addresses take the room of one IPv6 address.
func sourcesOf(links []Link) []source {
	var all []source
	rank, seen := map[source]int{}, map[bool]int{}
	for _, l := range links {
		for _, url := range []string{l.URL, l.IPv6URL()} {
			s := sourceAt(url, l.Pin)
			if url == "" || slices.Contains(all, s) {
				continue
			}
			all = append(all, s)
			seen[s.isIPv6()]++
			switch {
			case seen[s.isIPv6()] <= 2:
				rank[s] = 0
			case s.isIPv6():
				rank[s] = 2
			default:
				rank[s] = 1
			}
		}
	}
	slices.SortStableFunc(all, func(a, b source) int { return cmp.Compare(rank[a], rank[b]) })
	return all
}

// longestLine returns the command with the first address, and with each further one that keeps it within the limit.
func longestLine(links []Link, limit int, write func([]attempt) string) (line string, omitted int) {
	var kept []source
	for _, s := range sourcesOf(links) {
		with := append(slices.Clip(kept), s)
		if longer := write(attemptsAt(with)); len(longer) <= limit || line == "" {
			kept, line = with, longer
		} else {
			omitted++
		}
	}
	return line, omitted
}

// attempt is a download from one host, or a loop over hosts that differ in nothing else.
type attempt struct {
	source
	hosts []string
}

// attemptsAt keeps the first source out of a loop, so that people and scripts find a whole URL in the command.
func attemptsAt(sources []source) (all []attempt) {
	for _, s := range sources {
		host := s.host
		s.host = ""
		if last := len(all) - 1; last > 0 && all[last].source == s {
			all[last].hosts = append(all[last].hosts, host)
		} else {
			all = append(all, attempt{s, []string{host}})
		}
	}
	return all
}

// shellLoop returns a command that runs the first whole download, and fails if there is none. It is terse to leave room for addresses.
// $c is curl, or else GNU wget; that of BusyBox cannot verify a server, and fails at these options. $k leaves the check to the pin.
func shellLoop(attempts []attempt) string {
	wget, shared := "wget -qO- -t1 -T5", sharedPin(attempts)
	if slices.ContainsFunc(attempts, func(a attempt) bool { return a.pin == "" }) {
		wget += " --check-certificate"
	}
	line := `c="` + wget + `" k=--no-check-certificate;command -v curl>/dev/null&&c="curl -gfsSy9 --connect-timeout 5" k=-k;`
	if shared != "" {
		line += `p="$k --pinnedpubkey ` + shared + `";`
	}
	var commands []string
	for _, a := range attempts {
		download := "$c $k --pinnedpubkey " + a.pin
		switch a.pin {
		case "":
			download = "$c"
		case shared:
			download = "$c $p"
		}
		if len(a.hosts) == 1 {
			commands = append(commands, fmt.Sprintf("s=$(%s %s)", download, withoutGlob(a.url(a.hosts[0], "sh"))))
			continue
		}
		var hosts []string
		for _, host := range a.hosts {
			hosts = append(hosts, withoutGlob(host))
		}
		const loop = `for h in %s;do s=$(%s "%s")&&break;done` // it fails if its last download does
		commands = append(commands, fmt.Sprintf(loop, strings.Join(hosts, " "), download, a.url("$h", "sh")))
	}
	return `sh -c '` + line + strings.Join(commands, "||") + `&&eval "$s"'`
}

// sharedPin returns a pin that several attempts have, or "".
func sharedPin(attempts []attempt) string {
	for i, a := range attempts {
		if a.pin != "" && slices.ContainsFunc(attempts[:i], func(earlier attempt) bool { return earlier.pin == a.pin }) {
			return a.pin
		}
	}
	return ""
}

// withoutGlob quotes the brackets of an IPv6 address.
func withoutGlob(word string) string {
	if strings.Contains(word, "[") {
		return `"` + word + `"`
	}
	return word
}

// powerShellLoop is [shellLoop] for Windows. It has no double quotes, so that it can be the argument of another command.
func powerShellLoop(attempts []attempt) string {
	var line strings.Builder
	line.WriteString("& { $s = ''; ") // without curl.exe, it would run a variable of the user
	for _, a := range attempts {
		curl := "curl.exe -gfsSy9 --connect-timeout 5 " + Link{Pin: a.pin}.options()
		const ifWhole = "; if ($LASTEXITCODE -eq 0) { return $s }"
		if len(a.hosts) == 1 {
			fmt.Fprintf(&line, "$s = %s'%s'%s; ", curl, a.url(a.hosts[0], "ps1"), ifWhole)
			continue
		}
		const loop = "foreach ($h in '%s') { $s = %s('%s' -f $h)%s }; "
		fmt.Fprintf(&line, loop, strings.Join(a.hosts, "','"), curl, a.url("{0}", "ps1"), ifWhole)
	}
	return line.String() + "throw 'No server could be reached. Nothing was changed.' } | Out-String | Invoke-Expression"
}
