// Newcode checks the rules of CONTRIBUTING.md that hold only for code that was added after the rule.
//
// Usage, anywhere in the repository:
//
//	go run ./scripts/newcode [-base COMMIT]
//
// It compares the work tree with the base commit of each rule, and compiles none of the code that it checks.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
)

// checks are the rules, by the last commit before them.
var checks = []struct {
	base  string
	rules []rule
}{
	{"e1fbaa184334d0e102e1a9839e3a7cf6ef0a3faf", []rule{checkHead}},
	{"1addd6d55b5f09d3e21975d13ec3e0d2e3fac0b3", []rule{checkOperators, checkEmptyCase}},
}

func main() {
	base := flag.String("base", "", "the `commit` whose code is exempt (default the last one before each rule)")
	flag.Parse()
	code := 0
	for _, c := range checks {
		found, err := newFindings(".", cmp.Or(*base, c.base), c.rules)
		if err != nil {
			fmt.Fprintln(os.Stderr, "newcode:", err)
			os.Exit(2)
		}
		for _, f := range found {
			fmt.Fprintf(os.Stdout, "%s:%d: %s: `%s`\n", f.file, f.line, f.fault, f.code)
			code = 1
		}
	}
	os.Exit(code)
}
