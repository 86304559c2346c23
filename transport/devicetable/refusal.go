package devicetable

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/input"
)

// The words are in the languages of yesWords. A word that is missing here authorizes a device, and one too many only refuses a file.
const refusalWords = `(un|de|non|not|nicht|no|never)[ _-]?(auth[oz]\w*|autori\S*|approv\w*|allow\w*|permit\w*|trust\w*|` +
	`accept\w*|admit\w*|access|zugelassen|erlaubt|freigegeben)|(do not|don'?t) (authori[sz]e|allow|approve|admit)|` +
	`disallow(ed)?|den(y|ied)|refused?|reject(ed)?|revoked?|blocked|(black|block|deny) ?list(ed)?|ban(ned)?|forbidden|disabled|` +
	`deactivated|inactive|suspended|locked|quarantined?|shut[ _-]?out|kicked|expired|stolen|lost|compromised|retired|decommissioned|` +
	`removed|deleted|terminated|pending|waiting|` +
	`gesperrt|abgelehnt|gestohlen|verloren|deaktiviert|geblokkeerd|geweigerd|gestolen|` +
	`bloquée?|refusée?|révoquée?|volée?|bloquead[oa]|denegad[oa]|revocad[oa]|robad[oa]|bloccat[oa]|revocat[oa]`

var (
	refusalInText = regexp.MustCompile(`(?:^|[^\pL\pN])(` + refusalWords + `|[❌✗✘🚫⛔])(?:$|[^\pL\pN])`)
	onlyRefusal   = regexp.MustCompile(`^(` + refusalWords + `|block|[❌✗✘🚫⛔])$`)

	// These match a header, as [titleKey] returns it.
	refusingTitle = regexp.MustCompile(`(un|de|not|non)auth|notallow|disallow|block|den(y|ied)|refus|reject|revo[kc]|banned|^ban$|blacklist|` +
		`disabl|deactiv|inactive|suspend|locked|quarantin|shutout|expir|until|stolen|lost$|^lost|retired|removed|deleted|hidden|sperr`)
	accessTitle = regexp.MustCompile(`auth($|[^o]|ori)|autori[sz]|approv|allow|permi[st]|enabled|access|admit|accept|trust|` +
		`zugang|zugriff|zugelassen|freig|erlaubt`)
	statusTitle   = regexp.MustCompile(`status|state$|active$|valid$|verdict|decision|action$|zustand|estado|état|stato$|statut`)
	recordTitle   = regexp.MustCompile(`(by|at|on|date|time|since|type|credential)$`)
	harmlessTitle = regexp.MustCompile(`online|connected|bridge|autoassign|sso|version|revision|vm(aj|in)or|vrev|vproto|trace|supports|` +
		`clock|tags|capabilities`)
)

// refusalIn returns the words in a text that may say that a device is refused, or "".
func refusalIn(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || r > unicode.MaxLatin1 }) {
		return ""
	}
	if match := refusalInText.FindStringSubmatch(strings.ToLower(text)); match != nil {
		return match[1]
	}
	return ""
}

// meaning is what the header of a column that is not imported suggests.
type meaning int

const (
	meansUnknown meaning = iota
	meansNothing         // about access, such as "online"
	meansRefusal         // yes refuses: "blocked"
	meansAccess          // no refuses: "enabled"
	meansStatus          // a word says what the device is
)

func meaningOf(key string) meaning {
	switch {
	case harmlessTitle.MatchString(key):
		return meansNothing
	case refusingTitle.MatchString(key):
		return meansRefusal
	case accessTitle.MatchString(key) && !isRecordOfAccess(key):
		return meansAccess
	case statusTitle.MatchString(key):
		return meansStatus
	}
	return meansUnknown
}

// isRecordOfAccess reports whether a header is like "authorized by", and unlike "permission".
func isRecordOfAccess(key string) bool {
	return recordTitle.MatchString(key) && !strings.HasSuffix(key, "ion")
}

// skipped is a column that is not imported. Its cells must not say that a device is refused which the table authorizes.
type skipped struct {
	index   int
	title   string // for messages
	meaning meaning

	// A column with nothing but yes, no and empty cells is a flag, whatever its header means.
	hasText, hasYes, hasNo, hasEmpty bool
	hasPlainWord                     bool   // then it is a flag also with other text, such as "maybe"
	lastText                         string // without a refusal; many columns repeat their cells
}

// harmlessStatus are the cells of a status that leave no doubt that the device may get in.
var harmlessStatus = strings.Fields("active ok online offline connected disconnected up down direct relay relayed")

// plainWords are yes and no as they stand in no other column, unlike 1 and x.
var plainWords = strings.Fields("yes no true false ja nein oui non")

const renameHint = `call it "authorized", with yes and no, or remove it`

// check returns an error if a cell puts in doubt that its device is authorized. isExplicit: the row has yes in the column "authorized".
func (s *skipped) check(cell string, isExplicit bool) error {
	choice, notChoice := parseAccess(cell)
	isEmpty := cell == "" || cell == "-" || strings.EqualFold(cell, "null")
	isYes := choice == Yes
	isNo := choice == No && !onlyRefusal.MatchString(strings.ToLower(cell))
	s.hasYes, s.hasNo, s.hasEmpty = s.hasYes || isYes, s.hasNo || isNo, s.hasEmpty || isEmpty
	s.hasPlainWord = s.hasPlainWord || slices.ContainsFunc(plainWords, func(word string) bool { return strings.EqualFold(word, cell) })
	s.hasText = s.hasText || !isEmpty && !isYes && !isNo
	var doubt bool
	switch {
	case s.meaning == meansNothing:
	case isExplicit && s.meaning == meansRefusal:
		doubt = isYes || choice == No && !isNo
	case isExplicit:
		doubt = s.meaning == meansAccess && isNo || s.meaning != meansUnknown && refusalIn(cell) != ""
	case s.meaning == meansRefusal:
		doubt = !isEmpty && !isNo
	case s.meaning == meansAccess:
		doubt = !isYes
	case s.meaning == meansStatus:
		doubt = !isYes && !slices.Contains(harmlessStatus, strings.ToLower(cell))
	case !isEmpty && !isYes && !isNo && cell != s.lastText:
		if doubt = notChoice == nil || refusalIn(cell) != ""; !doubt {
			s.lastText = cell
		}
	}
	switch {
	case !doubt:
		return nil
	case isExplicit:
		return fmt.Errorf("the device is authorized, but has %q in the column %s: correct one of the two", input.Clip(cell), s.title)
	}
	return fmt.Errorf("%q in the column %s may say that the device is refused: "+
		"add a column \"authorized\" with yes and no, or remove this one", input.Clip(cell), s.title)
}

// checkFlag returns an error for a column that divides the devices by yes and no, or says no to all. It needs all cells of the column.
func (s *skipped) checkFlag() error {
	isFlag := !s.hasText || s.hasPlainWord
	divides := s.hasNo || s.hasYes && (s.hasEmpty || s.hasText)
	if s.meaning != meansUnknown || !isFlag || !divides {
		return nil
	}
	return fmt.Errorf("the column %s has yes and no but is not known, and without it every device would be authorized: %s",
		s.title, renameHint)
}
