// Greet prints a text that the linker has set.
package main

var greeting string

func main() { print(greeting) }
