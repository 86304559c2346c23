// Package policy turns sentences about who reaches whom into the rules and tags of each device:
//
//	tag role is staff or guest
//	range office is 192.168.7.0/24 except 192.168.7.1
//	staff reach printer on tcp/9100
//	everybody reaches dns and their own devices
//	group=admins reach office on ssh
//
// All else is dropped. [Read] checks the grammar, and returns a [Document]. In a [Network], that becomes an [ACL], which answers every
// question about the policy and builds the rules. The rules of a device depend on no other device: what the sentences say about the others
// is in the tags that they show. So a device that comes or changes needs no configuration but its own.
//
//	tokens.go      splits a text into words
//	grammar.go     reads sentences and declarations
//	port_words.go  reads what stands after "on"
//	portset.go     sets of ports
//	numbers.go     gives tags and their values numbers
//	words.go       whom a word means
//	vocabulary.go  finds the meaning of a word
//	hosts.go       sets of addresses behind gateways
//	acl.go         the sentences with their meanings
//	check.go       refuses words that name nothing, or two things
//	evaluate.go    who reaches whom
//	marks.go       the tags of a device
//	permits.go     what a device must accept
//	rules.go       the rules for that
//	level5*.go     policies as feature level 5 reads and compiles them, and their upgrade
package policy
