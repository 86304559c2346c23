// Ifheads checks that new code has no assignment to a field and no bare call in the head of an if statement. Both hide a side effect in
// a line that reads like a condition.
//
// Usage, anywhere in the repository:
//
//	go run ./scripts/ifheads [-base COMMIT]
//
// It compares the work tree with the base commit, and compiles none of the code that it checks.
package main

import (
	"flag"
	"fmt"
	"os"
)

// defaultBase is the last commit before the rule.
const defaultBase = "e1fbaa184334d0e102e1a9839e3a7cf6ef0a3faf"

func main() {
	base := flag.String("base", defaultBase, "the `commit` whose code is exempt")
	flag.Parse()
	found, err := newHeads(".", *base)
	if err != nil {
		fmt.Fprintln(os.Stderr, "ifheads:", err)
		os.Exit(2)
	}
	for _, h := range found {
		fmt.Fprintf(os.Stdout, "%s:%d: %s in the head of an if: move `%s` to a line of its own\n", h.file, h.line, h.fault, h.statement)
	}
	if len(found) > 0 {
		os.Exit(1)
	}
}
